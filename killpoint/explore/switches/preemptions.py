"""Draw the preemptions of threads in one schedule of a scenario.

The noise preempts the user's own lines at random.  On top of it, a schedule preempts some visits of a few places that a survey has seen.
Most of them access objects that threads really share.  Only such planned preemptions reach installed packages, so a run watches only a few
of their functions.
"""

from collections.abc import Iterable, Iterator, Sequence
from math import sqrt
from random import Random

import msgspec

from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.scenario import Scenario
from ...sim.schedule import Call, Noise, Place, PreemptNoise, Schedule
from ...sim.session import run
from ..calibration import Target
from .shared_objects import SharingSurvey
from .switch_plans import rate_threads
from .thread_survey import SurveyedThread, rate_site

__all__ = ["SURVEY_RUNS", "add_preemptions", "find_targets", "plan_preemptions"]

SURVEY_RUNS = 3
"""The number of schedules whose calls a survey makes."""

_SURVEY_CALLS, _SURVEY_LINES = 30, 40_000
"""A survey makes this many calls of each schedule, and observes this many lines in all."""
_PACKAGE_SHARE = 0.5
"""The share of plans that may preempt inside packages.  Their schedules need a warm-up run."""
_MOST_PLACES, _MOST_VISITS = 3, 12
_SHARED_PLACES, _SHARED_VISITS = 8, 16
"""The number of further places that are drawn among those with shared objects, and of the visits of each."""
_SHORTEST, _LONGEST = 0.001, 0.05
"""The range of a preemption in virtual seconds.  Requests rarely arrive at one instant, so a short preemption would meet no other."""
_UNSHARED = 0.2
"""The weight of a place without a known conflict.  Another thread may use its object under another name."""
_IN_WINDOW, _IN_CYCLE = 4.0, 12.0
"""The weights of a place between two accesses to a shared object, as in a loop over it, and of one after the first lock of a cycle."""
_LOCKED = 0.3
"""The factor on the weight of a place under a lock.  It matters only if another thread does not take that lock."""


def add_preemptions(schedule: Schedule, scenario: type[Scenario], random: Random) -> Schedule:
    """Return the schedule with `threads` noise, if it has `tasks` noise and the scenario allows preemption."""
    if not schedule.noise.tasks or not scenario.preemption:
        return schedule
    return schedule.replace(noise=msgspec.structs.replace(schedule.noise, threads=round(random.uniform(0.05, 0.5), 2)))


def find_targets(scenario: type[Scenario], schedules: Iterable[Schedule]) -> tuple[Target, ...]:
    """Return the places that the threads of hosts reach with the calls of some schedules.  Cost: two runs each, one of them observed."""
    survey = SharingSurvey(_SURVEY_LINES)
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
            key = thread.host, site.place
            visits[key] = visits.get(key, survey.count_skipped(*key)) + len(site.visits)
    weights = dict.fromkeys(visits, _UNSHARED)
    for thread, site, weight in rate_threads(threads):
        weights[thread.host, site.place] = max(weights[thread.host, site.place], weight)
    shared = _rate_shared(survey, threads)
    for taken in (taken for cycle in survey.cycles for taken in cycle):
        visits[taken.host, taken.place] = max(visits.get((taken.host, taken.place), 0), taken.host_visit + 1)
        shared[taken.host, taken.place] = _IN_CYCLE
    weights |= shared
    return tuple(Target(*key, count, weights[key], key in shared) for key, count in visits.items())


def _rate_shared(survey: SharingSurvey, threads: Sequence[SurveyedThread]) -> dict[tuple[str, Place], float]:
    """Return the weights of the places whose accesses conflict on objects that threads really share."""
    sites = [(thread.host, site) for thread in threads for site in thread.sites]
    changed: dict[str, set[str]] = {host: set() for host, _ in sites}
    for host, site in sites:
        changed[host] |= survey.select_shared(host, site.place, site.writes | site.locks)
    weights: dict[tuple[str, Place], float] = {}
    for host, site in sites:
        if survey.select_shared(host, site.place, site.reads | site.writes | site.locks) & changed[host]:
            weight = min(rate_site(site, frozenset(changed[host])), _IN_WINDOW)
            if survey.is_locked(host, site.place):
                weight *= _LOCKED
            weights[host, site.place] = max(weights.get((host, site.place), 0.0), weight)
    return weights


def plan_preemptions(schedule: Schedule, targets: tuple[Target, ...], random: Random) -> Schedule:
    """Return the schedule with preemptions at a few of the targets."""
    in_packages = [target for target in targets if target.place.is_in_package]
    candidates = [target for target in targets if not target.place.is_in_package]
    if in_packages and random.random() < _PACKAGE_SHARE:
        candidates = in_packages
    drawn = _draw_targets(candidates, random.randint(1, _MOST_PLACES), random)
    planned = [override for target in drawn for override in _draw_visits(target, _MOST_VISITS // len(drawn), random)]
    shared = [target for target in targets if target.is_shared and target not in drawn]
    for target in _draw_targets(shared, _SHARED_PLACES, random):
        planned += _draw_visits(target, _SHARED_VISITS, random)
    return schedule.replace(overrides=(*schedule.overrides, *planned))


def _draw_targets(targets: list[Target], count: int, random: Random) -> list[Target]:
    """Draw up to `count` distinct targets.  The share of a file grows only with the square root of its weights, so none drowns another."""
    if not targets:
        return []
    totals: dict[str, float] = {}
    for target in targets:
        totals[target.place.file] = totals.get(target.place.file, 0.0) + target.weight
    weights = [target.weight / sqrt(totals[target.place.file]) for target in targets]
    return list(dict.fromkeys(random.choices(targets, weights, k=count)))


def _draw_visits(target: Target, count: int, random: Random) -> Iterator[PreemptNoise]:
    """Yield preemptions of up to `count` visits.  Some are early ones, because the first use of an object is often the racy one."""
    visits = max(target.visits, count)
    ordinals = {*random.sample(range(count), count // 4), *random.sample(range(visits), count - count // 4)}
    file, line, call, store = target.place
    for ordinal in sorted(ordinals):
        seconds = round(random.uniform(_SHORTEST, _LONGEST), 4)
        yield PreemptNoise(target.host, 0, 0.0, file, line, ordinal, seconds, 0, call, store, under_lock=target.place.is_in_package)
