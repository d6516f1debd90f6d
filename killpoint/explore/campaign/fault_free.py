"""Repeat some schedules without their faults, to look for hangs.

A run with faults fails `NoHang` only if the system works without them (see `sim/recovery/hangs.py`).  A hang that needs no fault
therefore needs a run that has none, and hardly any drawn schedule is like that.

Cost: one more run for every twentieth schedule, and for each one after which the system stayed down.
"""

from functools import partial

from msgspec.structs import replace

from ...sim.base.run_options import FULL, RunOptions
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Call, Load, Schedule
from ...sim.session import execute
from ..support.catch_up import repeat_with_catch_up

__all__ = ["find_fault_free_failure", "plan_fault_free_run"]

_ALWAYS = 20

_TURNS_PER_CALL = 3
"""The turns that a load keeps without faults for each call that it made with them.  Busy clients lose some turns in any run."""


def find_fault_free_failure(scenario: type[Scenario], number: int, record: Record, options: RunOptions = FULL) -> Record | None:
    """Run the calls of a passing schedule without faults and losses, if it is due.  Return that run if it fails."""
    schedule = plan_fault_free_run(scenario, number, record)
    if schedule is None:
        return None
    run = partial(execute, scenario=scenario, options=options)
    # A load can leave a backlog.  Ten minutes to work it off may cost more than the run, so only a run that needs them gets them.
    again = repeat_with_catch_up(run(schedule), run, is_long=bool(record.loads))
    return again if again.failure is not None else None


def plan_fault_free_run(scenario: type[Scenario], number: int, record: Record) -> Schedule | None:
    """Return the schedule of a run without its faults and losses, or None if no such run is due."""
    if not scenario.check_hangs:
        return None
    if not record.statistics.messages_dropped and not any(strike.struck for strike in record.strikes):
        return None
    if number % _ALWAYS and all(doubt.code != "no-recovery" for doubt in record.doubts):
        return None
    schedule = record.schedule
    if record.loads:
        schedule = schedule.replace(actions=tuple(_limit_loads(record)), catch_up=False)
    calls = tuple(action for action in schedule.actions if isinstance(action, Call))
    if not calls:
        return None
    return schedule.replace(actions=calls, noise=replace(schedule.noise, loss=0.0), overrides=())


def _limit_loads(record: Record) -> list[Action]:
    """Return a run's actions with shorter loads.  Without faults, the many turns that a load lost to an outage would be calls."""
    actions = list((record.pinned or record.schedule).actions)
    for number, started in record.loads.items():
        load = record.schedule.actions[number]
        if isinstance(load, Load) and load in actions:
            actions[actions.index(load)] = replace(load, count=min(load.count, _TURNS_PER_CALL * (len(started) + 1)))
    return actions
