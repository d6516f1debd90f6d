"""Verdicts: what a property says of a run, and why.

A verdict is `valid`, `invalid` with evidence that a person can follow, or `unknown` with the reason.  It is never a bare
boolean and a checker never hangs: searches count steps, and a budget that is spent gives `unknown`.

A **property** is an immutable description ("the register is linearizable"); `start()` makes a **monitor**, the mutable half,
which is fed the events of one run in order.  `feed` may return an `invalid` verdict as soon as no continuation can repair the
run, so that a simulation stops at the first violating event; `finish` says the last word.  Checking a recorded history is a
fold of the same (`verdict_of`), so online and offline agree by construction.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import StrEnum
from typing import Any, Protocol, runtime_checkable

import msgspec

from .history import EVENTS, Event, History, Observe, typed

__all__ = ["SAID", "Evidence", "FailedVerdict", "Monitor", "Periodic", "Property", "Status", "Verdict"]
__all__ += ["kinds_of", "observations_of", "verdict_of"]


class Status(StrEnum):
    """The three things that a checker can say."""

    VALID = "valid"
    INVALID = "invalid"
    UNKNOWN = "unknown"


SAID = {Status.VALID: "holds", Status.INVALID: "fails", Status.UNKNOWN: "is undecided"}
"""What a verdict says of a property."""


class Evidence(msgspec.Struct, frozen=True):
    """Why a verdict is `invalid`.

    `kind` is a short stable word ("stale-read", "two-leaders"): shrinking accepts a smaller run only if it fails with the same
    property and the same kind.  `lines` are for a person.  `operations` are operation ids and `events` event indices that the
    evidence speaks of, the decisive one last; pictures highlight them.
    """

    kind: str
    lines: tuple[str, ...] = ()
    operations: tuple[int, ...] = ()
    events: tuple[int, ...] = ()
    hosts: tuple[str, ...] = ()


class Verdict(msgspec.Struct, frozen=True):
    """What one property says of one run: the property's name, the status, and the reason in one sentence."""

    name: str
    status: Status
    reason: str
    evidence: Evidence | None = None

    def __str__(self) -> str:
        """As the command line tells it: a sentence, and below it the evidence."""
        reason = f": {self.reason.rstrip('.')}" if self.reason else ""
        lines = self.evidence.lines if self.evidence is not None else ()
        return "\n    ".join([f"{self.name} {SAID[self.status]}{reason}.", *lines])

    def __bool__(self) -> bool:
        """Refused: it would be true of every verdict, and `assert verdict` would always pass.

        Raises:
            TypeError: always.
        """
        raise TypeError("a verdict is neither true nor false: compare its status, as in assert verdict.status == 'valid', verdict")

    @property
    def signature(self) -> tuple[str, str]:
        """What must stay the same while a failure is shrunk: the property and the kind of evidence."""
        return self.name, self.evidence.kind if self.evidence else ""


class FailedVerdict(Verdict, frozen=True):
    """The invalid verdict that `record.failure` returns.  It equals the plain verdict, and it is true.

    `record.failure` is None for a run without a violation, so its truth value answers "did the run fail?".  A plain verdict has no truth
    value, because `assert verdict` would read as "the property holds".
    """

    @classmethod
    def of(cls, verdict: Verdict) -> FailedVerdict:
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
    """The mutable half of a property, for one run.

    A class may say which events its `feed` looks at, as in `kinds = (Incident,)`, and which observations, as in `observations = ("role",)`.
    It is not given others then, which saves time where there are many properties.  That counts for this very `feed`, and no more for one by
    which an heir replaces it.
    """

    def feed(self, event: Event) -> Verdict | None:
        """Take the next event; an `invalid` verdict if the run is beyond repair, else None."""
        ...

    def finish(self) -> Verdict:
        """The verdict on everything that was fed."""
        ...


def kinds_of(monitor: Monitor) -> tuple[type[Event], ...]:
    """The events that a monitor is to be given."""
    kinds = _said(monitor, "kinds", lambda kind: kind in EVENTS)
    return EVENTS if kinds is None else kinds


def observations_of(monitor: Monitor) -> frozenset[str] | None:
    """Of what hosts observe, the names that a monitor looks at: it is given no event without any of them.  None if it looks at all."""
    names = _said(monitor, "observations", lambda name: isinstance(name, str))
    return frozenset(names) if names else None  # an empty tuple is one that the monitor fills


def _said(monitor: Monitor, name: str, means_it: Callable[[object], bool]) -> tuple[Any, ...] | None:
    """What the class that has the monitor's `feed`, or an heir of it, says under this name; None if that is about something else."""
    for base in type(monitor).__mro__:
        said = vars(base).get(name)
        if isinstance(said, tuple) and all(map(means_it, said)):
            return said
        if "feed" in vars(base):
            break
    return None


@runtime_checkable
class Periodic(Monitor, Protocol):
    """A monitor that looks now and then only, and is asked once more when another property ends the run."""

    def so_far(self) -> Verdict | None:
        """`invalid` if what was fed is, and nothing that may follow can repair it; else None."""
        ...


@runtime_checkable
class Property(Protocol):
    """What must hold of every run.  Immutable: one instance serves many runs, side by side."""

    @property
    def name(self) -> str:
        """How reports call it, for example `Linearizable(Register)`."""
        ...

    def start(self) -> Monitor:
        """A fresh monitor."""
        ...


def verdict_of(prop: Property, events: Iterable[Event]) -> Verdict:
    """The verdict of one property on a finished history: a fold of its monitor."""
    monitor = prop.start()
    kinds, names = kinds_of(monitor), observations_of(monitor)
    for event in events if isinstance(events, History) else map(typed, events):
        if type(event) not in kinds or (names is not None and type(event) is Observe and names.isdisjoint(event.values)):
            continue
        verdict = monitor.feed(event)
        if verdict is not None:
            return verdict
    return monitor.finish()
