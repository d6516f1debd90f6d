"""Record when each injected fault ends, and whether it changed anything.

A fault ends through callbacks that it registers with the world, and one callback may register more (a rolling restart does).  The fault is
over when the last of them has run.

A fault that may change nothing watches a counter, such as the number of messages that its links have dropped.  It is effective if the
counter grows while it is active.  A fault that watches nothing is effective whenever it is injected.

This is bookkeeping only: it adds no event and nothing to the digest.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Protocol

import msgspec

from ..fault import Fault
from ..record import Strike

__all__ = ["FaultEnds"]


class _World(Protocol):
    striking: Fault | None
    strike_action: int

    @property
    def now(self) -> float: ...


class _Watch:
    """A counter that is watched from now until `stop` is called."""

    def __init__(self, count: Callable[[], int]) -> None:
        self._count: Callable[[], int] | None = count
        self._before = count()
        self._grew = False

    def stop(self) -> None:
        """Ignore later changes of the counter."""
        self._grew = self.has_grown()
        self._count = None

    def has_grown(self) -> bool:
        """Return True if the counter grew while it was watched."""
        if self._count is None:
            return self._grew
        return self._count() > self._before


class FaultEnds:
    """The end times and effects of one run's faults, by the position of their action in the schedule."""

    def __init__(self) -> None:
        self._pending: dict[int, int] = {}
        self._times: dict[int, float] = {}
        self._watches: dict[int, list[_Watch]] = {}
        self._ineffective: set[int] = set()
        self._ending: tuple[int | None, Fault | None] = None, None
        """The action whose callback is running, and the fault that was being injected when the callback began."""

    def track(self, world: _World, end: Callable[[], None]) -> Callable[[], None]:
        """Wrap a callback that the fault now being injected, or now ending, has registered."""
        # A fault can end while another is being injected (a heal), and can be injected while another ends (at an injection point).
        ending, injecting = self._ending
        action = ending if world.striking is injecting else world.strike_action
        if action is None:
            return end
        self._pending[action] = self._pending.get(action, 0) + 1
        return partial(self._run, world, action, end)

    def _run(self, world: _World, action: int, end: Callable[[], None]) -> None:
        self._pending[action] -= 1
        self._times[action] = world.now
        outer, self._ending = self._ending, (action, world.striking)
        try:
            end()
        finally:
            self._ending = outer

    def watch(self, action: int, count: Callable[[], int]) -> Callable[[], None]:
        """Watch a counter for the fault of action number `action`.  Return a function that stops watching."""
        watch = _Watch(count)
        self._watches.setdefault(action, []).append(watch)
        return watch.stop

    def mark_ineffective(self, action: int) -> None:
        """Record that the fault of action number `action` has changed nothing so far."""
        self._ineffective.add(action)

    def mark_effective(self, action: int) -> None:
        """Undo `mark_ineffective`."""
        self._ineffective.discard(action)

    def annotate(self, strikes: Iterable[Strike]) -> tuple[Strike, ...]:
        """Return the strikes with `effective` set for each injected fault, and `ended` for each that is over."""
        return tuple(map(self._annotate, strikes))

    def _annotate(self, strike: Strike) -> Strike:
        if not strike.struck:
            return strike
        watches = self._watches.get(strike.action)
        unchanged = watches and not any(watch.has_grown() for watch in watches)
        if unchanged or strike.action in self._ineffective:
            strike = msgspec.structs.replace(strike, effective=False)
        if self._pending.get(strike.action):
            return strike
        return msgspec.structs.replace(strike, ended=self._times.get(strike.action, strike.time))
