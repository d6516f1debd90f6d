"""Shrink a failing schedule to the few actions that matter.

Hypothesis shrinks a stream of choices and cannot see the structure of a schedule, so this shrinker edits schedules directly.  A candidate
is accepted if it is smaller (`ordering.py`) and violates the same property with the same kind of evidence.  Two facts make this work.
Every subset of a schedule's actions is a valid schedule, and deleting an action does not reshuffle the noise of the others.

A round is a list of groups of passes (`passes/table.py`).  A new round starts when a group reduces the number of actions or the noise, or
simplifies a schedule that is already readable.  Shrinking ends when a whole round makes no progress, so shrinking the result again changes
nothing.  If a limit ends it earlier, it can resume at the next group.
"""

from collections.abc import Callable
from contextlib import suppress

import msgspec

from ...properties._support.gc_control import gc_frozen
from ...sim.record import Record, is_stall
from ...sim.scenario import Scenario
from ...sim.schedule import Inject, Schedule, drop_needless_keys
from ..campaign.abandon import RunAbandoned, spare_runs
from .ordering import load
from .passes.deletion import delete_after_failure, delete_idle, delete_large_chunks
from .passes.long_runs import is_long_run
from .passes.stalls import delete_after_last_success, keep_crashes_of_one_host
from .passes.steps import delete_steps, simplify_values, space_steps
from .passes.strategies import shrink_drawn_arguments
from .passes.table import (
    LONG_OPENING,
    ONE_FAULT_ROUND,
    ROUND,
    SHORT_ROUND,
    PassGroup,
    Shape,
    add_long_groups,
    choose_round,
    has_one_fault,
    list_large_cuts,
    shape_of,
)
from .runner import ActionsChanged, BudgetSpent, CandidateRunner, Pass

__all__ = ["BUDGET", "Shrinker", "Shrunk", "shrink"]

BUDGET = 10_000
"""The default limit on the runs for shrinking one failure.  The commands and the pytest plugin also have a time limit."""

_ARGUMENT_RUNS, _COSTLY_ARGUMENT_RUNS = 500, 20
"""The most runs for the arguments from strategies, in a cheap scenario and in an expensive one."""

_MANY_EVENTS = 10_000
"""The events above which a run is costly even without an app.  They take up to a second or two."""


class Shrunk(msgspec.Struct, frozen=True):
    """The result of shrinking.

    Attributes:
        record: The run of the smallest failing schedule.
        runs: The number of runs that shrinking took.
        before: The original number of actions.
        cut_short: Shrinking ended early because its runs hang or flood the network.
        spent: Shrinking reached its run limit or its time limit.
        stopped: Shrinking was interrupted.
        late: The limit that was reached is the time limit.
        next: The group of passes at which to resume.
        decisions: The original number of individual noise decisions.
        deleted_to: The fewest actions that were reached by deleting actions, without changing any.
    """

    record: Record
    runs: int
    before: int
    cut_short: bool = False
    spent: bool = False
    stopped: bool = False
    late: bool = False
    next: int = 0
    decisions: int = 0
    deleted_to: int = 0

    @property
    def schedule(self) -> Schedule:
        """The shrunk schedule."""
        return self.record.schedule

    @property
    def actions(self) -> int:
        """The number of actions in the shrunk schedule."""
        return len(self.schedule.actions)


class Shrinker(CandidateRunner):
    """The shrinker for one failing run.

    To add a time limit, set the attribute `late` to a function that returns True when the time is up.  Without one, the result does not
    depend on the speed of the machine.

    Args:
        scenario: The scenario class, without the mutant applied.
        record: The failing run.
        budget: The maximum number of runs, by default `BUDGET`.
        each: Called after every run.
        stop: Called before every run.  Shrinking ends if it returns True.
        first: The group of passes to start with, when resuming.  The earlier groups are tried last.
    """

    def __init__(
        self,
        scenario: type[Scenario],
        record: Record,
        *,
        budget: int | None = None,
        each: Callable[[], None] = lambda: None,
        stop: Callable[[], bool] = lambda: False,
        first: int = 0,
    ) -> None:
        super().__init__(scenario, record, budget=BUDGET if budget is None else budget, each=each, stop=lambda: stop() or self.late())
        self.interrupted = stop
        self.late: Callable[[], bool] = lambda: False
        self._deleted_to = len(record.schedule.actions)
        self._round = choose_round(scenario)
        self._first = first
        self._position = first
        self._load_before_group = load(record.schedule)

    def shrink(self) -> Shrunk:
        """Run all passes until none of them makes progress, or until the budget is spent."""
        with gc_frozen():
            try:
                self._pin_triggers()
                self._cut_roughly()
                self._run_rounds()
                if not self._confirm():
                    self._position = 0
                    self._run_rounds()
                self._shrink_arguments()
                self._drop_choice_keys()
            except BudgetSpent, RunAbandoned:
                with suppress(RunAbandoned), spare_runs():
                    self._confirm()
                return self._result(finished=False)
            return self._result(finished=True)

    def keep(self, record: Record) -> None:
        """Continue from this failing run, and note whether it has only actions of the original."""
        actions = record.schedule.actions
        if len(actions) < self._deleted_to and all(action in self._original.actions for action in actions):
            self._deleted_to = len(actions)
        super().keep(record)

    def run_pass(self, function: Pass) -> None:
        """Run one pass of the table.  `benchmarks/search/shrinker.py` overrides this method to measure a pass or to switch it off."""
        with suppress(ActionsChanged):
            function(self)

    def _list_groups(self) -> list[PassGroup]:
        """Return the groups of one round for the current schedule."""
        shape = shape_of(self.schedule)
        groups = self._round
        if groups is not ROUND and has_one_fault(self.schedule):
            groups = ONE_FAULT_ROUND
        if is_long_run(self.schedule):
            groups = add_long_groups(groups, self.schedule)
        if self.schedule.steps:
            # A random search cannot move the steps, so it seldom gains anything among rules.
            others = SHORT_ROUND if any(step.rule for step in self.schedule.steps) else groups
            groups = (PassGroup(Shape.ANY, delete_steps, space_steps), *others, PassGroup(Shape.ANY, simplify_values))
        return [group for group in groups if shape in group.shapes]

    def _cut_roughly(self) -> None:
        """Delete the actions after the failure.  Try the large cuts if runs are costly, and large chunks if many are affordable."""
        if is_stall(self.record):
            self._begin_glancing()
            self.run_pass(keep_crashes_of_one_host)
            self.run_pass(delete_after_last_success)
            self.run_pass(delete_steps)  # each run repeats the actions of all steps, whatever another pass deletes
        elif self.schedule.catch_up and not self._skips_recovery():
            self._begin_glancing()
        if self._first == 0 and self._needs_large_cuts():
            for function in (delete_after_failure, *list_large_cuts(self.schedule)):
                self.run_pass(function)
        if self._first == 0 and is_long_run(self.schedule):
            for function in (delete_after_failure, *LONG_OPENING):
                self.run_pass(function)
        if self._round is not ROUND:
            self.run_pass(delete_after_failure)
            return
        self.run_pass(delete_idle)
        self.run_pass(delete_after_failure)
        if self._first == 0 and shape_of(self.schedule) is Shape.OVER_40:
            self.run_pass(delete_large_chunks)  # this may save most of the work

    def _needs_large_cuts(self) -> bool:
        """Return True if runs are costly.  With loads, `LONG_OPENING` has cheaper candidates."""
        if self.record.loads:
            return False
        return self._round is not ROUND or self.record.statistics.events > _MANY_EVENTS

    def _pin_triggers(self) -> None:
        """Continue with ordinary actions in place of triggered ones, which every deletion would move."""
        pinned = self.record.pinned
        record = None if pinned is None else self.reproduce(pinned)
        if record is not None:
            self._original = record.schedule
            self.keep(record)

    def _shrink_arguments(self) -> None:
        """Shrink the drawn arguments of the final schedule.  Only Hypothesis can order values, so this is not part of the rounds."""
        runs = _ARGUMENT_RUNS if self._round is ROUND else _COSTLY_ARGUMENT_RUNS
        self.run_limited(shrink_drawn_arguments, runs)
        self._confirm()

    def _drop_choice_keys(self) -> None:
        """Continue without the keys of the faults if the run is the same, as it is when a user's fault chooses nothing."""
        actions = self.schedule.actions
        plain = tuple(msgspec.structs.replace(each, choice_key=None) if isinstance(each, Inject) else each for each in actions)
        if plain == drop_needless_keys(actions):
            return
        schedule = self.schedule.replace(actions=plain)
        self._confirmed = None  # a glance can have another digest
        observed = self.observe(schedule)
        if (observed.digest, observed.strikes) == (self.record.digest, self.record.strikes):
            self.record = msgspec.structs.replace(self.record, schedule=schedule)

    def _run_rounds(self) -> None:
        groups = self._list_groups()
        stalled = 0
        while stalled < len(groups):
            before = self.record
            self._load_before_group = load(before.schedule)
            for function in groups[self._position % len(groups)].passes:
                self.run_pass(function)
            if self._needs_early_proof():
                self._confirm()
            self._position += 1
            stalled += 1
            if self.record is before:
                continue
            groups = self._list_groups()
            stalled = 0
            # Until the schedule is readable, simpler details do not start a new round, whose searches would delay the later groups.
            if load(self.schedule) < self._load_before_group or shape_of(self.schedule) in Shape.READABLE:
                self._position = 0

    def _needs_early_proof(self) -> bool:
        """Return True if a misleading glance would now lose much work.  The proof of a stall is too costly to repeat."""
        return not is_stall(self.record) and 2 * load(self.schedule) <= load(self.best.schedule)

    def _result(self, *, finished: bool) -> Shrunk:
        actions, decisions = len(self._original.actions), len(self._original.overrides)
        record = self.record
        if (plain := drop_needless_keys(self.schedule.actions)) != self.schedule.actions:
            record = msgspec.structs.replace(record, schedule=self.schedule.replace(actions=plain))
        result = Shrunk(record, self.runs, actions, cut_short=self._slow_left <= 0, decisions=decisions, deleted_to=self._deleted_to)
        if finished:
            return result
        result = msgspec.structs.replace(result, next=self._find_next_group())
        if result.cut_short:
            return result
        late = self.late()
        spent = late or self.runs >= self._budget
        return msgspec.structs.replace(result, spent=spent, late=late, stopped=not spent)

    def _find_next_group(self) -> int:
        """Return the group at which to resume after a limit has ended the current group."""
        if load(self.schedule) < self._load_before_group:
            return 0
        position = self._position
        if position == self._first and self.runs:
            position += 1  # a group that exceeds the limit must not block the others on every resume
        return position % len(self._list_groups())


def shrink(scenario: type[Scenario], record: Record, *, budget: int | None = None) -> Shrunk:
    """Shrink a failing run in at most `budget` runs (default: `BUDGET`), and return the result."""
    return Shrinker(scenario, record, budget=budget).shrink()
