"""Draw the noise that makes timers late and lets jobs take time."""

from __future__ import annotations

from random import Random

import msgspec

from ...sim.schedule import Schedule
from ..calibration import log_uniform

__all__ = ["add_timing_noise"]


def add_timing_noise(schedule: Schedule, random: Random) -> Schedule:
    """Return the schedule with late timers and slow jobs, if it has `tasks` noise."""
    if not schedule.noise.tasks:
        return schedule
    timers, jobs = (round(log_uniform(random, 0.05, 0.7), 2) for _ in range(2))
    return schedule.replace(noise=msgspec.structs.replace(schedule.noise, timers=timers, jobs=jobs))
