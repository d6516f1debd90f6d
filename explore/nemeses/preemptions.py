"""Draw the preemptions of threads in one schedule."""

from __future__ import annotations

from random import Random

import msgspec

from ...sim.scenario import Scenario
from ...sim.schedule import Schedule

__all__ = ["add_preemptions"]


def add_preemptions(schedule: Schedule, scenario: type[Scenario], random: Random) -> Schedule:
    """Return the schedule with `threads` noise, if it has `tasks` noise and the scenario allows preemption."""
    if not schedule.noise.tasks or not scenario.preemption:
        return schedule
    return schedule.replace(noise=msgspec.structs.replace(schedule.noise, threads=round(random.uniform(0.05, 0.5), 2)))
