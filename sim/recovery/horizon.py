"""End the replay behind a question early.  Unlike a glance, it is the same as the full run for as long as it lasts."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from math import inf

from ...properties.history import OK, Outcome
from ..record import Doubt, Severity
from ..world import World
from .caller import Caller

__all__ = ["UNJUDGED", "Horizon", "current_horizon"]

UNJUDGED = Doubt("recovery-unconfirmed", Severity.UNKNOWN, "The replay ended before the check for hangs.", "Use `killpoint replay`.")

_RUN_MARGIN, _PROBE_MARGIN = 10.0, 5.0
"""The further virtual seconds in which open calls can end.  A short run also reaches its end, so that its digest can be compared."""

current_horizon: ContextVar[Horizon | None] = ContextVar("current_horizon", default=None)


@dataclass
class Horizon:
    """The virtual times that a `rerun` has to reach.

    Attributes:
        since: The start of the period of interest.
        until: Its end.  Without one, the replay ends soon after it has shown a stall.
        stalled: The time by which the original run had stalled, if that is known.
        most_failures: The further probes that may fail after a failed round, if there is no `until`.
        ended: The time at which the latest replay was ended early.
    """

    since: float = 0.0
    until: float | None = None
    stalled: float = inf
    most_failures: float = inf
    ended: float | None = None

    @contextmanager
    def apply(self) -> Iterator[None]:
        """Limit the reruns inside the block.  Their records must not be saved or reported."""
        token = current_horizon.set(self)
        try:
            yield
        finally:
            current_horizon.reset(token)

    def limit_run(self, world: World) -> None:
        """Schedule the end of a run that begins now."""
        self._stop_after(world, self.stalled, _RUN_MARGIN)

    def limit_probes(self, caller: Caller) -> None:
        """Schedule the end of a run in which a round of probes has just failed.  The earliest end counts."""
        world, failures = caller.world, 0
        self._stop_after(world, world.now, _PROBE_MARGIN)

        def count_failure(_client: str, outcome: Outcome) -> None:
            nonlocal failures
            if outcome is not OK and world.now >= self.since:
                failures += 1
                if failures == self.most_failures:
                    self._stop_after(world, world.now, 0.0)

        if self.until is None:
            caller.clients.listeners.append(count_failure)

    def _stop_after(self, world: World, stalled: float, margin: float) -> None:
        history = world.event_log.history

        def stop() -> None:
            if world.event_log.history is history or self.until is not None:  # the probes have their own history, and their own limit
                self.ended = world.now
                world.stop()

        last = max(stalled, self.since) if self.until is None else self.until
        if last < inf:
            world.look_at(max(last + margin, world.now), stop)
