"""Limit the work of a recorder, and reserve some for the parts of a long run that explain its failure."""

from collections import Counter
from collections.abc import Collection, Container, Iterator
from math import inf

from ....sim.recording.trace import TraceEvent
from .events import Span

__all__ = ["WORK", "Budget"]

WORK = 600_000
"""The work of an account for one purpose.  Copying one value is one unit of about 1 µs."""

_SHARES = {"any": 1.0, "start": 1.0, "wanted": 1.0, "fault": 0.5, "ending": 0.5, "end": 1.0}

_NEAR = 300
"""The events before a wanted event, and after a restart, during which every cause is wanted."""

_NEAR_FAULT = 30
"""The events on each side of a fault.  Fewer would not show a request and its effects."""

_ENDING, _END = 100, 10
"""The last events with accounts of their own.  There are two, because one costly event can use up an account."""


class Budget:
    """The accounts of one run.  Work is charged to the most general account that applies and is not used up.

    Args:
        wanted: The trace events whose surroundings matter, and those that invoke the calls that do.
        faults: The trace events at which faults begin or end.
        last: The last trace event that matters.

    Attributes:
        is_near: Whether the run is shortly before a wanted event, or after a restart.
        is_ending: Whether it is shortly before its last event.
    """

    def __init__(self, wanted: Container[int] = (), faults: Collection[int] = (), last: float = inf) -> None:
        self.is_near = self.is_ending = False
        self._wanted, self._last = wanted, last
        self._near_faults = {index for fault in faults for index in range(fault - _NEAR_FAULT, fault + _NEAR_FAULT)}
        self._index = self._near_until = 0
        self._started: set[str | None] = set()
        self._spent: Counter[tuple[str, str]] = Counter()

    def note_event(self, event: TraceEvent) -> None:
        """Follow the run."""
        self._index = event.index
        if event.kind in ("invoke", "deliver"):
            self._started.add(event.host)
        elif event.kind == "restart":
            self._started.discard(event.host)
        if event.kind == "restart" or event.index + _NEAR in self._wanted:
            self._near_until = event.index + _NEAR
        self.is_near = event.index <= self._near_until
        self.is_ending = event.index > self._last - _ENDING

    def is_starting(self, host: str) -> bool:
        """Return True if a host has neither got a message nor made a call since its start."""
        return host not in self._started

    def spend(self, purpose: str, cause: Span, work: int) -> bool:
        """Charge work for a cause, or return False if no account is left.  Each `purpose` has its own accounts."""
        is_start = cause.kind == "start" and self.is_starting(cause.host)
        for account in self._list_accounts(cause, is_start=is_start):
            if self._spent[purpose, account] < _SHARES[account] * WORK:
                self._spent[purpose, account] += work
                return True
        cause.is_partial |= not is_start
        return False

    def _list_accounts(self, cause: Span, *, is_start: bool) -> Iterator[str]:
        yield "start" if is_start else "any"
        if not is_start and (self.is_near or cause.list_causes()[-1].index in self._wanted):
            yield "wanted"
        if self._index in self._near_faults:
            yield "fault"
        if self.is_ending:
            yield "ending"
        if self._index > self._last - _END:
            yield "end"
