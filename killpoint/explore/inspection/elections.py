"""Wait for the elections of a system whose time scale is unknown.

Timeouts range from milliseconds to a minute.  So waits are limited by a number of events as well as by virtual time.
"""

from collections.abc import Callable
from itertools import count

from ...sim.world import World

__all__ = ["LONGEST", "await_first", "await_successor", "let_settle"]

LONGEST = 200.0
"""The most virtual seconds to wait for a leader."""
SETTLED, USUAL = 2.0, 6.0
"""The virtual seconds that most systems need at most, to start and to replace a leader."""
_FIRST_EVENTS, _SETTLE_EVENTS, _FURTHER_EVENTS = 40_000, 1_000, 3_000


def await_first(world: World, has_leader: Callable[[], bool]) -> bool:
    """Run a new system until it has a leader.  Return False if it gets none."""
    return _run_until(world, has_leader, LONGEST, _FIRST_EVENTS)


def let_settle(world: World) -> None:
    """Give a new leader time to find its followers."""
    _run_until(world, bool, max(SETTLED - world.now, world.now / 2), _SETTLE_EVENTS)


def await_successor(world: World, has_leader: Callable[[], bool]) -> bool:
    """Run a system whose leader was just killed until it has another.  A system that was slow to start gets more time."""
    if _run_until(world, has_leader, max(USUAL, 3 * world.now), 3 * _FIRST_EVENTS):
        return True
    return _run_until(world, has_leader, LONGEST, _FURTHER_EVENTS)


def _run_until(world: World, condition: Callable[[], bool], seconds: float, events: int) -> bool:
    counter = count()
    world.run_until(lambda: condition() or next(counter) >= events, within=seconds)
    return condition()
