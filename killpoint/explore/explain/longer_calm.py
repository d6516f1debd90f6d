"""Run a failing schedule with a longer `calm`, to see whether the system was only slow."""

from collections.abc import Callable
from contextlib import closing

from ...properties.verdict import Status
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record
from ...sim.recovery import find_deadline
from ...sim.scenario import Scenario
from ...sim.schedule import Schedule
from ...sim.session import Session

__all__ = ["find_sufficient_calm", "run_with_calm"]

_CALMS = (15.0, 60.0, 600.0)
"""The virtual seconds to try.  They outlast most elections, circuit breakers and leases."""

_MOST_EVENTS = 100_000
"""The events that one such run may be expected to take.  That is about a real second."""


def find_sufficient_calm(record: Record, scenario: type[Scenario], stop: Callable[[], bool]) -> float | None:
    """Return a `calm` with which a run whose final state was wrong passes, or None.  Cost: up to three longer runs."""
    if not record.may_be_late:
        return None
    latest, waited = record, scenario.mutant(record.schedule.mutant).calm
    if record.schedule.catch_up:
        waited += find_deadline(scenario.mutant(record.schedule.mutant)(), 0.0)
    for calm in _CALMS:
        if calm <= waited:
            continue
        if latest.statistics.events * calm > _MOST_EVENTS * latest.ended:
            return None
        longer = run_with_calm(record.schedule, scenario, calm, stop)
        if longer is None:
            return None
        if longer.status is Status.VALID:
            return calm
        latest = longer
    return None


def run_with_calm(schedule: Schedule, scenario: type[Scenario], calm: float, stop: Callable[[], bool]) -> Record | None:
    """Run a schedule with another `calm`.  Return None if `stop`, which is called every virtual second, has ended the run."""
    if stop():
        return None
    with ignoring_breakpoints(), closing(Session.under(schedule, scenario)) as session:
        vars(session.scenario)["calm"] = calm
        world = session.world

        def poll() -> None:
            if stop():
                world.stop()
            else:
                world.look_at(world.now + 1.0, poll)

        for action in schedule.actions:
            session.apply(action)
        poll()
        record = session.conclude()
    return None if stop() else record
