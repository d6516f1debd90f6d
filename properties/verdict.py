"""Verdicts, and the interfaces of properties and their monitors.

A verdict is `valid`, `invalid` with evidence, or `unknown` with a reason.  Searches count steps rather than time, so verdicts are
reproducible.  A search that exhausts its budget gives `unknown`.

A **property** is an immutable description, such as "the register is linearizable".  Its `start()` creates a mutable **monitor**, which
receives the events of one run in order.  `feed` may return an `invalid` verdict as soon as no later event can undo the violation, which
stops the simulation there.  `finish` returns the final verdict.  `verdict_of` feeds a recorded history to the same monitor, so online and
offline checks agree.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import StrEnum
from itertools import filterfalse
from typing import Any, Literal, Protocol, get_args, runtime_checkable

import msgspec

from ._secrets.masking import mask
from .evidence_rows import EvidenceRow, RowKind, TypedLine, collect_rows, link_events, type_line
from .history import EVENTS, REVOKE, Event, History, HistoryError, Observe, Operation, is_revocation, normalize_event

__all__ = [
    "SERVICE_INCIDENT",
    "STATUS_PHRASES",
    "Evidence",
    "FailedVerdict",
    "Monitor",
    "Periodic",
    "Property",
    "Service",
    "ServiceDemand",
    "ServiceFinding",
    "Status",
    "Verdict",
    "WaitFrame",
    "describe_missing_unit",
    "flatten_items",
    "require_unit",
]
__all__ += ["EvidenceRow", "RowKind", "TypedLine", "collect_rows", "link_events", "type_line"]  # the simulator sees only this module
__all__ += [
    "has_revoke_method",
    "is_about_final_state",
    "kinds_of",
    "observations_of",
    "require_unit",
    "select_for",
    "takes_revocations",
    "verdict_of",
]


class Status(StrEnum):
    """The result of a check: the property holds (`valid`), is violated (`invalid`), or could not be decided (`unknown`)."""

    VALID = "valid"
    INVALID = "invalid"
    UNKNOWN = "unknown"


STATUS_PHRASES = {Status.VALID: "holds", Status.INVALID: "fails", Status.UNKNOWN: "is undecided"}
"""The verb phrase that follows a property's name in the text of a verdict."""


_Category = Literal["crash", "no-progress", "in-flight", "lost", "stall", "other"]


class WaitFrame(msgspec.Struct, frozen=True):
    """A frame of a waiting thread or task.  It `awaits` a `task` or thread, a `resource` of its host such as a queue, or any `other` thing."""

    file: str
    function: str
    awaits: Literal["task", "resource", "other"] = "other"
    host: str = ""
    line: int = 0
    depth: int = 0
    """The number of shown frames that are further inside."""


class Evidence(msgspec.Struct, frozen=True):
    """The details of an `invalid` verdict.

    Attributes:
        kind: A short, stable name, such as `stale-read` or `two-leaders`.  The shrinker accepts a smaller run only if it fails with the
            same property and the same kind.
        lines: The explanation for the user.
        operations: The ids of the operations involved, the decisive one last.  Pictures highlight them.
        events: The indices of the events involved, the decisive one last.
        hosts: The hosts involved.
        items: The values that are lost, repeated or wrong, which the story follows through variables, messages and files.  Without
            them, it follows the arguments and results of `operations`.
        category: Chooses the explanations in a report: `crash` for an exception, `no-progress` for a call that keeps failing,
            `in-flight` for calls that never end, `lost` for missing `items`, `stall` for a missed deadline of recovery or service, or
            `other`.  A kind with one of these names is its own category.
        frames: The frames of the stacks in `lines`, which the simulator sets.
        rows: The meanings of those `lines` that are more than text, which `type_line` sets.

    Raises:
        ValueError: The category is unknown.
    """

    kind: str
    lines: tuple[str, ...] = ()
    operations: tuple[int, ...] = ()
    events: tuple[int, ...] = ()
    hosts: tuple[str, ...] = ()
    items: tuple[int | str, ...] = ()
    category: _Category = "other"
    frames: tuple[WaitFrame, ...] = ()
    rows: tuple[EvidenceRow, ...] = ()

    def __post_init__(self) -> None:
        categories = get_args(_Category)
        if self.category not in categories:
            raise ValueError(f"the evidence {self.kind!r} has the category {self.category!r}: choose from {', '.join(categories)}")
        if self.category == "other" and self.kind in categories:
            msgspec.structs.force_setattr(self, "category", self.kind)
        if rows := collect_rows(self.lines):
            msgspec.structs.force_setattr(self, "rows", self.rows + rows)
            msgspec.structs.force_setattr(self, "lines", tuple(map(str, self.lines)))

    def list_rows(self) -> list[EvidenceRow]:
        """Return a row for each line.  A line keeps its type if a combined property indents it."""
        typed = {row.text.strip(): row for row in self.rows}
        return [msgspec.structs.replace(typed.get(line.strip(), EvidenceRow("")), text=line) for line in self.lines]


def flatten_items(values: Iterable[object]) -> tuple[int | str, ...]:
    """Return the distinct integers and strings in some values and their nested tuples and dicts, for `Evidence.items`."""
    found: dict[int | str, None] = {}
    pending = list(values)[::-1]
    while pending:
        value = pending.pop()
        if isinstance(value, bytes):
            value = value.decode(errors="replace")
        if isinstance(value, tuple):
            pending += reversed(value)
        elif isinstance(value, dict):
            pending += reversed(value.items())
        elif type(value) is int or (type(value) is str and value):
            found[value] = None
    return tuple(found)


class Verdict(msgspec.Struct, frozen=True):
    """The result of checking one property on one run.

    A verdict has no truth value.  Compare its `status` instead.

    Attributes:
        name: The property's name.
        status: `valid`, `invalid` or `unknown`.
        reason: A one-sentence explanation.
        evidence: The details of a violation, or None.
    """

    name: str
    status: Status
    reason: str
    evidence: Evidence | None = None

    def __str__(self) -> str:
        """Format the verdict as the command line prints it: one sentence, followed by the evidence lines."""
        reason = f": {self.reason.rstrip('.')}" if self.reason else ""
        lines = self.evidence.lines if self.evidence is not None else ()
        return mask("\n    ".join([f"{self.name} {STATUS_PHRASES[self.status]}{reason}.", *lines]))

    def __bool__(self) -> bool:
        """Raise an error, because otherwise `assert verdict` would pass for every verdict.

        Raises:
            TypeError: always.
        """
        raise TypeError("a verdict is neither true nor false: compare its status, as in assert verdict.status == 'valid', verdict")

    @property
    def signature(self) -> tuple[str, str]:
        """The property name and evidence kind, which identify a failure during shrinking."""
        return self.name, self.evidence.kind if self.evidence else ""


class FailedVerdict(Verdict, frozen=True):
    """The invalid verdict that `record.failure` returns.  It equals the plain verdict, and it is true.

    `record.failure` is None for a run without a violation, so its truth value answers "did the run fail?".  A plain verdict has no truth
    value, because `assert verdict` would read as "the property holds".
    """

    @classmethod
    def from_verdict(cls, verdict: Verdict) -> FailedVerdict:
        """Copy an invalid verdict."""
        return cls(*msgspec.structs.astuple(verdict))

    def __bool__(self) -> bool:
        return True

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Verdict) and msgspec.structs.astuple(self) == msgspec.structs.astuple(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(Verdict(*msgspec.structs.astuple(self)))


class Monitor(Protocol):
    """The mutable state that checks one property during one run.

    To save time, a monitor class can declare the event types that it needs, as in `kinds = (Incident,)`, and the observation names, as in
    `observations = ("role",)`.  It then receives no other events.  A subclass that overrides `feed` does not inherit these declarations.
    """

    def feed(self, event: Event) -> Verdict | None:
        """Process the next event.  Return an `invalid` verdict if no later event can undo the violation, and None otherwise."""
        ...

    def finish(self) -> Verdict:
        """Return the verdict on all events fed so far."""
        ...


def kinds_of(monitor: Monitor) -> tuple[type[Event], ...]:
    """Return the event types that a monitor should receive."""
    kinds = _declared_filter(monitor, "kinds", lambda kind: kind in EVENTS)
    return EVENTS if kinds is None else kinds


def observations_of(monitor: Monitor) -> frozenset[str] | None:
    """Return the observation names that a monitor needs, or None for all.  It should get only `Observe` events with one of these names."""
    names = _declared_filter(monitor, "observations", lambda name: isinstance(name, str))
    return frozenset(names) if names else None  # an empty tuple is the monitor's own data, not a declaration


def _declared_filter(monitor: Monitor, name: str, is_valid: Callable[[object], bool]) -> tuple[Any, ...] | None:
    """Return the tuple `name` from the class that defines the monitor's `feed`, or from a subclass of it.

    Return None if there is no such tuple whose items all pass `is_valid`.  A user's class may use the name for something else.
    """
    for base in type(monitor).__mro__:
        declared = vars(base).get(name)
        if isinstance(declared, tuple) and all(map(is_valid, declared)):
            return declared
        if "feed" in vars(base):
            break
    return None


@runtime_checkable
class Periodic(Monitor, Protocol):
    """A monitor that checks only at intervals.  It gets one more check when another property ends the run."""

    def so_far(self) -> Verdict | None:
        """Check now.  Return an `invalid` verdict if no later event can undo the violation, and None otherwise."""
        ...


@runtime_checkable
class ReadChecker(Protocol):
    """A property that judges a final read, and can do so even if another property has ended the run at that read."""

    def check_same_read(self, events: Iterable[Event], violation: Verdict) -> Verdict | None:
        """Return an `invalid` verdict if a read in the evidence of `violation` violates this property too, and None otherwise."""
        ...


@runtime_checkable
class Property(Protocol):
    """A condition that must hold in every run.  Properties are immutable, so one instance can serve many runs at once.

    A property that judges only the state after recovery has the attribute `judges_final_state = True`.  A long run that violates
    it is then repeated with time to catch up.  The attribute can also be the set of the kinds of evidence for which that holds.

    A property that compares times with a number of seconds has the attribute `measures_durations = True`.  It then refuses a recorded
    history whose unit of time is a guess.
    """

    @property
    def name(self) -> str:
        """The name used in reports, such as `Linearizable(Register)`."""
        ...

    def start(self) -> Monitor:
        """Return a new monitor for one run."""
        ...


def takes_revocations(prop: object) -> bool:
    """Return True if a property gets the revocations of a thief.

    The first of these rules that applies decides:

    1. A monitor of the user's gets the whole history, and so does a property that passes the history on.
    2. A property with `functions` gets the operations that these name.
    3. Any other gets revocations if it has a model with a method for them.
    """
    is_built_in = str(getattr(getattr(prop, "start", None), "__module__", "")).startswith(f"{__package__}.")
    if not is_built_in or getattr(prop, "_kp_passes_history_on", False):
        return True
    functions = getattr(prop, "functions", None)
    if functions is not None:
        return REVOKE in functions
    return has_revoke_method(getattr(prop, "specification", None))


def has_revoke_method(model: object) -> bool:
    """Return True if a specification, or the plain class that it wraps, has a method for the revocations of a thief."""
    return callable(getattr(model, REVOKE, None) or getattr(getattr(model, "kind", None), REVOKE, None))


def select_for[Item: Event | Operation](prop: object, items: Iterable[Item]) -> Iterable[Item]:
    """Return the events or the operations of a history that a property gets."""
    return items if takes_revocations(prop) else filterfalse(is_revocation, items)


def is_about_final_state(prop: Property, monitor: Monitor, violation: Verdict) -> bool:
    """Return True if a violation is of this property, and more time to recover could have prevented it."""
    if violation.name != prop.name:
        return False
    if hasattr(monitor, "list_violations"):  # it combines other properties
        return all(is_about_final_state(*part) for part in monitor.list_violations())
    declared = getattr(prop, "judges_final_state", False)
    if isinstance(declared, set | frozenset | tuple | list):
        return violation.signature[1] in declared
    return declared is True


def require_unit(prop: object, history: object) -> None:
    """Raise `HistoryError` if a property would measure a history or its operations in a guessed unit.

    A monotonic clock can look like Unix time in another unit.
    """
    if getattr(history, "has_guessed_unit", False) and getattr(prop, "measures_durations", False):
        raise HistoryError(describe_missing_unit(getattr(prop, "name", "the property")))


def describe_missing_unit(name: str) -> str:
    """Return the error message of a check that needs the unit of the times."""
    advice = "add it to the names of their fields, as in time_ns, time_us, time_ms or start_s"
    return f"{name} needs the unit of the times, and these could be Unix times or nanoseconds: {advice}"


def verdict_of(prop: Property, events: Iterable[Event]) -> Verdict:
    """Check one property on a finished history.

    Args:
        prop: The property.
        events: A `History`, or any events in order.

    Returns:
        The first verdict that the property's monitor returns from `feed`, or else its final verdict.

    Raises:
        HistoryError: The property measures durations, and the history's file names no unit of time.
    """
    require_unit(prop, events)
    monitor = prop.start()
    kinds, names = kinds_of(monitor), observations_of(monitor)
    for event in select_for(prop, events if isinstance(events, History) else map(normalize_event, events)):
        if type(event) not in kinds or (names is not None and type(event) is Observe and names.isdisjoint(event.values)):
            continue
        verdict = monitor.feed(event)
        if verdict is not None:
            return verdict
    return monitor.finish()


SERVICE_INCIDENT = "availability"
"""The kind of the incident whose details are a `ServiceFinding`."""


class Service(StrEnum):
    """The result of calling a system under a lasting fault."""

    SERVED = "served"
    STALLED = "stalled"
    UNDECIDED = "undecided"
    """Calls did not succeed, but the quorum may not be to blame."""
    NOT_OWED = "not-owed"


class ServiceFinding(msgspec.Struct, frozen=True):
    """A result for the property `name`, with its reason and the parts of its `Evidence`."""

    name: str
    service: str
    message: str
    output: tuple[str, ...] = ()
    operations: tuple[int, ...] = ()
    events: tuple[int, ...] = ()
    hosts: tuple[str, ...] = ()


@dataclass(frozen=True)
class ServiceDemand:
    """A property that asks the simulator to call the system under a lasting fault.  See `Available`."""

    within: float | None = None
    functions: frozenset[str] | None = None

    @property
    def name(self) -> str:
        """The name used in verdicts."""
        raise NotImplementedError
