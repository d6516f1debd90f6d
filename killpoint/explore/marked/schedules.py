"""Number the schedules of a marked test.

| number | schedule |
| --- | --- |
| 0 | no noise |
| next | a stop of each thread of a lock cycle, if the run without noise has one |
| next | the first cancellations of `singles.py`, and the next two entries of its list |
| next | the threads start in reverse order |
| later | the rest of that list, alternating with drawn schedules |

The drawn schedules are plans of several switches, alternating with random noise.  A test without threads gets only noise.
With servers, three of four have random delays instead.

If the test leaves garbage with finalizers, every fourth schedule is a garbage collection, and the others move up.  With servers, that is
every sixteenth.

Cost: a warm-up and one observed run, and one to six more for the later schedules.
"""

from collections.abc import Iterator
from functools import cached_property
from itertools import chain, islice
from random import Random

from msgspec.structs import replace

from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.noise import keyed_integer
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import UPTIME, Noise, Schedule
from ...sim.session import run
from ..calibration import log_uniform
from ..nemeses.timing import add_process_delays, add_timing_noise
from ..switches.preemptions import add_preemptions
from ..switches.switch_plans import Plan, Planner, plan_deadlocks, plan_reversed_start
from ..switches.thread_survey import SurveyedThread
from .garbage_plans import CollectionPlanner, plan_collections
from .server_plans import draw_server_noise, plan_late_messages
from .singles import Disturbance, MarkedSurvey, interleave

__all__ = ["MarkedSchedules"]

_LIKELIEST, _FIRST_CANCELLATIONS = 2, 50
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
        self._survey: MarkedSurvey | None = None
        self._round = -1
        self._plans: list[Plan] = []
        self._source: Iterator[Plan] = iter(())

    @property
    def leaves_garbage(self) -> bool:
        """Whether the test leaves garbage whose collection it would notice."""
        return self._scenario.preemption and self._collections.has_garbage

    def repeat_quiet_run(self) -> Record:
        """Run schedule 0, which must have run in this process before.  The first repetition also serves as the survey."""
        if self._survey is not None:
            with ignoring_breakpoints():
                return run(self._create_quiet(0), self._scenario)
        survey = MarkedSurvey(lines=self._scenario.preemption)
        record = survey.observe(self._create_quiet(0), self._scenario, judge=True)
        self._survey, survey.sees_steps = survey, False
        return record

    def draw(self, number: int) -> Schedule:
        """Return a schedule.  The first call with a number above 0 may run the test."""
        quiet = self._create_quiet(0)
        if number == 0:
            return quiet
        schedule, random = self._create_quiet(number), Random(keyed_integer(self._seed, "marked", number))
        collections = self._count_collections(number)
        if collections > self._count_collections(number - 1):
            return self._add_collections(schedule, collections - 1, random)
        number -= collections
        if number <= len(self._opening):
            return quiet.replace(overrides=self._opening[number - 1])
        index, is_drawn = divmod(number - len(self._opening) - 1, 2)
        if not is_drawn and index < len(self._later_singles):
            return quiet.replace(overrides=self._later_singles[index])
        turn = number - len(self._opening) - min(index + 1, len(self._later_singles))
        return self._draw_at_random(schedule, turn, random)

    def count_singles(self, runs: int) -> tuple[int, int]:
        """Return how many single disturbances are among the first schedules, and how many the test has."""
        runs -= self._count_collections(runs - 1)
        later = min(max(runs - len(self._opening), 0) // 2, len(self._later_singles))
        early = sum(plan in self._first_singles for plan in self._opening[: runs - 1])
        return early + later, len(self._first_singles) + len(self._later_singles)

    def _count_collections(self, number: int) -> int:
        """Return how many of the schedules up to this one are garbage collections."""
        count = number // (_COLLECT_EVERY * (_SERVER_PERIOD if self._scenario.outsiders else 1))
        return count if count and self._scenario.preemption and self._collections else 0

    def _draw_at_random(self, schedule: Schedule, number: int, random: Random) -> Schedule:
        """Return a drawn schedule.  `number` counts only those, from 1."""
        if self._scenario.outsiders:
            if number % _SERVER_PERIOD:
                return add_process_delays(schedule.replace(noise=draw_server_noise(random)), self._scenario, random)
            number //= _SERVER_PERIOD
        if not self._scenario.preemption:
            return self._add_noise(schedule, random)
        if not self._take_survey():
            return self._add_noise(schedule, random)
        plan = self._find_plan(number)
        if not plan:
            return self._add_noise(schedule, random)
        schedule = schedule.replace(overrides=plan)
        if self._is_async and random.random() < 0.5:  # its threads run jobs, which overlap only if they take time
            return add_timing_noise(schedule.replace(noise=Noise(tasks=0.05)), random)
        return schedule

    def _create_quiet(self, number: int) -> Schedule:
        return Schedule(self._reference, seed=keyed_integer(self._seed, "noise", number) >> 1, uptime=UPTIME)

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

    def _take_survey(self) -> MarkedSurvey:
        if self._survey is None:
            with ignoring_breakpoints():
                run(self._create_quiet(0), self._scenario, judge=False)  # fills the caches
            self.repeat_quiet_run()
        assert self._survey is not None
        return self._survey

    def _list_singles(self, threads: list[SurveyedThread]) -> list[Disturbance]:
        """Return the single disturbances, apart from the first cancellations."""
        survey = self._take_survey()
        preemptions, cancellations = (
            Planner(threads, survey.seconds).list_singles(),
            self._steps.list_cancellations()[_FIRST_CANCELLATIONS:],
        )
        return interleave([preemptions, self._steps.list_late_jobs(), self._late_messages, cancellations])

    @cached_property
    def _steps(self) -> MarkedSurvey:
        return self._take_survey().survey_waiting_jobs(self._create_quiet(0), self._scenario)

    @cached_property
    def _late_messages(self) -> list[Disturbance]:
        if not self._scenario.outsiders:
            return []
        return plan_late_messages(self._create_quiet(0), self._scenario, Random(keyed_integer(self._seed, "late messages")))

    @cached_property
    def _quiet_threads(self) -> list[SurveyedThread]:
        return self._take_survey().list_threads(assume_gil=self._scenario.assume_gil)

    @cached_property
    def _first_singles(self) -> dict[Disturbance, None]:
        likeliest = self._list_singles(self._quiet_threads)[:_LIKELIEST]
        return dict.fromkeys([*self._steps.list_cancellations()[:_FIRST_CANCELLATIONS], *likeliest])

    @cached_property
    def _later_singles(self) -> list[Disturbance]:
        known = self._opening
        return [each for each in self._list_singles(self._all_threads if self._take_survey() else []) if each not in known]

    @cached_property
    def _opening(self) -> list[Disturbance]:
        """The first schedules, which need no further survey."""
        deadlocks = plan_deadlocks(self._take_survey().cycles, self._quiet_threads)[:1]
        return [plan for plan in [*deadlocks, *self._first_singles, plan_reversed_start(self._quiet_threads)] if plan]

    @cached_property
    def _all_threads(self) -> list[SurveyedThread]:
        """The threads for the later schedules.  Other orders show other branches, and the main thread while the others are alive."""
        survey, quiet = self._take_survey(), self._create_quiet(0)
        reversed_start = quiet.replace(overrides=plan_reversed_start(self._quiet_threads))
        for schedule in (reversed_start, quiet.replace(noise=Noise(threads=0.3))):
            survey.observe(schedule, self._scenario)
        return survey.list_threads(assume_gil=self._scenario.assume_gil)

    def _draw_plans(self, round_number: int) -> Iterator[Plan]:
        """Return the plans of a round.  Those for the cycles in the lock orders come first."""
        threads, survey = self._all_threads, self._take_survey()
        deadlocks = [plan for plan in plan_deadlocks(survey.cycles, threads) if plan not in self._opening]
        random = Random(keyed_integer(self._seed, "plans", round_number))
        return chain(deadlocks, Planner(threads, survey.seconds).draw_plans(random, [*self._opening, *self._later_singles, *deadlocks]))

    def _find_plan(self, number: int) -> Plan:
        """Return the plan of a drawn schedule, or no plan if the schedule is left to the noise."""
        period = 2 if self._is_async else 4
        round_number, turn = divmod(number - 1, _ROUND)
        if turn % period == 0:
            return ()
        if round_number != self._round:
            self._source = self._draw_plans(round_number)
            self._round, self._plans = round_number, []
        index = turn - turn // period - 1
        self._plans += islice(self._source, max(index + 1 - len(self._plans), 0))
        return self._plans[index] if index < len(self._plans) else ()
