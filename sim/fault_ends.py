"""Record when each injected fault ends.

A fault ends through callbacks that it registers with the world, and one callback may register more (a rolling restart does).  The fault is
over when the last of them has run.  This is bookkeeping only: it adds no event and nothing to the digest.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Protocol

import msgspec

from .fault import Fault
from .record import Strike

__all__ = ["FaultEnds"]


class _World(Protocol):
    striking: Fault | None
    strike_action: int

    @property
    def now(self) -> float: ...


class FaultEnds:
    """The end times of one run's faults, by the position of their action in the schedule."""

    def __init__(self) -> None:
        self._pending: dict[int, int] = {}
        self._times: dict[int, float] = {}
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

    def annotate(self, strikes: Iterable[Strike]) -> tuple[Strike, ...]:
        """Return the strikes with `ended` set for each fault that took effect and is over."""
        return tuple(
            msgspec.structs.replace(strike, ended=self._times.get(strike.action, strike.time))
            if strike.struck and not self._pending.get(strike.action)
            else strike
            for strike in strikes
        )
