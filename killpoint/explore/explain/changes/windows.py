"""Choose the events to record when the limit of work does not cover a whole run."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence

__all__ = ["SHORTEST_ENDING", "Windows"]

_MOST_EVENTS = 6_000
"""The most events that one run records, however cheap they are."""
SHORTEST_ENDING = 100
"""The events at the end that are tried at any rate of work, because a costly start says little about the rest."""
_SAMPLE_SHARE = 0.25
"""The share of the limit over which the rate of work is measured."""
_MARGIN = 0.8
"""The share of the remaining work that is planned, because the rate varies."""
_ENDING_SHARE = 0.45
"""The share of the limit that is reserved for the end."""
_SHORTEST_WINDOW = 20
"""The fewest events around a fault.  Fewer would not show a request and its effects."""


class Windows:
    """The plan for one run.  Of the events `first` to `last`, it prefers the end, and then those around the events `faults`."""

    def __init__(self, first: int, last: int, faults: Sequence[int], limit: int, events: int = _MOST_EVENTS) -> None:
        self.last = last
        self._faults = sorted(faults)
        self._limit = limit
        self._spent: list[int] = []
        """The work that was done before each recorded event."""
        self._is_measured = False
        self._plan(first, events)

    def _plan(self, first: int, events: int) -> None:
        self._events = events
        self._ending = max(first, self.last - events)
        self._near_faults: set[int] = set()
        faults = [fault for fault in self._faults if first - _SHORTEST_WINDOW <= fault < self.last - events // 2]
        if self._ending == first or not faults:
            return
        for_faults = events // 3
        self._ending += for_faults
        width = max(for_faults // len(faults), _SHORTEST_WINDOW)
        for fault in faults[-max(for_faults // width, 1) :]:
            self._near_faults.update(range(fault - width // 2, fault + width // 2))

    def enter(self, index: int, work: int) -> float:
        """Return the total work up to which the code after an event may be recorded, or 0 to skip it."""
        if not self._is_measured and work > _SAMPLE_SHARE * self._limit:
            self._is_measured = True
            affordable = int(_MARGIN * (self._limit - work) * len(self._spent) / work)
            self._plan(index, min(max(affordable, SHORTEST_ENDING), self._events))
        allowance = 0.0
        if index >= self._ending:
            allowance = self._limit
        elif index in self._near_faults:
            allowance = (1 - _ENDING_SHARE) * self._limit
        if work < allowance:
            self._spent.append(work)
        return allowance

    def resume(self, cut: int, fewest: int) -> Windows:
        """Plan another run for at least `fewest` of the events from `cut` on, at the rate with which this run reached its limit."""
        sampled = len(self._spent) - bisect_left(self._spent, (1 - _SAMPLE_SHARE) * self._limit)
        if self._spent[-1] < _SAMPLE_SHARE * self._limit:  # that event alone would use up the next run too
            cut += 1
        return Windows(cut, self.last, self._faults, self._limit, max(int(_MARGIN * sampled / _SAMPLE_SHARE), fewest))
