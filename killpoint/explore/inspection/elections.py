"""Wait for the elections of a system whose time scale is unknown, and time them as its clients see them.

Timeouts range from milliseconds to a minute.  So waits are limited by a number of events as well as by virtual time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from itertools import count, cycle

from msgspec.structs import replace

from ...properties.history import OK, Outcome
from ...sim.faults import Kill
from ...sim.noise import LATENCY
from ...sim.scenario import Scenario
from ...sim.scenario.keys import is_read
from ...sim.schedule import UNLIMITED, Call, Inject
from ...sim.session import Session
from ...sim.world import World
from .reloading import find_reloaded

__all__ = ["LONGEST", "await_first", "await_successor", "let_settle", "measure_outage"]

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


def measure_outage(scenario: type[Scenario], calls: Sequence[Call]) -> float | None:
    """Return the virtual seconds for which no write succeeds after the busiest host is killed.  That needs no roles.

    Return None if writes resume at once, as without a leader, or never succeed again.  Cost: one run, which repeats some of the `calls`.
    """
    operations = scenario.operations()
    writes = [call for call in calls if not is_read(operations[call.operation])] or calls
    if not writes:
        return None
    with closing(Session(scenario, budget=UNLIMITED, judge=False, reload=find_reloaded(scenario))) as session:
        world, prober = session.world, _Prober(session, cycle(writes))
        with session.report_events(None, prober.note_end):
            if prober.measure(await_first) is None:
                return None
            let_settle(world)
            usual = prober.measure(await_successor)
            let_settle(world)
            busiest = max(world.system, key=lambda name: world.machines[name].sends)
            session.apply(Inject(world.now, Kill(target=busiest)))
            outage = prober.measure(await_successor)
        if usual is None or outage is None or outage < 2 * usual + 2 * LATENCY:
            return None
        return outage


class _Prober:
    """Calls through all idle clients, at growing intervals."""

    def __init__(self, session: Session, calls: Iterator[Call]) -> None:
        self._session = session
        self._calls = calls
        self._called: set[str] = set()
        self._is_served = False
        self._began = self._due = 0.0

    def note_end(self, client: str, outcome: Outcome) -> None:
        if outcome is OK and client in self._called:
            self._is_served = True

    def measure(self, wait: Callable[[World, Callable[[], bool]], bool]) -> float | None:
        """Return the seconds until a new call succeeds, or None if `wait` gives up first."""
        world = self._session.world
        self._called.clear()
        self._is_served = False
        self._began = self._due = world.now
        return world.now - self._began if wait(world, self._call_if_due) else None

    def _call_if_due(self) -> bool:
        """Start the calls that are due, between two events.  Return True once a call has succeeded."""
        world = self._session.world
        if not self._is_served and world.now >= self._due:
            self._due = world.now + max(0.3 * (world.now - self._began), 3 * LATENCY)
            world.look_at(self._due, lambda: None)  # an idle system has no other event
            for client in filter(self._session.is_idle, world.clients):
                self._called.add(client)
                self._session.apply(replace(next(self._calls), at=world.now, client=client))
        return self._is_served
