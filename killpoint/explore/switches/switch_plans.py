"""Plan a few switches between two threads of a marked test.

Most races need one to three switches between two threads.  The single switches are listed, and the plans with several are drawn.
As in PCT (Burckhardt et al. 2010), a plan draws the number of switches and then their places.  Unlike PCT, it draws among the places at
which the two threads conflict, and no plan is drawn twice.  So the plans of a small test are soon exhausted, and a large test starts
with the most suspicious places.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import accumulate, zip_longest
from random import Random
from typing import NamedTuple

from ...sim.schedule import Override, Place, PreemptNoise
from .lock_orders import Cycle
from .thread_survey import Site, SurveyedThread, find_conflicts, rate_site

__all__ = ["PASSES", "Plan", "Planner", "draw_visit", "plan_deadlocks", "plan_reversed_start", "rate_threads"]

Plan = tuple[PreemptNoise, ...]

PASSES = 4
"""How many passes of a loop get a single disturbance."""
_NO_CONFLICT = 0.5
"""The weight of a place that shares no variable with another thread."""
_DEPTHS, _DEPTH_WEIGHTS = (2, 3, 4), (0.3, 0.3, 0.05)
_BLIND_SHARE = 0.12
"""The share of plans that ignore the names of variables, which aliases make misleading."""
_THIRD_THREAD_SHARE = 0.25
_ATTEMPTS = 40
"""The number of repeated plans in a row after which the plans count as exhausted."""
_TURN = 2e-6
_LONGEST_PLAN = 0.005
"""The virtual seconds that the preemptions of a plan may take together."""
_MARGIN = 5e-5
"""The virtual seconds within which two threads count as simultaneous."""
_TIMED_SHARE = 0.2
"""The share of plans whose preemptions have random lengths, if the threads sleep."""
_CROWD_SHARE = 0.08
"""The share of plans that stop every thread at one place, if the test starts more than two threads."""
_MOST_CYCLES, _MOST_STOPS = 12, 32
"""The most lock cycles that get plans, and the most visits to one place that a plan for all threads preempts."""


class RatedSite(NamedTuple):
    """A site on which its thread conflicts with another thread of the host."""

    thread: SurveyedThread
    site: Site
    weight: float


def rate_threads(threads: Sequence[SurveyedThread]) -> Iterator[RatedSite]:
    """Yield the sites that conflict with another thread of the same host."""
    users: dict[tuple[str, str], int] = {}
    changers: dict[tuple[str, str], int] = {}
    for thread in threads:
        for counts, names in ((users, thread.used), (changers, thread.changed)):
            for name in names:
                counts[thread.host, name] = counts.get((thread.host, name), 0) + 1
    for thread in threads:
        used = frozenset(name for name in thread.used if users[thread.host, name] > 1)
        changed = frozenset(name for name in used if changers.get((thread.host, name), 0) > int(name in thread.changed))
        yield from _rate_against(thread, used, changed)


def _rate_against(thread: SurveyedThread, used: frozenset[str], changed: frozenset[str]) -> list[RatedSite]:
    shared = (thread.used & changed) | (thread.changed & used)
    return [RatedSite(thread, site, rate_site(site, shared)) for site in thread.sites if find_conflicts(site, used, changed)]


def draw_visit(site: Site, random: Random) -> int:
    """Draw one visit of a site.  The first and the last often differ from the others, so they are preferred."""
    which = random.random()
    if which < 0.4:
        return site.visits[0]
    if which < 0.55:
        return site.visits[-1]
    return random.choice(site.visits)


def plan_reversed_start(threads: Sequence[SurveyedThread]) -> Plan:
    """Return a plan that lets the main thread go first, and then the other threads in the reverse order of their start."""
    others = sorted((thread for thread in threads if thread.number != 1), key=lambda thread: -thread.number)
    return tuple(_preempt(thread, thread.start, 0, round(_TURN * rank, 6)) for rank, thread in enumerate(others, 1))


def plan_deadlocks(cycles: Sequence[Cycle], threads: Sequence[SurveyedThread]) -> list[Plan]:
    """Return distinct plans that stop each thread of a lock cycle as soon as it has its first lock.  The likeliest come first."""
    reversed_start = plan_reversed_start(threads)
    by_cycle = []
    for cycle in sorted(cycles, key=_count_repeated_threads)[:_MOST_CYCLES]:
        plans = [_stop_everyone(cycle[0].host, [taken.place for taken in cycle]), _stop_cycle(cycle, by_thread=False)]
        if not _count_repeated_threads(cycle):
            exact = _stop_cycle(cycle, by_thread=True)
            plans = [exact, (*reversed_start, *exact), *plans]
        by_cycle.append(plans)
    ranked = (plan for plans in zip_longest(*by_cycle) for plan in plans if plan)
    return list({frozenset(plan): plan for plan in ranked}.values())


def _count_repeated_threads(cycle: Cycle) -> int:
    return len(cycle) - len({taken.thread for taken in cycle})


def _stop_cycle(cycle: Cycle, *, by_thread: bool) -> Plan:
    """Return preemptions that last until the last thread has its lock.  Without `by_thread`, they fit any worker that gets the job."""
    latest = max(taken.time for taken in cycle)
    plan = []
    for taken in cycle:
        thread, visit = (taken.thread, taken.visit) if by_thread else (0, taken.host_visit)
        seconds = min(latest - taken.time + 2 * _MARGIN, _LONGEST_PLAN)
        file, line, call, _ = taken.place
        plan.append(PreemptNoise(taken.host, 0, 0.0, file, line, visit, round(seconds, 6), thread, call))
    return tuple(dict.fromkeys(plan))


def _stop_everyone(host: str, places: Sequence[Place]) -> Plan:
    """Return a plan in which all threads wait for a turn at these places."""
    return tuple(
        PreemptNoise(host, 0, 0.0, file, line, visit, 0.0, 0, call, store)
        for file, line, call, store in dict.fromkeys(places)
        for visit in range(_MOST_STOPS)
    )


class _Switch(NamedTuple):
    thread: SurveyedThread
    site: Site
    visit: int
    seconds: float = 0.0

    def to_override(self) -> PreemptNoise:
        free_threaded = self.site.place.is_in_package and not self.site.with_gil
        return _preempt(self.thread, self.site.place, self.visit, round(self.seconds, 6), free_threaded=free_threaded)


def _preempt(thread: SurveyedThread, place: Place, visit: int, seconds: float, *, free_threaded: bool = False) -> PreemptNoise:
    file, line, call, store = place
    return PreemptNoise(thread.host, 0, 0.0, file, line, visit, seconds, thread.number, call, store, free_threaded)


class Planner:
    """The source of plans for the threads of one host, which ran for `seconds` of virtual time."""

    def __init__(self, threads: Sequence[SurveyedThread], seconds: float) -> None:
        self._sleeps = seconds > _MARGIN
        self._threads = [thread for thread in threads if thread.sites]
        self._all_threads = threads
        self._rated = list(rate_threads(threads))
        self._cumulative = list(accumulate(rated.weight for rated in self._rated))
        self._pairs: dict[tuple[int, int], list[RatedSite]] = {}

    def list_singles(self) -> list[Plan]:
        """Return a plan with one switch for each place, in its first passes and its last.  Packages have only their conflicts.

        The best places come first.  The weight of a place falls with each plan that it has had, also in another thread.
        """
        conflicting = {rated.site for rated in self._rated}
        places = [RatedSite(thread, site, _NO_CONFLICT) for thread in self._all_threads for site in (*thread.sites, *thread.others)]
        places = [each for each in places if each.site not in conflicting and not each.site.place.is_in_package]
        visits = [
            (number, rated, visit)
            for rated in (*self._rated, *places)
            for number, visit in enumerate(dict.fromkeys([*rated.site.visits[:PASSES], rated.site.visits[-1]]))
        ]
        used: Counter[Place] = Counter()
        weighed = []
        for _, (thread, site, weight), visit in sorted(visits, key=lambda each: (each[0], -each[1].weight, each[1].site.position)):
            used[site.place] += 1
            switches = [_Switch(thread, site, visit)]
            if site in conflicting:
                switches = self._align(switches, self._list_rivals(thread, site)[-1])
            weighed.append((weight / used[site.place] ** 2, _to_plan(switches)))
        return list(dict.fromkeys(plan for _, plan in sorted(weighed, key=lambda pair: -pair[0])))

    def draw_plans(self, random: Random, known: Sequence[tuple[Override, ...]]) -> Iterator[Plan]:
        """Yield distinct plans of several switches that are not `known`, until new ones become rare."""
        seen = {frozenset(plan) for plan in known}
        repeats = 0
        while self._threads and repeats < _ATTEMPTS:
            plan = self._draw_plan(random)
            if plan and frozenset(plan) not in seen:
                seen.add(frozenset(plan))
                repeats = 0
                yield plan
            else:
                repeats += 1

    def _draw_plan(self, random: Random) -> Plan:
        if sum(thread.number != 1 for thread in self._threads) > 2 and random.random() < _CROWD_SHARE:
            thread = random.choice(self._threads)  # a ring of the program's own locks has no cycle in the lock orders
            return _stop_everyone(thread.host, [random.choice(thread.sites).place])
        is_blind = not self._rated or random.random() < _BLIND_SHARE
        depth = random.choices(_DEPTHS, _DEPTH_WEIGHTS)[0]
        switches = self._draw_blindly(random, depth) if is_blind else self._draw_conflict(random, depth)
        if self._sleeps and random.random() < _TIMED_SHARE:
            switches = [switch._replace(seconds=random.uniform(0.0, _LONGEST_PLAN / len(switches))) for switch in switches]
        return _to_plan(switches)

    def _draw_blindly(self, random: Random, depth: int) -> list[_Switch]:
        switches = []
        for _ in range(depth):
            thread = random.choice(self._threads)
            site = random.choice(thread.sites)
            switches.append(_Switch(thread, site, draw_visit(site, random)))
        return switches

    def _draw_conflict(self, random: Random, depth: int) -> list[_Switch]:
        """Draw switches that alternate between a thread and a rival.  Return none if the draw amounts to a shorter plan."""
        thread, site, _ = random.choices(self._rated, cum_weights=self._cumulative)[0]
        rivals = self._list_rivals(thread, site)
        other = random.choice(rivals)
        # The weights describe a single window.  The places of several switches are harder to predict.
        switches = self._draw_inside(random, thread, other, (depth + 1) // 2) + self._draw_inside(random, other, thread, depth // 2)
        if len({(id(switch.site), switch.visit) for switch in switches}) < depth:
            return []
        switches = self._align(switches, other)
        if len(rivals) > 1 and random.random() < _THIRD_THREAD_SHARE:
            third = random.choice([rival for rival in rivals if rival is not other])
            switches += self._draw_inside(random, third, thread, 1)
        return switches

    def _draw_inside(self, random: Random, thread: SurveyedThread, other: SurveyedThread, count: int) -> list[_Switch]:
        """Draw up to `count` switches of a thread that come after its first conflict with the other thread."""
        rated = self._rate_pair(thread, other)
        if rated and len(rated[0].site.visits) == 1:
            rated = rated[1:]
        if not rated:
            return []
        drawn = random.choices(rated, [each.weight**0.3 for each in rated], k=count)
        return [_Switch(thread, each.site, draw_visit(each.site, random)) for each in drawn]

    def _align(self, switches: list[_Switch], other: SurveyedThread) -> list[_Switch]:
        """Return the switches with delays that bring the other thread to its first conflict during the first switch."""
        first = switches[0]
        rated = self._rate_pair(other, first.thread)
        if not rated:
            return switches
        site = rated[0].site
        hold = _Switch(other, site, site.visits[0])
        lag = site.time - first.site.time
        if not _MARGIN < abs(lag) < _LONGEST_PLAN - 10 * _MARGIN:
            return switches if site.position > first.site.position else [*switches, hold]
        timed = [switch._replace(seconds=2 * _MARGIN) for switch in switches]
        if lag > 0:
            return [first._replace(seconds=lag + _MARGIN), *timed[1:]]
        return [*timed, hold._replace(seconds=_MARGIN - lag)]

    def _list_rivals(self, thread: SurveyedThread, site: Site) -> list[SurveyedThread]:
        return [other for other in self._all_threads if other is not thread and find_conflicts(site, other.used, other.changed)]

    def _rate_pair(self, thread: SurveyedThread, other: SurveyedThread) -> list[RatedSite]:
        key = thread.number, other.number
        if key not in self._pairs:
            self._pairs[key] = _rate_against(thread, other.used, other.changed)
        return self._pairs[key]


def _to_plan(switches: list[_Switch]) -> Plan:
    overrides = (switch.to_override() for switch in switches)
    return tuple({override.key: override for override in overrides}.values())
