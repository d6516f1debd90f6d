"""End the replay behind a question early, at the `Horizon` of its options."""

from math import inf

from ...properties.history import OK, Outcome
from ..base.run_options import Horizon
from ..record import Doubt, Severity
from ..world import World
from .caller import Caller

__all__ = ["UNJUDGED", "limit_probes", "limit_run"]

UNJUDGED = Doubt("recovery-unconfirmed", Severity.UNKNOWN, "The replay ended before the check for hangs.", "Use `killpoint replay`.")

_RUN_MARGIN, _PROBE_MARGIN = 10.0, 5.0
"""The further virtual seconds in which open calls can end.  A short run also reaches its end, so that its digest can be compared."""


def limit_run(horizon: Horizon, world: World) -> None:
    """Schedule the end of a run that begins now."""
    _stop_after(horizon, world, horizon.stalled, _RUN_MARGIN)


def limit_probes(caller: Caller) -> None:
    """Schedule the end of a run in which a round of probes has just failed, if it has a horizon.  The earliest end counts."""
    horizon = caller.options.horizon
    if horizon is None:
        return
    world, failures = caller.world, 0
    _stop_after(horizon, world, world.now, _PROBE_MARGIN)

    def count_failure(_client: str, outcome: Outcome) -> None:
        nonlocal failures
        if outcome is not OK and world.now >= horizon.since:
            failures += 1
            if failures == horizon.most_failures:
                _stop_after(horizon, world, world.now, 0.0)

    if horizon.until is None:
        caller.clients.listeners.append(count_failure)


def _stop_after(horizon: Horizon, world: World, stalled: float, margin: float) -> None:
    history = world.event_log.history

    def stop() -> None:
        if world.event_log.history is history or horizon.until is not None:  # the probes have their own history, and their own limit
            horizon.ended = world.now
            world.stop()

    last = max(stalled, horizon.since) if horizon.until is None else horizon.until
    if last < inf:
        world.look_at(max(last + margin, world.now), stop)
