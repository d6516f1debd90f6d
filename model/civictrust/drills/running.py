"""Execution of drill schedules in the simulator or as real runs."""

from pathlib import Path

from ....explore.drills import Runner, simulated
from ....explore.drills.drill import resolve_drill_scenario
from ....real.run import run_for_real
from ....sim.record import Record
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from .scenario import DrilledCivicTrust

__all__ = ["run_on", "runner"]


def runner(real: Path | None) -> Runner:
    """Return a runner that simulates drills, or makes a real run of each in its own folder under `real`."""
    return lambda drill, schedule: run_on(
        schedule, resolve_drill_scenario(drill, DrilledCivicTrust), None if real is None else real / drill.name
    )


def run_on(schedule: Schedule, scenario: type[Scenario], folder: Path | None) -> Record:
    """Run a schedule and return its unchecked record.  Simulate it if `folder` is None, else make a real run with its files there."""
    if folder is None:
        return simulated(schedule, scenario)
    return run_for_real(schedule, scenario, folder, reference=schedule.scenario, judge=False)
