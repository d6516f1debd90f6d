"""Number the schedules of a marked test.

| number | schedule |
| --- | --- |
| 0 | no noise |
| next | a stop of each thread of a lock cycle, if the run without noise has one |
| next two | one preemption at the best places of that run |
| next | the threads start in reverse order |
| later | planned switches, alternating with random noise |

If the test leaves garbage with finalizers, every fourth schedule is a garbage collection instead, and the others move up.
With servers, only every fourth schedule is one of these.  Of the other three, two delay one message each and one has random delays.

A test without threads gets only noise.  Cost: a warm-up and one observed run, and one to four more for the later schedules.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property
from itertools import chain, islice
from random import Random

from msgspec.structs import replace

from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.noise import keyed_integer
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import UPTIME, Noise, Override, Schedule
from ...sim.session import run
from ..calibration import log_uniform
from ..nemeses.timing import add_process_delays, add_timing_noise
from ..switches.preemptions import add_preemptions
from ..switches.switch_plans import Plan, Planner, plan_deadlocks, plan_reversed_start
from ..switches.thread_survey import Survey, SurveyedThread
from .garbage_plans import CollectionPlanner, plan_collections
from .server_plans import draw_server_noise, plan_late_messages

__all__ = ["MarkedSchedules"]

_LIKELIEST = 2
_COLLECT_EVERY = 4
_SERVER_PERIOD = 4
_MOCK_SHARE = 0.7
"""The share of noisy schedules in which mocks suspend."""
_ROUND = 1000
"""Plans are distinct within this many schedules.  It bounds the work of a process that starts at a high number."""


class MarkedSchedules:
    """The schedules of one test and seed.  Each depends only on its number and on the test's code."""

    def __init__(self, scenario: type[Scenario], reference: str, seed: int, *, is_async: bool) -> None:
        self._scenario, self._reference, self._seed, self._is_async = scenario, reference, seed, is_async
        self._survey: Survey | None = None
        self._round = -1
        self._plans: list[Plan] = []
        self._source: Iterator[Plan] = iter(())

    @property
    def leaves_garbage(self) -> bool:
        """Whether the test leaves garbage whose collection it would notice."""
        return self._scenario.preemption and self._collections.has_garbage

    def repeat_quiet_run(self) -> Record:
        """Run schedule 0, which must have run in this process before.  The first repetition also serves as the survey."""
        if self._survey is not None or not self._scenario.preemption:
            with ignoring_breakpoints():
                return run(self._create_quiet(0), self._scenario)
        survey = Survey()
        record = survey.observe(self._create_quiet(0), self._scenario, judge=True)
        self._survey = survey
        return record

    def draw(self, number: int) -> Schedule:
        """Return a schedule.  The first call with a number above 0 may run the test."""
        schedule = self._create_quiet(number)
        if number == 0:
            return schedule
        random = Random(keyed_integer(self._seed, "marked", number))
        if self._scenario.outsiders:
            if number % _SERVER_PERIOD:
                return self._disturb_servers(schedule, number, random)
            number //= _SERVER_PERIOD
        if not self._scenario.preemption:
            return self._add_noise(schedule, random)
        if number >= _COLLECT_EVERY and self._collections:
            collections, turn = divmod(number, _COLLECT_EVERY)
            if turn == 0:
                return self._add_collections(schedule, collections - 1, random)
            number -= collections
        if not self._take_survey():
            return self._add_noise(schedule, random)
        if number <= len(self._opening):
            return schedule.replace(overrides=self._opening[number - 1])
        plan = self._find_plan(number)
        if not plan:
            return self._add_noise(schedule, random)
        schedule = schedule.replace(overrides=plan)
        if self._is_async and random.random() < 0.5:  # its threads run jobs, which overlap only if they take time
            return add_timing_noise(schedule.replace(noise=Noise(tasks=0.05)), random)
        return schedule

    def _create_quiet(self, number: int) -> Schedule:
        return Schedule(self._reference, seed=keyed_integer(self._seed, "noise", number) >> 1, uptime=UPTIME)

    def _disturb_servers(self, schedule: Schedule, number: int, random: Random) -> Schedule:
        """Return the schedule with the next late message if its number is odd and one is left, and otherwise with random delays."""
        index, is_odd = divmod(number, 2)
        if is_odd and index < len(self._late_messages):
            return schedule.replace(overrides=(self._late_messages[index],))
        return add_process_delays(schedule.replace(noise=draw_server_noise(random)), self._scenario, random)

    @cached_property
    def _late_messages(self) -> list[Override]:
        self._take_survey()  # fills the caches
        return plan_late_messages(self._create_quiet(0), self._scenario, Random(keyed_integer(self._seed, "late messages")))

    def _add_noise(self, schedule: Schedule, random: Random) -> Schedule:
        schedule = schedule.replace(noise=Noise(tasks=round(log_uniform(random, 0.05, 0.6), 2)))
        schedule = add_timing_noise(add_preemptions(schedule, self._scenario, random), random)
        if random.random() >= _MOCK_SHARE:
            return schedule
        return schedule.replace(noise=replace(schedule.noise, mocks=round(random.uniform(0.2, 0.8), 2)))

    def _add_collections(self, schedule: Schedule, index: int, random: Random) -> Schedule:
        """Return the schedule with the collections of a plan.  A finalizer may also race with another thread, which needs noise."""
        if index % 2 and self._take_survey():
            schedule = self._add_noise(schedule, random)
        return schedule.replace(overrides=self._collections.draw(index, random))

    @cached_property
    def _collections(self) -> CollectionPlanner:
        self._take_survey()  # fills the caches
        return plan_collections(self._create_quiet(0), self._scenario)

    def _take_survey(self) -> Survey:
        if self._survey is None:
            with ignoring_breakpoints():
                run(self._create_quiet(0), self._scenario, judge=False)  # fills the caches
            self.repeat_quiet_run()
        assert self._survey is not None
        return self._survey

    @cached_property
    def _opening(self) -> list[Plan]:
        """The plans of the first schedules.  The last one reverses the start of the threads, unless only the main thread was seen."""
        survey = self._take_survey()
        threads = survey.list_threads(assume_gil=self._scenario.assume_gil)
        likeliest = Planner(threads, survey.seconds).list_likeliest(_LIKELIEST)
        plans = [*plan_deadlocks(survey.cycles, threads)[:1], *likeliest, plan_reversed_start(threads)]
        return [plan for plan in plans if plan]

    @cached_property
    def _all_threads(self) -> list[SurveyedThread]:
        """The threads for the later schedules.  Other orders show other branches, and the main thread while the others are alive."""
        survey, quiet = self._take_survey(), self._create_quiet(0)
        reversed_start = quiet.replace(overrides=self._opening[-1] if self._opening else ())
        for schedule in (reversed_start, quiet.replace(noise=Noise(threads=0.3))):
            survey.observe(schedule, self._scenario)
        return survey.list_threads(assume_gil=self._scenario.assume_gil)

    def _draw_plans(self, round_number: int) -> Iterator[Plan]:
        """Return the plans of a round.  Those for the cycles in the lock orders come first."""
        threads, survey = self._all_threads, self._take_survey()
        deadlocks = [plan for plan in plan_deadlocks(survey.cycles, threads) if plan not in self._opening]
        random = Random(keyed_integer(self._seed, "plans", round_number))
        return chain(deadlocks, Planner(threads, survey.seconds).draw_plans(random, [*self._opening, *deadlocks]))

    def _find_plan(self, number: int) -> Plan:
        """Return the plan of a later schedule, or no plan if the schedule is left to the noise."""
        period = 2 if self._is_async else 4
        round_number, turn = divmod(number - len(self._opening) - 1, _ROUND)
        if turn % period == 0:
            return ()
        if round_number != self._round:
            self._source = self._draw_plans(round_number)
            self._round, self._plans = round_number, []
        index = turn - turn // period - 1
        self._plans += islice(self._source, max(index + 1 - len(self._plans), 0))
        return self._plans[index] if index < len(self._plans) else ()
