"""Draw the noise that makes timers late, makes timeouts expire, lets jobs take time and delays process hosts."""

from random import Random

import msgspec

from ...sim.processes import find_process_hosts
from ...sim.scenario import Scenario
from ...sim.schedule import Schedule
from ..calibration import log_uniform

__all__ = ["WITH_CLIENTS", "add_process_delays", "add_timing_noise"]

WITH_CLIENTS = 0.3
"""The `share` for a scenario with clients, where most bugs need faults.  About one undirected schedule in ten then has timing noise."""


def add_process_delays(schedule: Schedule, scenario: type[Scenario], random: Random) -> Schedule:
    """Return the schedule with delays at the scheduling points of process hosts.  A schedule without noise stays without."""
    if not schedule.noise or not scenario.preemption:
        return schedule
    programs = [program for _, program in find_process_hosts(scenario) if program.has_scheduling_points]
    if not programs:
        return schedule
    if any(program.is_app for program in programs) and random.random() < 0.45:
        return schedule.replace(noise=msgspec.structs.replace(schedule.noise, step_time=round(log_uniform(random, 0.6, 4.0), 1)))
    return schedule.replace(noise=msgspec.structs.replace(schedule.noise, steps=round(log_uniform(random, 0.02, 0.5), 3)))


def add_timing_noise(schedule: Schedule, random: Random, share: float = 1.0) -> Schedule:
    """Return the schedule with late timers, slow jobs or both.  Only this share of the schedules with `tasks` noise gets them."""
    if not schedule.noise.tasks or random.random() >= share:
        return schedule
    timers = round(log_uniform(random, 0.1, 0.7), 2)
    jobs = round(log_uniform(random, 0.2, 0.9), 2)
    # A forced timeout ends work early, which hides the bugs that need only slow jobs.
    kinds = random.random()
    if kinds < 0.2:
        timers = 0.0
    elif kinds < 0.4:
        jobs = 0.0
    return schedule.replace(noise=msgspec.structs.replace(schedule.noise, timers=timers, jobs=jobs))
