"""Limit the crashes in a schedule of an application, because each one costs the start of a process host."""

from collections.abc import Sequence
from math import inf

from ...sim.processes import find_process_hosts
from ...sim.schedule import Action, Call, Inject
from ..inspection.cost import is_protocol
from .context import Context

__all__ = ["is_aimed_at_start", "limit_starts"]

MAX_CRASHES = 4

_UNLIMITED_ONE_IN = 4
"""One in this many schedules keeps all its crashes, for the bugs that need many."""


def limit_starts(ctx: Context, actions: tuple[Action, ...]) -> tuple[Action, ...]:
    """Return the actions with only the best aimed crashes, if starts are expensive.  A protocol keeps all, because its bugs need chains."""
    if not any(program.is_app for _, program in find_process_hosts(ctx.scenario)):
        return actions
    if is_protocol(ctx.scenario) or ctx.selects("all starts", _UNLIMITED_ONE_IN):
        return actions
    ranks = _rank_crashes(actions)
    dropped = set(sorted(ranks, key=ranks.__getitem__)[MAX_CRASHES:])
    return tuple(action for index, action in enumerate(actions) if index not in dropped)


def is_aimed_at_start(action: Inject) -> bool:
    """Return True for a fault whose injection point is counted from before the first start."""
    return action.at == 0 and action.boundary is not None


def _rank_crashes(actions: Sequence[Action]) -> dict[int, tuple[bool, float]]:
    """Return a sort key for each crash's position.  Crashes at injection points come first, then those soonest after a call or the start."""
    ranks = {}
    called = -inf
    for index, action in enumerate(actions):
        if isinstance(action, Call):
            called = action.at
        elif isinstance(action, Inject) and "crash" in action.fault.tagged():
            delay = 0.0 if is_aimed_at_start(action) else action.at - called
            ranks[index] = (action.boundary is None, delay)
    return ranks
