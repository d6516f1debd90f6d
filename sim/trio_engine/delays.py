"""Stall a trio loop before its ticks, and let the calls in its worker threads take time.  `engines/delays.py` makes the decisions."""

import sys
from collections.abc import Callable
from functools import partial
from itertools import islice
from math import inf
from typing import Any

import trio
from trio._core._run import GLOBAL_RUN_CONTEXT, Runner, Task

from ..engines.deadlines import MAX_PENDING, Deadline, Kind, describe_deadline, locate_caller
from ..engines.delays import DelaySource
from ..engines.host_threads import HostThread, current
from .batches import BY_AGE
from .timers import OrderedDeadlines, Timer
from .waiters import SleepTimer, TimeLimit

__all__ = ["DelayedDeadlines"]


class DelayedDeadlines(OrderedDeadlines):
    """The deadlines of a runner that has timing noise, with a description of each, and the state of its stall.

    Tasks that are woken during a stall stay in the run queue, so they run in one batch with those whose timers have expired.

    Attributes:
        idle: Whether the loop has waited since its last tick.
    """

    __slots__ = ("_delays", "_now", "_scopes", "_stall_end", "idle")

    def __init__(self, delays: DelaySource, now: Callable[[], float]) -> None:
        super().__init__()
        self._delays, self._now = delays, now
        self._scopes: dict[trio.CancelScope, Deadline] = {}
        self._stall_end: float | None = None
        self.idle = False

    def add(self, deadline: float, cancel_scope: trio.CancelScope) -> None:
        """Add the deadline of a cancel scope."""
        super().add(deadline, cancel_scope)
        self._scopes[cancel_scope] = self._describe("timeout", deadline)

    def remove(self, deadline: float, cancel_scope: trio.CancelScope) -> None:
        """Remove the deadline of a cancel scope."""
        super().remove(deadline, cancel_scope)
        self._scopes.pop(cancel_scope, None)

    def set(self, timer: Timer, deadline: float) -> None:
        """Set a timer's deadline, replacing its previous one."""
        super().set(timer, deadline)
        if isinstance(timer, TimeLimit):  # the limit of an operation is not the program's timer
            return
        timer.description = self._describe("sleep" if isinstance(timer, SleepTimer) else "timer", deadline)

    def _describe(self, kind: Kind, deadline: float) -> Deadline:
        runner: Runner = GLOBAL_RUN_CONTEXT.runner
        task = getattr(GLOBAL_RUN_CONTEXT, "task", None)
        if task is None or task.parent_nursery is runner.system_nursery:  # a system task waits on behalf of a thread
            kind = "timer"
        return describe_deadline(
            kind, self._now(), deadline, sys._getframe(2), in_main=task is runner.main_task, iteration=self._delays.iterations
        )

    def _description_of(self, what: Any) -> Deadline | None:
        if isinstance(what, Timer):
            return what.description if what.deadline < inf else None
        return self._scopes.get(what)

    def _list_pending(self) -> list[Deadline]:
        found = (self._description_of(what) for _, _, what in islice(self._heap, MAX_PENDING))
        return [deadline for deadline in found if deadline is not None]

    def begin_stall(self, runner: Runner) -> None:
        """Decide whether the loop stalls before its next tick, unless that is decided or the tick has nothing to do."""
        if self._stall_end is not None:
            return
        now, deadline = self._now(), self.next_deadline()
        if not runner.runq and deadline > now:
            return
        first = self._description_of(self._heap[0][2]) if deadline < inf else None
        self._stall_end = now + self._delays.choose_stall(now, self._list_pending, first, woken=self.idle)

    def stalled_until(self) -> float | None:
        """Return when the stall must be looked at again, or None if the loop may tick."""
        if self._stall_end is None:
            return None
        return self._delays.next_check(self._now(), self._stall_end)

    def end_stall(self, runner: Runner, time: float) -> None:
        """Note that the loop ticks.  `time` is the world's."""
        self._stall_end, self.idle = None, False
        is_due = self.next_deadline() <= self._now()
        if is_due:
            self._delays.note_expired(self._now(), self._list_pending)
        if self._delays.steps.is_counting:
            tasks: list[object] = [BY_AGE(task) for task in runner.runq if _is_program_task(task, runner)]
            self._delays.steps.begin(time, [*tasks, "a task whose timer is due"] if is_due else tasks)

    def end_tick(self, runner: Runner) -> bool:
        """Cancel a block or release a job, if the schedule says so.  Return True if the loop must tick again."""
        has_cancelled = bool(self._delays.blocks) and self._delays.cancel_block(runner)
        return self._delays.steps.release_jobs() or has_cancelled

    def slow_job(self, call: Callable[[], object]) -> Callable[[], object]:
        """Return a function that runs `call` with the delays of a job."""
        task = getattr(GLOBAL_RUN_CONTEXT, "task", None)
        return partial(self._run_job, call, locate_caller(sys._getframe(1)), task and BY_AGE(task))

    def _run_job(self, call: Callable[[], object], where: str, task: object) -> object:
        __tracebackhide__ = True
        thread = current()
        assert thread is not None
        self._take_time(thread, where, task, has_run=False)
        self._sleep(thread, self._delays.choose_overrun(self._now(), self._list_pending))
        try:
            return call()
        finally:
            if not thread.is_ending:
                self._take_time(thread, where, task, has_run=True)

    def _take_time(self, thread: HostThread, where: str, task: object, *, has_run: bool) -> None:
        seconds, steps = self._delays.choose_job_delay(where, task, has_run=has_run)
        if steps:
            thread.wait(partial(self._wait_for_steps, seconds, steps))
        else:
            self._sleep(thread, seconds)

    async def _wait_for_steps(self, seconds: float, steps: int) -> None:
        with trio.CancelScope() as scope, self._delays.steps.waking_after(steps, scope.cancel):
            await trio.sleep(seconds)

    def _sleep(self, thread: HostThread, seconds: float) -> None:
        end = self._now() + seconds
        while (until := self._delays.next_check(self._now(), end)) is not None:
            thread.wait(partial(trio.sleep_until, until))


def _is_program_task(task: Task, runner: Runner) -> bool:
    """Return True for the main task and its descendants."""
    while task is not runner.main_task and task.parent_nursery is not None:
        task = task.parent_nursery.parent_task
    return task is runner.main_task
