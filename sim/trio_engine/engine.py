"""Drive one trio runner synchronously, in virtual time.

trio's event loop is a generator, `unrolled_run`, which yields how long it could sleep and receives I/O events.  A **slice** makes ticks of
one host's loop until nothing is runnable.  The engine makes ordinary ticks itself, because the generator spends most of a tick on features
that few programs use.

A killed host's generator is never resumed, so none of its cleanup code runs.  To stop a host during its own slice, the engine empties the
current batch of runnable tasks (see `batches.py`).  The running task cannot be stopped, and finishes its turn.
"""

from collections.abc import Callable, Coroutine, Generator, Mapping
from math import inf
from typing import Any

import outcome
import trio
from trio._core._entry_queue import EntryQueue
from trio._core._run import CONTEXT_RUN_TB_FRAMES, Task, unrolled_run
from trio._core._traps import CancelShieldedCheckpoint, PermanentlyDetachCoroutineObject, WaitTaskRescheduled
from trio.lowlevel import RunVar

from ..base.frames import innermost_location
from ..engines.engine import AppState, EngineHost, LivelockError
from ..engines.finalizers import abandon
from ..engines.host_errors import HostInterrupt
from ..engines.stacks import TaskStack
from ..engines.wait_cycles import report_cycle
from ..engines.waits import Wait
from .batches import BY_AGE, TaskTrap, draw_unused_order
from .clock import HostClock
from .deadlocks import find_task_cycle, list_task_waits
from .delays import DelayedDeadlines
from .handlers import HandlerWatch
from .runner import FewInstruments, HostGenerators, HostRunner, IdleTasks, NoIO, NoKI, ParkedWakeup, RunCall
from .signals import call_in_loop
from .stacks import list_task_stacks
from .teardown import close_abandoned_tasks, close_tasks
from .thread_cache import host_threads
from .timers import OrderedDeadlines
from .waiters import ResumeValue, TimeLimit, TrioWaiter

__all__ = ["TrioAppEngine", "TrioEngine"]

_NO_EVENTS: tuple[()] = ()
_RESUMED = ResumeValue(None)
_FOREIGN = (
    "trio.run received unrecognized yield message {!r}. Are you trying to use a library written for some other framework like asyncio? "
    "That won't work without some kind of compatibility shim."
)
_MAX_TICKS = 100_000
"""The limit for one slice.  A task that only yields lets no virtual time pass, so no timeout could end it."""
_BUSY = f"the host ran {_MAX_TICKS:,} event loop ticks without virtual time advancing: it must sleep or wait for a message"
_FAST_TURNS = range(100)
"""The most turns that a lone task takes on the fast path before the normal loop, which detects livelocks, takes over."""


class TrioEngine:
    """The `InProcessEngine` of a trio program: one trio runner.

    Args:
        machine: The host.
        call: The main task, and the options of its run.
        variables: The initial values of trio's run variables.
    """

    __slots__ = (
        *("_deadlines", "_delayed", "_generator", "_idle_at", "_is_abandoned", "_machine", "_runner", "_trap", "_unused"),
        *("_watching", "clock", "deadlocked", "finished", "halted", "hands_over", "poisoned", "started"),
    )

    def __init__(self, machine: EngineHost, call: RunCall, variables: Mapping[RunVar[Any], Any]) -> None:
        trap = machine.world.trap
        assert isinstance(trap, TaskTrap)  # the protocol of a world cannot name a class of this package
        self._machine, self._trap = machine, trap
        self._unused: list[TrioWaiter] = []
        self.hands_over = True
        clock = HostClock(machine.world, machine.clock)
        wakeup = ParkedWakeup()
        self._delayed = None if machine.delays is None else DelayedDeadlines(machine.delays, clock.current_time)
        self._deadlines = OrderedDeadlines() if self._delayed is None else self._delayed
        self._runner = wakeup.runner = HostRunner(
            clock=clock,
            instruments=FewInstruments(),  # type: ignore[arg-type]  # it has the methods of trio's
            io_manager=NoIO(machine),  # type: ignore[arg-type]  # the null object has what the loop uses
            system_context=call.context,
            ki_manager=NoKI(),
            strict_exception_groups=True,
            entry_queue=EntryQueue(wakeup=wakeup),  # type: ignore[arg-type]
            deadlines=self._deadlines,
            asyncgens=HostGenerators(),
            waiting_for_idle=IdleTasks(),
        )
        self._runner.postponed = draw_unused_order
        self._runner.enclosed = {}
        self._runner.run_call = call
        for instrument in call.instruments:
            self._runner.instruments.add_instrument(instrument)
        self._watching = self._is_abandoned = False
        self._runner._locals.update(variables)
        self.clock = clock
        self.finished = self.deadlocked = False
        self.poisoned = False
        self.halted = False
        self.started = False
        self._idle_at = inf
        generator: Generator[float, object] = unrolled_run(  # type: ignore[assignment]
            self._runner, call.main, call.args, host_uses_signal_set_wakeup_fd=True
        )
        self._generator = generator

    def slice(self) -> float | None:
        """Run the host until nothing is runnable."""
        runner = host_threads.context["runner"] = self._runner
        self.halted = False
        if (faults := self._machine.cancellations) is not None and not self._watching:
            self._watching = True
            runner.instruments.add_instrument(HandlerWatch(self._machine, faults, runner, self._deadlines))
        if self._delayed is not None:
            return self._tick_with_stalls(self._delayed)
        runnable = runner.runq
        if len(runnable) == 1 and not runner.instruments:
            # Fast path: in most slices a single task handles one message, which costs less than a tick of trio's loop.  The rest of a tick
            # has no effect while nothing else is runnable or due.
            clock, deadlines = self.clock, self._deadlines
            now = clock.world.now + clock.clock.ahead
            # Both are lower bounds.  Only the heap has the deadlines of a halted slice.  Saved runs depend on the tick that follows the
            # last slice's deadline, because it drops stale entries, and `choose_lead` reads the result.
            heap = deadlines._heap
            deadline = heap[0][0] if heap and heap[0][0] < clock.deadline else clock.deadline
            for _ in _FAST_TURNS:
                if deadline <= now or runner.waiting_for_idle:
                    break
                self._run_turn(runnable.popleft())
                if self.halted:
                    return self._end_early()
                now = clock.world.now + clock.clock.ahead  # a blocking call advances the clock
                heap = deadlines._heap
                deadline = heap[0][0] if heap else inf
                if deadline <= now:
                    deadline = deadlines.next_deadline()
                if runnable:
                    if len(runnable) > 1 or runner.instruments:
                        break
                elif deadline > now and runner.tasks and not runner.waiting_for_idle:
                    clock.deadline = deadline
                    return deadline
                else:
                    break
        try:
            timeout = self._tick()
            if timeout <= 0.0:
                timeout = self._settle()
        except StopIteration:
            return self._finish()
        return self._end_slice(timeout)

    def _tick(self) -> float:
        """Expire the deadlines that are due, and run one batch of tasks.  Return the seconds for which the loop can then sleep.

        Raises:
            StopIteration: The program has ended.
        """
        runner = self._runner
        if not runner.tasks or runner.instruments or runner.waiting_for_idle:
            return self._tick_in_trio()
        clock, deadlines, runnable = self.clock, self._deadlines, runner.runq
        deadlines.expire(clock.current_time())
        if len(runnable) == 1:
            self._run_turn(runnable.popleft())
        elif runnable:
            batch = sorted(runnable, key=BY_AGE)
            runnable.clear()
            self._trap.shuffle(batch)
            while batch:
                self._run_turn(batch.pop())
        if not runner.tasks:
            return self._tick_in_trio()
        if runnable or runner.waiting_for_idle:
            return 0.0
        return clock.deadline_to_sleep_time(deadlines.next_deadline())

    def _tick_in_trio(self) -> float:
        """Let trio's own loop make a tick.  It starts and ends the run, calls instruments, and wakes the tasks that wait for idleness."""
        events = _NO_EVENTS if self.started else None
        self.started = True
        return self._generator.send(events)

    def _run_turn(self, task: Task) -> None:
        """Run a task until it waits or ends."""
        context, instruments = host_threads.context, self._runner.instruments
        context["task"] = task
        if "before_task_step" in instruments:  # an earlier task of the batch has added an instrument
            instruments.call("before_task_step", task)
        final: outcome.Outcome[object] | None
        send, value = task._next_send_fn, task._next_send
        task._next_send_fn = task._next_send = None
        try:
            message = task.context.run(send, value)  # type: ignore[arg-type]  # a runnable task has a send function
        except BaseException as error:  # noqa: BLE001  # StopIteration, or the program's exception
            final = _outcome_of(error)
        else:
            final = None
            task._schedule_points += 1
            if type(message) is WaitTaskRescheduled and not task._cancel_status.effectively_cancelled and not self._runner.ki_pending:
                task._cancel_points += 1
                task._abort_func = message.abort_func
            else:
                self._answer(task, message)
        if final is not None:
            self._runner.task_exited(task, final)
            final = value = None  # the traceback must not keep itself alive through this frame
        if "after_task_step" in instruments:
            instruments.call("after_task_step", task)
        del context["task"]

    def _end_slice(self, timeout: float) -> float | None:
        """Return the result of a slice after which trio's loop wants to sleep for `timeout` seconds."""
        if self.halted:
            return self._end_early()
        if self._runner.waiting_for_idle:
            self._idle_at = self.clock.current_time() + timeout
            return min(self.clock.deadline, self._idle_at)
        return self.clock.deadline

    def _end_early(self) -> float | None:
        """Return the result of a slice that was halted."""
        if self.finished and not self.poisoned:
            self._is_abandoned = True
            close_abandoned_tasks(self._runner)
        return None

    def _finish(self) -> float | None:
        """Return the result of the slice in which the run has ended."""
        self.finished = True
        runner = self._runner
        runner.run_call.result = outcome.Error(HostInterrupt()) if runner.ki_pending else runner.main_task_outcome
        return None

    def _abandon(self, error: BaseException) -> None:
        """End the run with the exception of a signal handler.  No task gets another turn."""
        if not self.poisoned and not self.finished:
            self._runner.run_call.result = outcome.Error(error)
            self.finished = True
            self.suspend()

    def _tick_with_stalls(self, delayed: DelayedDeadlines) -> float | None:
        """Run a slice in which the loop may stall before each tick.  A stall ends the slice."""
        for _ in range(_MAX_TICKS):
            delayed.begin_stall(self._runner)
            if (until := delayed.stalled_until()) is not None:
                return until
            delayed.end_stall(self._runner, self._machine.world.now)
            try:
                timeout = self._tick()
            except StopIteration:
                return self._finish()
            if self.halted or (not delayed.end_tick(self._runner) and timeout > 0.0):
                delayed.idle = True
                return self._end_slice(timeout)
        raise LivelockError(_BUSY)

    def _answer(self, task: Task, message: object) -> None:
        """Handle the message that a task yielded to the event loop, including a pending cancellation."""
        runner = self._runner
        if type(message) is WaitTaskRescheduled:
            task._cancel_points += 1
            task._abort_func = message.abort_func
            if runner.ki_pending and task is runner.main_task:
                task._attempt_delivery_of_pending_ki()
            task._attempt_delivery_of_any_pending_cancel()
        elif message is CancelShieldedCheckpoint:
            self.reschedule(task, _RESUMED)
        elif type(message) is PermanentlyDetachCoroutineObject:
            runner.task_exited(task, message.final_outcome)
        else:
            runner.reschedule(task, TypeError(_FOREIGN.format(message)))  # type: ignore[arg-type]  # it is thrown
            task._next_send_fn = task.coro.throw

    def _settle(self) -> float:
        """Tick until nothing is runnable."""
        for _ in range(_MAX_TICKS):
            if self.halted:
                return 0.0
            timeout = self._tick()
            if timeout > 0.0:
                return timeout
        raise LivelockError(_BUSY)

    def next_deadline(self) -> float:
        """Return when the next slice is due by the host's clock, or `-inf` if a task is runnable now."""
        runner = self._runner
        if self._delayed is not None and (until := self._delayed.stalled_until()) is not None:
            return until
        if not self.started or runner.runq:
            return -inf
        deadline = self._deadlines.next_deadline()
        return min(deadline, self._idle_at) if runner.waiting_for_idle else deadline

    def list_timers(self) -> list[float]:
        """Return the seconds until each pending sleep or timeout ends."""
        now = self.clock.current_time()
        return [deadline - now for deadline in self._deadlines.list_pending()]

    def reschedule(self, task: Task, value: outcome.Outcome[object] | ResumeValue) -> None:
        """Make a waiting task runnable, like `Runner.reschedule` without guest mode."""
        task._next_send_fn = task.coro.send
        task._next_send = value  # type: ignore[assignment]  # `ResumeValue` also has `unwrap`
        task._abort_func = None
        task.custom_sleep_data = None
        runner = self._runner
        runner.runq.append(task)
        if "task_scheduled" in runner.instruments:
            runner.instruments.call("task_scheduled", task)

    def call(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        """Return the coroutine, which the calling task awaits."""
        if self._is_abandoned:
            coroutine.close()
            raise RuntimeError("must be called from async context")  # as from trio's own functions
        return coroutine

    call_at_once = call

    def create_waiter(self) -> TrioWaiter:
        """Return a waiter, if possible one that was used before."""
        unused = self._unused
        return unused.pop() if unused else TrioWaiter(self._runner, self.reschedule, unused)

    def create_limiter(self) -> TimeLimit:
        """Return a reusable `trio.fail_after`."""
        return TimeLimit()

    def create_timeout(self, _message: str) -> Exception:
        """Return the exception of `trio.fail_after`, which has no message."""
        return trio.TooSlowError()

    checkpoint = staticmethod(trio.lowlevel.checkpoint)

    async def halt(self, *, forever: bool) -> None:
        """Yield to the event loop, which runs the task again only when the host is resumed."""
        if forever:
            await trio.lowlevel.wait_task_rescheduled(lambda _: trio.lowlevel.Abort.FAILED)
        else:
            await trio.lowlevel.cancel_shielded_checkpoint()

    def skip_turn(self) -> bool:
        """Count a schedule point of the running task, if the loop would do nothing but resume it.  Otherwise return False."""
        runner = self._runner
        if self._trap.batch or runner.runq or self.halted:
            return False
        heap, now = self._deadlines._heap, self.clock.current_time()
        if heap and heap[0][0] <= now and self._deadlines.next_deadline() <= now:
            return False
        if runner.instruments and len(runner.instruments["_all"]) > self._watching:  # the program's instruments see each turn
            return False
        host_threads.context["task"]._schedule_points += 1
        return True

    def suspend(self) -> None:
        """End the current slice early.  The other runnable tasks wait for the next slice."""
        self._runner.runq.extend(reversed(self._trap.batch))
        self._trap.batch.clear()
        self.halted = True

    def poison(self) -> None:
        """End the current slice and never run the tasks again."""
        self.halted = self.poisoned = True
        self._trap.batch.clear()
        self._runner.runq.clear()

    def interrupt_main(self, handler: Callable[[], None]) -> None:
        """Call a signal handler in the event loop."""
        call_in_loop(self._runner, handler, self._abandon)

    def check_deadlocks(self) -> None:
        """Report a cycle among the tasks, once."""
        if not self.deadlocked and (cycle := find_task_cycle(self.tasks())):
            self.deadlocked = True
            report_cycle(self._machine, cycle)

    def list_waits(self) -> list[Wait]:
        """Return what each task waits for."""
        return list_task_waits(self.tasks())

    def list_stacks(self) -> list[TaskStack]:
        """Return the stack of each task that runs the program's code."""
        return list_task_stacks(self.tasks())

    def error(self) -> BaseException | None:
        """Return the exception that ended the run, or None.  If the program has called `trio.run`, that call raises it instead."""
        call = self._runner.run_call
        return call.result.error if isinstance(call.result, outcome.Error) and not call.has_caller else None

    def tasks(self) -> list[Task]:
        """Return the host's tasks, the oldest first."""
        return sorted(self._runner.tasks, key=BY_AGE)

    def where(self) -> str:
        """Return `file:line in function` for the host's busiest task, to report a livelock or flood."""
        tasks = sorted(self._runner.tasks, key=lambda task: (task._schedule_points, task._counter))
        return innermost_location(tasks[-1].coro) if tasks else "nowhere"

    def tear_down(self) -> None:
        """Free the frames of the host's tasks."""
        context = host_threads.context
        saved = dict(context)
        self.clock.hooks = (None, None)
        try:
            abandon(self._generator)
            del self._generator
            close_tasks(self._runner)
            self._unused.clear()
        finally:
            context.clear()
            if saved.get("runner") is not self._runner:  # restoring this runner would keep its last task alive
                context.update(saved)


class TrioAppEngine(TrioEngine):
    """The trio engine of an in-process app, whose interpreter state is swapped in whenever its code can run."""

    __slots__ = ("_app_state",)

    def __init__(
        self,
        machine: EngineHost,
        call: RunCall,
        variables: Mapping[RunVar[Any], Any],
        app_state: AppState,
    ) -> None:
        super().__init__(machine, call, variables)
        self._app_state = app_state

    def slice(self) -> float | None:
        """Run a slice with the app's state in place."""
        self._app_state.enter()
        try:
            return super().slice()
        finally:
            self._app_state.leave()

    def tear_down(self) -> None:
        """Close the tasks with the app's state in place, because their cleanup code may change it."""
        self._app_state.enter()
        try:
            super().tear_down()
        finally:
            self._app_state.leave()


def _outcome_of(error: BaseException) -> outcome.Outcome[object]:
    """Return the outcome of a task that returned (StopIteration) or raised, without the engine's frames."""
    if isinstance(error, StopIteration):
        return outcome.Value(error.value)
    frames = error.__traceback__
    for _ in range(1 + CONTEXT_RUN_TB_FRAMES):
        frames = frames.tb_next if frames is not None else None
    return outcome.Error(error.with_traceback(frames))
