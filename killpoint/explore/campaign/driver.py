"""Run the tasks of a search in order, here or in workers, until one fails or a limit is reached.

`explore`, `--results`, machines and marked tests differ only in their `Source`.

A worker only spares the search a task that passes.  The search repeats a worker's failure in its own process, so the first failure, its
record and its exceptions are the same with any number of jobs.

A schedule that spends its allowance (`sim/recovery/allowance.py`) is **deferred**: it is not counted, and the search continues, so that a
costly schedule cannot hide a cheap failure.  If the search ends without a failure, the deferred schedules get a second period of the same
length, and no limit on work.  Each period does only a part of the work of a search that defers nothing, so the two together reach every
schedule that such a search would reach.  A search with a count defers only suspects (`suspicions.py`), and later runs all of them.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from itertools import chain
from math import inf
from typing import Any

from ...sim.processes import PROCESS_YIELDS
from ...sim.record import Record
from ..storage.unfinished_runs import UnfinishedRun
from ..support.limits import Length, Limits, Reason, is_interrupted
from .loop import freeze_objects
from .runner import Runner
from .search_state import SearchState
from .tasks import Declined, Deferred, Finished, Outcome, Stopped, Task, attempt

__all__ = ["Search", "Source"]

__tracebackhide__ = True  # pytest shows the user's frames only

_FUTILE_RUNS = 5
"""A timed search ends after this many runs if a process host could be simulated in none of them.

A program that never yields to the simulator makes every run `unknown`, and the rest of the time would only repeat that.  One such run
is not enough to stop, because its faults may have been the cause.
"""


class Source(ABC):
    """The tasks of one kind of search, and its reactions to their outcomes."""

    def plan(self, number: int) -> Task | None:
        """Return the task of a number, or None while that needs the outcome of an earlier one.  It is the same in each call."""
        return Task(number)

    @abstractmethod
    def run(self, task: Task) -> Finished:
        """Run a task, and count nothing.  A forked worker calls this too."""

    def count(self, task: Task, finished: Finished) -> None:  # noqa: B027
        """Take a decided task, after the search has merged its tally."""

    def defer(self, task: Task) -> None:  # noqa: B027
        """Take a task whose first turn was not enough."""

    def open_runner(self, limits: Limits) -> Runner[Any] | Declined | None:  # noqa: ARG002
        """Return workers for the further tasks, or None to run the next one here.  After `Declined`, the search does not ask again."""
        return None

    def decline(self, reason: str) -> None:  # noqa: B027
        """Take the reason why the search uses no more workers."""

    def wait(self, runner: Runner[Any]) -> None:  # noqa: B027
        """Show progress.  The search calls this several times a second while it waits for workers."""

    def prolong(self) -> None:  # noqa: B027
        """Make room for work beyond the search's time limit."""


class Search:
    """One search.

    Args:
        source: Plans and runs the tasks.
        state: Gets the counts.  The caller closes it.
        limits: End the search, and keep the reason.
        keeps_going: Whether to count a worker's failure and continue.  No task then runs in this process.

    Attributes:
        next: The number after the last task of the first period.  If all before it are decided, a search can resume there.
        current: The number of the latest task that has begun in this process.
        unfinished: The first schedule that an interrupt has cut off in a worker.
    """

    def __init__(self, source: Source, state: SearchState, limits: Limits, *, first: int = 0, keeps_going: bool = False) -> None:
        self._source = source
        self._state = state
        self._suspicions = state.suspicions
        self._suspicions.on_extension = source.prolong
        self._keeps_going = keeps_going
        self._limits = limits
        """Those of the current period."""
        self._numbers: Iterator[int] = iter(())
        self._upcoming: int | None = None
        self._is_second_period = False
        self._runner: Runner[Any] | None = None
        self._may_use_workers = True
        self._failing: Record | None = None
        self.next = self.current = first
        self.unfinished: UnfinishedRun | None = None

    def run(self, numbers: Iterable[int] | None = None) -> Record | None:
        """Run these numbers, or else all from the first on, and then the deferred ones.  Return the first failing run, or None."""
        limits = self._limits
        with freeze_objects():
            self._run_period(range(self.next, self.next + limits.length.most) if numbers is None else numbers)
            if limits.reason in (Reason.OUT_OF_TIME, Reason.USUAL_TIME):
                self._state.tally.cap_note = limits.time.describe_cap()
            if limits.reason not in (Reason.FAILED, Reason.NOT_REPEATED, Reason.INTERRUPTED):
                self._give_last_turns()
            if self._limits.reason in (Reason.FAILED, Reason.NOT_REPEATED, Reason.INTERRUPTED):
                limits.reason = self._limits.reason
        return self._failing

    def _give_last_turns(self) -> None:
        numbers = self._suspicions.sort_last_turns(self._state.deferred)
        if not numbers:
            return
        self._source.prolong()
        shortener = self._suspicions.shortener
        shortener.limit = self._limits.time.start_another(self._limits.length.limit)
        self._limits = Limits(Length(len(numbers), len(numbers), limit=shortener.limit.seconds), shortener.limit)
        self._is_second_period = True
        self._run_period(numbers)

    def _run_period(self, numbers: Iterable[int]) -> None:
        self._start_at(numbers)
        with self._limits as limits:
            try:
                while limits.reason in (None, Reason.FUTILE) and not is_interrupted() and self._advance():
                    pass
            except Exception:
                self._close_runner()
                raise
            finally:  # Ctrl-C and pytest-timeout raise too
                self._abandon_workers()
            limits.reason = limits.find_reason() or Reason.COMPLETE

    def _start_at(self, numbers: Iterable[int]) -> None:
        self._numbers = iter(numbers)
        self._upcoming = next(self._numbers, None)

    def _advance(self) -> bool:
        """Decide a task, or wait briefly for one.  Return False if the period is over."""
        if self._runner is None:
            if self._upcoming is None or self._limits.find_reason():
                return False
            self._open_runner()
        runner = self._runner
        if runner is None:
            task = self._plan_next()
            if task is not None:
                self._run_here(task)
            return task is not None
        runner.fill(self._plan_next)
        if (taken := runner.take()) is not None:
            self._accept(*taken)
            return True
        if not runner.begun or self._is_overdue(runner):
            return False
        runner.receive()
        self._source.wait(runner)
        return True

    def _plan_next(self) -> Task | None:
        number = self._upcoming
        if number is None or self._limits.find_reason(0 if self._runner is None else len(self._runner.begun)):
            return None
        if self._is_second_period:
            task = self._state.deferred[number]._replace(is_last=True, stops=self._suspicions.shortener.stops.get(number, ()))
        elif (planned := self._source.plan(number)) is not None:
            task = planned
        else:
            return None
        self._upcoming = next(self._numbers, None)
        return task

    # -- in this process --------------------------------------------------------------------------

    def _run_here(self, task: Task) -> None:
        self.current = task.number
        if task.number in self._suspicions.failed:
            self._repeat_failure(task)
            return
        self._limits.has_cut_check = False
        outcome = attempt(self._state, self._source.run, task, may_extend=True)
        if self._suspicions.extended == task.number and not task.is_last:
            self._source.defer(task)  # as a worker would have, so that later plans do not depend on the number of jobs
        self._settle(task, outcome)

    def _repeat_failure(self, task: Task) -> None:
        """Run a task that has failed in a worker, even if the time is up."""
        suspect = self._suspicions.open[task.number]
        with Limits():
            outcome = attempt(self._state, self._source.run, task)
        if isinstance(outcome, Finished) and outcome.failing is not None:
            self._settle(task, outcome)
            return
        self._suspicions.adopt([suspect._replace(is_unrepeated=not is_interrupted())])
        self._limits.reason = Reason.NOT_REPEATED

    def _settle(self, task: Task, outcome: Finished | Deferred) -> None:
        state, limits = self._state, self._limits
        if isinstance(outcome, Deferred):
            state.deferred[task.number] = task
            self._pass(task)
            self._source.defer(task)
            return
        # An undecided check would make the whole search `unknown`.  Leave its run to a resumed search, unless it is the only one.
        if outcome.is_cut and (state.tally.schedules or self._keeps_going):
            state.unfinished.add(task.number)
            return
        state.merge(outcome.tally)
        if not outcome.is_cut:
            state.settle(task.number)
            self._pass(task)
        self._source.count(task, outcome)
        undecided = state.tally.properties.get(PROCESS_YIELDS, {}).get("unknown", 0)
        if outcome.failing is not None:
            self._failing, limits.reason = outcome.failing, Reason.FAILED
        elif limits.length.limit < inf and undecided >= max(state.tally.schedules, _FUTILE_RUNS):
            limits.reason = Reason.FUTILE

    def _pass(self, task: Task) -> None:
        self._limits.done += 1
        if not task.is_last:
            self.next = task.number + 1

    # -- in workers -------------------------------------------------------------------------------

    def _open_runner(self) -> None:
        if not self._may_use_workers or self._upcoming in self._suspicions.failed:
            return
        if self._is_second_period and self._limits.length.most == 1 and not self._keeps_going:  # a worker would only add its start
            return
        runner = self._source.open_runner(self._limits)
        if isinstance(runner, Declined):
            self._decline(runner.reason)
        else:
            self._runner = runner

    def _decline(self, reason: str) -> None:
        self._may_use_workers = False
        self._source.decline(reason)

    def _accept(self, task: Task, outcome: Outcome) -> None:
        """Take a worker's outcome at its turn."""
        if isinstance(outcome, Exception):
            raise outcome
        if isinstance(outcome, Stopped):
            self._note_stop(task, outcome)
        elif isinstance(outcome, Declined):
            self._take_over(task, outcome.reason)
        elif self._keeps_going:
            self._settle(task, outcome)
        elif isinstance(outcome, Finished) and outcome.failure is not None:
            self._close_runner()
            self._run_here(task)
        elif isinstance(outcome, Deferred) and not task.is_last and self._suspicions.may_extend(task.number):
            self._run_here(task)
        else:
            self._settle(task, outcome)

    def _take_over(self, task: Task, reason: str) -> None:
        """Run a declined task here.  The later ones have run without its effects, so they are planned again."""
        assert self._runner is not None
        later = list(self._runner.begun)
        self._close_runner()
        if not task.is_last and not self._keeps_going:
            for number in later:
                self._suspicions.clear(number)
        self._start_at(chain(later, () if self._upcoming is None else [self._upcoming], self._numbers))
        if not self._keeps_going:
            self._run_here(task)  # first, because its own exception says more than the reason
        if reason:
            self._decline(reason)

    def _is_overdue(self, runner: Runner[Any]) -> bool:
        """Return True if the search should wait no longer.  A failure and the first last turn are always worth the wait."""
        if runner.holds_failure or (self._is_second_period and not self._limits.done):
            return False
        return self._limits.time.left <= -runner.patience

    def _abandon_workers(self) -> None:
        """Keep what the workers have decided in order, and defer their suspects."""
        runner = self._runner
        try:
            if runner is not None and runner.begun and self._failing is None:
                runner.abandon()
                self._collect(runner)
        finally:  # even after a second Ctrl-C
            self._close_runner()
            self._suspicions.adopt_files()
        for number in self._suspicions.open.keys() - self._state.deferred.keys():
            self._state.deferred[number] = self._source.plan(number) or Task(number)

    def _collect(self, runner: Runner[Any]) -> None:
        has_gap = bool(self._state.unfinished)
        while (taken := runner.take()) is not None:
            task, outcome = taken
            if isinstance(outcome, Finished | Deferred) and (self._keeps_going or not (has_gap or task.number in self._suspicions.failed)):
                self._settle(task, outcome)
                has_gap |= task.number in self._state.unfinished
                continue
            if not has_gap or isinstance(outcome, Stopped):
                self._note_stop(task, outcome)
            has_gap = True  # a resumed search must not skip this task

    def _note_stop(self, task: Task, outcome: Outcome) -> None:
        self._state.unfinished.add(task.number)
        if isinstance(outcome, Stopped):
            self.unfinished = self.unfinished or outcome.unfinished

    def _close_runner(self) -> None:
        runner, self._runner = self._runner, None
        if runner is not None:
            runner.close()
