"""Limit the work of a run.  Work is counted in events and wake-ups, so a limit does not depend on the speed of the machine."""

from __future__ import annotations

from math import inf

from ...sim.processes import find_process_hosts
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Inject, Schedule
from ...sim.session import Session, run_with
from .cost import is_expensive

__all__ = ["choose_most_work", "run_within"]

_PROCESS_WORK, _APP_WORK = 25_000, 250_000
"""The events and wake-ups for which a nemesis draws faults, with process hosts or servers and with in-process apps.

Either takes several CPU seconds.  A system whose hosts poll through a failover of half a minute still gets about four of them.
"""


def choose_most_work(scenario: type[Scenario]) -> float:
    """Return the `most_work` of a run whose phases or rounds are counted.  With long timeouts, a few phases can cost minutes."""
    if find_process_hosts(scenario):
        return _PROCESS_WORK
    return _APP_WORK if is_expensive(scenario) else inf


def run_within(schedule: Schedule, scenario: type[Scenario], most_work: float) -> Record:
    """Run and check a schedule, without the actions that remain once `most_work` has been done since its first fault.

    The record's schedule has only the applied actions, so it repeats the run exactly.
    """

    def play(session: Session) -> None:
        digest = session.world.event_log.digest
        last_work = inf
        for action in schedule.actions:
            session.apply(action)
            if digest.length >= last_work:
                return
            if isinstance(action, Inject):
                last_work = min(last_work, digest.length + most_work)

    return run_with(play, schedule, scenario, [action.fault for action in schedule.actions if isinstance(action, Inject)])
