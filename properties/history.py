"""Operations, events and histories.

A **process** invokes an **operation**, which ends in one of three ways, as in Jepsen:

- `ok`: it took effect.
- `fail`: it certainly did not take effect.
- `info`: the outcome is unknown, and the operation stays pending forever.

A process is a single thread of control, so it has at most one open operation.  After an `info`, the client continues under a new process
name.

A **history** is a sequence of **events**, totally ordered by a unique event index.  This order is what Killpoint means by real-time order.
Virtual time in seconds is for display: two events may have the same time, and skewed host clocks are never used.  Besides invocations and
completions, a history holds state that hosts report (`Observe`) and faults and lifecycle events (`Incident`).  Properties such as
convergence and election safety need those.

In recorded histories, intervals are closed, so a completion and an invocation at the same instant are concurrent.  The readers put the
invocation first.

Events are msgspec structs, which are serializable and take a fraction of a microsecond to create.  The garbage collector does not track the
most numerous ones.  That is safe because values are immutable and cannot form reference cycles.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from functools import cached_property
from html import escape
from typing import Any, overload

import msgspec

from ._secrets.masking import mask
from .rendering import render as render  # noqa: PLC0414  # checkers import it with the history types
from .values.kinds import SCALARS
from .values.snapshots import FrozenDict, FrozenList, take_template

__all__ = [
    "FAIL",
    "INFO",
    "OK",
    "REVOKE",
    "THIEF",
    "Complete",
    "Event",
    "History",
    "HistoryError",
    "HistoryValidator",
    "Incident",
    "Invoke",
    "Observe",
    "Operation",
    "Outcome",
    "Value",
    "call_text",
    "clients_of",
    "equal_with_types",
    "is_rejection",
    "is_revocation",
    "normalize_event",
]

_SEQUENCES = (tuple, FrozenList)

_SHOWN_OPERATIONS = 30
"""The operations of a history that a notebook lists."""

type Value = object
"""A value, such as a number, a string, a list, a dict or a dataclass.  A history holds its read-only, hashable snapshot.

A value that is handed back to the user's code has the type `Any` instead, because only that code knows its shape.
"""


class Outcome(StrEnum):
    """How an operation ended: it took effect (`ok`), it did not (`fail`), or either is possible (`info`)."""

    OK = "ok"
    FAIL = "fail"
    INFO = "info"


OK, FAIL, INFO = Outcome.OK, Outcome.FAIL, Outcome.INFO
"""Aliases for hot loops.  CPython looks up a global faster than an enum member."""


class Invoke(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, tag="invoke"):
    """The event that starts an operation.

    Attributes:
        index: The event's position in the total order of events.
        time: Virtual seconds.
        process: The name of the invoking process.
        operation: The operation's id, unique in the history.
        function: The operation's name, such as `write`.
        argument: The operation's argument.
    """

    index: int
    time: float
    process: str
    operation: int
    function: str
    argument: Any = None


class Complete(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, tag="complete"):
    """The event that ends an operation.

    Attributes:
        index: The event's position in the total order of events.
        time: Virtual seconds.
        process: The name of the invoking process.
        operation: The id from the matching `Invoke`.
        outcome: How the operation ended.
        result: The value that the client received.
        error: The reason why the outcome is not `ok`, if known.
    """

    index: int
    time: float
    process: str
    operation: int
    outcome: Outcome
    result: Any = None
    error: str | None = None


class Observe(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="observe"):
    """An event in which a host reports its own state.  `values` holds only this report, not the values reported earlier."""

    index: int
    time: float
    host: str
    incarnation: int
    values: Mapping[str, Any]

    @property
    def kind(self) -> str:
        """Always `observe`, as in a trace."""
        return "observe"

    @property
    def cause(self) -> int | None:
        """Always None, as in a trace."""
        return None

    @property
    def detail(self) -> Mapping[str, Value]:
        """`values`, under the name that a trace uses."""
        return self.values


class Incident(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="incident"):
    """A fault or lifecycle event of a run.

    Attributes:
        kind: For example `kill`, `power-loss`, `restart`, `pause`, `resume`, `cut`, `heal`, `crash` or `calm`.
        host: The affected host, or None if the event concerns the network or the whole run.
        detail: Further fields, which depend on `kind`.
    """

    index: int
    time: float
    kind: str
    host: str | None = None
    detail: Mapping[str, Value] = {}

    @property
    def cause(self) -> int | None:
        """Always None, because only a trace records causes.  An incident in `Run.graph` has the cause from the trace."""
        return None


type Event = Invoke | Complete | Observe | Incident

EVENTS: tuple[type[Event], ...] = (Invoke, Complete, Observe, Incident)
"""All event classes."""


class Operation(msgspec.Struct, frozen=True, gc=False):
    """One operation, from invocation to completion.  `Invoke` and `Complete` describe the fields that are not listed here.

    Attributes:
        invoked: The event index of the invocation.
        completed: The event index of the completion.  None while the operation is open, and for `info`, which stays pending forever.
        invoked_at: The time of the invocation, in virtual seconds.
        completed_at: The time of the completion, if any.  For `info`, the time when the client gave up.
    """

    id: int
    process: str
    function: str
    argument: Any
    outcome: Outcome
    result: Any
    error: str | None
    invoked: int
    completed: int | None
    invoked_at: float
    completed_at: float | None

    @property
    def ok(self) -> bool:
        """True if the operation completed successfully."""
        return self.outcome is OK

    @property
    def pending(self) -> bool:
        """True if the outcome is unknown, so the operation may take effect at any later time, or never."""
        return self.outcome is INFO

    @property
    def who(self) -> str:
        """The process name for use in a sentence: `c1`, or `process 1` if the name starts with a digit."""
        return f"process {self.process}" if self.process[:1].isdigit() else self.process

    def describe(self) -> str:
        """Format the operation with its process on one line, as in `c1 write(5) -> None`."""
        return f"{self.process} {self.called()}"

    def called(self) -> str:
        """Format the operation without its process, as in `read() -> 5`."""
        end = {Outcome.OK: render(self.result), Outcome.FAIL: "fail", Outcome.INFO: "unknown"}[self.outcome]
        why = f" ({self.error})" if self.error else ""
        return f"{call_text(self.function, self.argument)} -> {end}{why}"


def call_text(function: str, argument: Value) -> str:
    """Format a call: `write(5)`, `cas(1, 2)`, `read()`."""
    shown = "" if argument is None else render(argument)
    if type(argument) is tuple and len(argument) > 1:
        shown = shown.removeprefix("(").removesuffix(")")  # `render` shortens a long tuple
    return f"{function}({shown})"


def safe_repr(value: Value) -> str:
    """Return `repr(value)`, but use hexadecimal for integers that are too long for `repr`."""
    try:
        return repr(value)
    except ValueError:
        if isinstance(value, int):
            return hex(value)
        inner = f"({', '.join(map(safe_repr, value))})" if isinstance(value, tuple | frozenset) else ""
        return inner if type(value) is tuple else f"{type(value).__name__}{inner}"


def equal_with_types(one: Any, other: Any) -> bool:
    """Return True if two values are equal and have the same types throughout.  Unlike `==`, this distinguishes True from 1."""
    if type(one) in _SEQUENCES and type(other) in _SEQUENCES:
        return len(one) == len(other) and all(map(equal_with_types, one, other, strict=False))
    if type(one) is FrozenDict and type(other) is FrozenDict:
        return one.keys() == other.keys() and all(equal_with_types(item, other[key]) for key, item in one.items())
    return type(one) is type(other) and one == other


FINAL_READ = "final-read"
"""The kind of the incident that stands for Maelstrom's `:final? true`.  Its detail `operation` is the id of the read."""


class HistoryError(ValueError):
    """A history is malformed.  The message names the problem, the operation and, if known, its place in the file."""


class _OperationsInGuessedUnit(tuple[Operation, ...]):
    """The operations of a history with `has_guessed_unit`.  A property's `judge` gets them without the history."""

    __slots__ = ()
    has_guessed_unit = True


class History(Sequence[Event]):
    """An immutable sequence of the events of one run.

    The constructor checks, in one pass, that:

    - event indices increase, and times do not decrease
    - each completion follows its invocation
    - a process has at most one open operation

    Args:
        events: The events in order.  An outcome may be given as a string, and a process as an integer.  Mutable values are copied.

    Raises:
        HistoryError: an event breaks one of these rules.  The message names the first such event.

    Example:
        >>> events = [Invoke(0, 0.0, "c1", 0, "read"), Complete(1, 0.1, "c1", 0, "ok", 5)]
        >>> History(events).operations[0].describe()
        'c1 read() -> 5'
    """

    keyed: bool = False
    """Whether the source file has a separate key field, in which case arguments are (key, value) pairs."""

    invoked: bool = True
    """Whether invocations were recorded.  If not, each operation is assumed to begin as early as possible."""

    has_guessed_unit: bool = False
    """Whether the file named no unit for its times, and they could be nanoseconds or Unix times in another unit."""

    is_csv: bool = False
    """Whether the source file is a table, whose cells have no types."""

    def __init__(self, events: Iterable[Event]) -> None:
        self._events: tuple[Event, ...] = tuple(map(normalize_event, events))
        self._operations: tuple[Operation, ...] | None = tuple(_pair_into_operations(self._events))

    @classmethod
    def simulated(cls, events: Iterable[Event]) -> History:
        """Wrap the events of a simulated run, which are well-formed.  Validation is deferred until `operations` is first read."""
        history = cls(())
        history._events, history._operations = tuple(events), None
        return history

    @property
    def operations(self) -> tuple[Operation, ...]:
        """The operations in invocation order.  An operation that never completed has the outcome `info`."""
        if self._operations is None:
            self._operations = tuple(_pair_into_operations(self._events))
        if self.has_guessed_unit and type(self._operations) is tuple:
            self._operations = _OperationsInGuessedUnit(self._operations)
        return self._operations

    @property
    def client_calls(self) -> list[Operation]:
        """The operations without the revocations of a thief."""
        return [operation for operation in self.operations if not is_revocation(operation)]

    def places(self, ids: Iterable[int]) -> dict[int, int]:
        """Map each operation id to its position among all operations, from 0.  For a recorded history, this is the position in the file."""
        wanted = {*ids}
        return {one.id: place for place, one in enumerate(self.operations) if one.id in wanted}

    def operation(self, operation: int) -> Operation:
        """Return the operation with this id.

        Raises:
            KeyError: no operation has this id.
        """
        return self._operations_by_id[operation]

    @cached_property
    def _operations_by_id(self) -> dict[int, Operation]:
        return {operation.id: operation for operation in self.operations}

    def __len__(self) -> int:
        return len(self._events)

    def __iter__(self) -> Iterator[Event]:
        return iter(self._events)

    @overload
    def __getitem__(self, index: int) -> Event: ...
    @overload
    def __getitem__(self, index: slice) -> tuple[Event, ...]: ...
    def __getitem__(self, index: int | slice) -> Event | tuple[Event, ...]:
        return self._events[index]

    def __eq__(self, other: object) -> bool:
        return isinstance(other, History) and tuple(self) == tuple(other)

    def __hash__(self) -> int:
        return hash(len(self))

    def __repr__(self) -> str:
        return f"<History of {len(self.operations)} operations, {len(self)} events>"

    def _repr_html_(self) -> str:
        lines = [f"{each.invoked_at:10.3f} s  {each.describe()}" for each in self.operations[:_SHOWN_OPERATIONS]]
        if len(self.operations) > len(lines):
            lines.append(f"... {len(self.operations) - len(lines):,} more in `operations`")
        text = escape(mask("\n".join([repr(self), *lines])))
        return f'<pre class="tex2jax_ignore mathjax_ignore" style="font-family: monospace; white-space: pre-wrap">{text}</pre>'


class HistoryValidator:
    """An incremental validator for the well-formedness rules that `History` lists."""

    def __init__(self) -> None:
        self._open: dict[str, int] = {}
        self._last_index, self._last_time = -1, float("-inf")
        # Operation ids are usually consecutive, so store only the next expected id and the exceptions.
        self._next_number = 0
        self._other_numbers: set[int] = set()

    def validate_event(self, event: Event) -> None:
        """Validate the next event.

        Raises:
            HistoryError: the event cannot follow the earlier ones.
        """
        if event.index <= self._last_index:
            raise HistoryError(f"event {event.index} comes after event {self._last_index}: indices must rise")
        if not event.time >= self._last_time:
            raise HistoryError(f"event {event.index} is at {event.time} s, after one at {self._last_time} s: time must not go backwards")
        self._last_index, self._last_time = event.index, event.time
        if isinstance(event, Invoke):
            number = event.operation
            if number == self._next_number:
                self._next_number += 1
            elif 0 <= number < self._next_number or number in self._other_numbers:
                raise HistoryError(f"operation {number} of {event.process} is invoked twice (event {event.index})")
            else:
                self._other_numbers.add(number)
            if event.process in self._open:
                raise HistoryError(
                    f"{event.process} invokes {event.function} (event {event.index}) while its operation "
                    f"{self._open[event.process]} is still open: a process has one operation at a time"
                )
            self._open[event.process] = number
        elif isinstance(event, Complete):
            if self._open.get(event.process) != event.operation:
                raise HistoryError(f"event {event.index} completes operation {event.operation} of {event.process}, which is not open")
            # An `info` operation stays open forever, so its process name cannot be used again.
            if event.outcome is not Outcome.INFO:
                del self._open[event.process]


def normalize_event(event: Event) -> Event:
    """Return the event with a string outcome as an `Outcome`, an integer process as a string, and mutable values as snapshots.

    Structs do not validate their fields.  An unrecognized outcome would count as unknown, which could make any history pass.

    Raises:
        HistoryError: the outcome is not recognized, or the process is neither a string nor an integer.
    """
    if type(event) is Complete:
        if type(event.result) not in SCALARS and not _is_hashable(event.result):
            event = msgspec.structs.replace(event, result=take_template(event.result))
        if type(event.outcome) is Outcome and type(event.process) is str:
            return event
    elif type(event) is Invoke:
        if type(event.argument) not in SCALARS and not _is_hashable(event.argument):
            event = msgspec.structs.replace(event, argument=take_template(event.argument))
        if type(event.process) is str:
            return event
    else:
        if type(event) is Observe and not _is_hashable(tuple(event.values.values())):
            event = msgspec.structs.replace(event, values={name: take_template(value) for name, value in event.values.items()})
        return event
    process: object = event.process
    if type(process) is int:
        event = msgspec.structs.replace(event, process=str(process))
    elif not isinstance(process, str):
        raise HistoryError(f"the process of event {event.index} is {render(process)}: it must be a string, such as 'c1', or an integer")
    if isinstance(event, Complete):
        try:
            return msgspec.structs.replace(event, outcome=Outcome(event.outcome))
        except ValueError:
            known = ", ".join(map(str, Outcome))
            raise HistoryError(f"event {event.index} has the outcome {render(event.outcome)}: an outcome is one of {known}") from None
    return event


def _is_hashable(value: object) -> bool:
    try:
        hash(value)
    except TypeError:
        return False
    return True


def _pair_into_operations(events: tuple[Event, ...]) -> Iterator[Operation]:
    """Validate the events, and pair invocations with completions into operations."""
    invocations: dict[int, Invoke] = {}
    completions: dict[int, Complete] = {}
    follow = HistoryValidator().validate_event
    for event in events:
        follow(event)
        if isinstance(event, Invoke):
            invocations[event.operation] = event
        elif isinstance(event, Complete):
            completions[event.operation] = event
    for number, invoke in invocations.items():
        yield operation_of(invoke, completions.get(number))


def operation_of(invoke: Invoke, complete: Complete | None) -> Operation:
    """Build an operation from its invocation and completion.  Without a completion, the outcome is `info`."""
    number, process, function, argument = invoke.operation, invoke.process, invoke.function, invoke.argument
    # Positional arguments take half the time of keywords.
    if complete is None:
        return Operation(number, process, function, argument, INFO, None, None, invoke.index, None, invoke.time, None)
    outcome, result, error = complete.outcome, complete.result, complete.error
    completed = None if outcome is INFO else complete.index
    return Operation(number, process, function, argument, outcome, result, error, invoke.index, completed, invoke.time, complete.time)


def is_rejection(ending: Complete | Operation) -> bool:
    """Return True if a simulated or real call ended with an exception of its `raises`, whose name is then its result."""
    return ending.outcome is FAIL and ending.error is not None and ending.result == ending.error.partition(":")[0]


THIEF, REVOKE = "thief", "revoke"
"""The process and the function of the operations that a `KeyTheft` scenario adds to the clients' calls."""


def is_revocation(item: Event | Operation) -> bool:
    """Return True for a revocation by the thief of a `KeyTheft` scenario, and for its two events.  Their ids are negative."""
    if isinstance(item, Observe | Incident):
        return False
    number = item.id if isinstance(item, Operation) else item.operation
    return number < 0 and item.process.partition(".")[0] == THIEF


_RENAMED = re.compile(r"(.+)[./]\d+")


def clients_of(operations: Sequence[Operation]) -> dict[str, str]:
    """Map each process name that a client took after an `info` to the client's first name, such as `c1/2` or `c1.2` to `c1`.

    `operations` must be the whole history in invocation order.  A name counts as a continuation only if the client's previous operation had
    already ended `info`.  Cost: one pass.
    """
    named = dict.fromkeys(one.process for one in operations)
    earlier = {name: found[1] for name in named if (found := _RENAMED.fullmatch(name)) and found[1] in named}
    if not earlier:
        return {}
    clients: dict[str, str] = {}
    last: dict[str, Operation] = {}
    """The latest operation of each client, under any of its names."""
    for one in operations:
        name = one.process
        client = clients.get(name, name)
        if client not in last and name in earlier:
            before = last.get(earlier[name])
            if before is not None and before.pending and before.completed_at is not None and before.completed_at <= one.invoked_at:
                client = clients[name] = earlier[name]
        last[client] = one
    return clients
