"""Limit the work of a run.  Work is counted in events and wake-ups, so a limit does not depend on the speed of the machine."""

from collections.abc import Iterable
from functools import partial
from math import inf

from ...sim.base.run_options import FULL, RunOptions
from ...sim.processes import find_process_hosts
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Inject, Schedule
from ...sim.session import Session, run_with

__all__ = ["apply_within", "choose_most_work", "run_within"]

_PROCESS_WORK, _WORK = 25_000, 250_000
"""The events and wake-ups for which a nemesis draws faults, with process hosts or servers and without them.

Either takes several CPU seconds.  A system whose hosts poll through a failover of half a minute still gets about four of them.
"""


def choose_most_work(scenario: type[Scenario]) -> float:
    """Return the `most_work` of a run whose phases or rounds are counted.  With long timeouts, a few phases can cost minutes."""
    if find_process_hosts(scenario):
        return _PROCESS_WORK
    return _WORK


def apply_within(session: Session, actions: Iterable[Action], most_work: float) -> None:
    """Apply actions until `most_work` has been done since the first fault."""
    digest = session.world.event_log.digest
    last_work = inf
    for action in actions:
        session.apply(action)
        if digest.length >= last_work:
            return
        if isinstance(action, Inject):
            last_work = min(last_work, digest.length + most_work)


def run_within(schedule: Schedule, scenario: type[Scenario], most_work: float, options: RunOptions = FULL) -> Record:
    """Run and check a schedule with `apply_within`.  The record's schedule has only the applied actions, so it repeats the run exactly."""
    play = partial(apply_within, actions=schedule.actions, most_work=most_work)
    return run_with(play, schedule, scenario, [action.fault for action in schedule.actions if isinstance(action, Inject)], options)
