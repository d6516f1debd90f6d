"""Draw the preemptions of threads in one schedule of a scenario.

The noise preempts the user's own lines at random.  On top of it, a schedule preempts some visits of up to three places that a survey has
seen.  Only such planned preemptions reach installed packages, so a run watches at most three of their functions.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from random import Random
from typing import NamedTuple

import msgspec

from ...sim.base.decisions import Place, PreemptNoise
from ...sim.runtime.debugging import ignoring_breakpoints
from ...sim.scenario import Scenario
from ...sim.schedule import Call, Noise, Schedule
from ...sim.session import run
from .switch_plans import rate_threads
from .thread_survey import Survey

__all__ = ["SURVEY_RUNS", "Target", "add_preemptions", "find_targets", "plan_preemptions"]

SURVEY_RUNS = 3
"""The number of schedules whose calls a survey makes."""

_SURVEY_CALLS, _SURVEY_LINES = 30, 40_000
"""A survey makes this many calls of each schedule, and observes this many lines in all."""
_PACKAGE_SHARE = 0.5
"""The share of plans that may preempt inside packages.  Their schedules need a warm-up run."""
_MOST_PLACES, _MOST_VISITS = 3, 12
_SHORTEST, _LONGEST = 0.001, 0.05
"""The range of a preemption in virtual seconds.  Requests rarely arrive at one instant, so a short preemption would meet no other."""
_UNSHARED = 0.2
"""The weight of a place without a known conflict.  Another thread may use its object under another name."""


class Target(NamedTuple):
    """A place at which the threads of a host may be preempted.  `visits` estimates how often they reach it in one run."""

    host: str
    place: Place
    visits: int
    weight: float


def add_preemptions(schedule: Schedule, scenario: type[Scenario], random: Random) -> Schedule:
    """Return the schedule with `threads` noise, if it has `tasks` noise and the scenario allows preemption."""
    if not schedule.noise.tasks or not scenario.preemption:
        return schedule
    return schedule.replace(noise=msgspec.structs.replace(schedule.noise, threads=round(random.uniform(0.05, 0.5), 2)))


def find_targets(scenario: type[Scenario], schedules: Iterable[Schedule]) -> tuple[Target, ...]:
    """Return the places that the threads of hosts reach with the calls of some schedules.  Cost: two runs each, one of them observed."""
    survey = Survey(_SURVEY_LINES)
    for schedule in schedules:
        calls = [action for action in schedule.actions if isinstance(action, Call)]
        quiet = schedule.replace(noise=Noise(), actions=tuple(calls[:_SURVEY_CALLS]))
        with ignoring_breakpoints():
            run(quiet, scenario, judge=False)  # fills the caches
        if survey.observe(quiet, scenario).failure is not None or survey.remaining <= 0:
            break
    threads = survey.list_threads(assume_gil=scenario.assume_gil)
    visits: dict[tuple[str, Place], int] = {}
    for thread in threads:
        for site in thread.sites:
            visits[thread.host, site.place] = visits.get((thread.host, site.place), 0) + len(site.visits)
    weights = dict.fromkeys(visits, _UNSHARED)
    for thread, site, weight in rate_threads(threads):
        weights[thread.host, site.place] = max(weights[thread.host, site.place], weight)
    return tuple(Target(host, place, count, weights[host, place]) for (host, place), count in visits.items())


def plan_preemptions(schedule: Schedule, targets: tuple[Target, ...], random: Random) -> Schedule:
    """Return the schedule with preemptions at up to three of the targets."""
    in_packages = [target for target in targets if target.place.is_in_package]
    candidates = [target for target in targets if not target.place.is_in_package]
    if in_packages and random.random() < _PACKAGE_SHARE:
        candidates = in_packages
    if not candidates:
        return schedule
    drawn = random.choices(candidates, [target.weight for target in candidates], k=random.randint(1, _MOST_PLACES))
    planned = [override for target in dict.fromkeys(drawn) for override in _draw_visits(target, _MOST_VISITS // len(drawn), random)]
    return schedule.replace(overrides=(*schedule.overrides, *planned))


def _draw_visits(target: Target, count: int, random: Random) -> Iterator[PreemptNoise]:
    """Yield preemptions of up to `count` visits.  Half are early ones, because the first use of an object is often the racy one."""
    visits = max(target.visits, count)
    ordinals = {*random.sample(range(count), count // 2), *random.sample(range(visits), count // 2)}
    file, line, call, store = target.place
    for ordinal in sorted(ordinals):
        yield PreemptNoise(target.host, 0, 0.0, file, line, ordinal, round(random.uniform(_SHORTEST, _LONGEST), 4), 0, call, store)
