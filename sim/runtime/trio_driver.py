"""Step trio synchronously, with one runner per host.

trio's event loop is a generator, `unrolled_run`, which yields how long it could sleep and receives I/O events.  This module drives it in
virtual time.  A **slice** makes ticks of one host's loop until nothing is runnable.  The driver makes ordinary ticks itself, because the
generator spends most of a tick on features that few programs use.  The I/O manager and the wakeup socket pair are replaced by null objects,
so no real descriptor is used.

trio's thread-local state is switched for each slice and restored when the outermost call returns.  A simulation can therefore be stepped
from inside another event loop.

A killed host's generator is never resumed, so none of its cleanup code runs.  To stop a host during its own slice, the driver empties
trio's current batch of runnable tasks.  It receives that list when trio asks its random generator to shuffle it, which is also where task
order is decided.

**Only the modules named `trio_*.py` use private names of trio.**  `tests/sim/runtime/test_trio_driver.py` reports any
that change.  Checked against trio 0.35.
"""

from __future__ import annotations

import contextvars
import sys
import weakref
from _thread import get_ident
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator, Iterator, Mapping
from math import inf
from operator import attrgetter
from random import Random
from types import FrameType
from typing import Any, Protocol

import outcome
import sniffio
import trio
from trio._core import _run, _thread_cache
from trio._core._entry_queue import EntryQueue
from trio._core._parking_lot import GLOBAL_PARKING_LOT_BREAKER
from trio._core._run import CONTEXT_RUN_TB_FRAMES, GLOBAL_RUN_CONTEXT, Task, unrolled_run
from trio._core._traps import CancelShieldedCheckpoint, PermanentlyDetachCoroutineObject, WaitTaskRescheduled
from trio.lowlevel import RunVar

from ..base.frames import await_chain, innermost_location
from ..cpython.objects import keep_forever
from .engine import AppState, EngineHost, LivelockError
from .finalizers import abandon
from .host_threads import frames_awaited_by
from .stacks import TaskStack, list_program_entries, list_running_frames
from .trio_deadlocks import find_task_cycle, list_task_waits
from .trio_delays import DelayedDeadlines
from .trio_handlers import HandlerWatch
from .trio_parts import (
    FewInstruments,
    HostGenerators,
    HostRunner,
    IdleTasks,
    NoIO,
    NoKI,
    OrderedDeadlines,
    ParkedWakeup,
    ResumeValue,
    TimeLimit,
    TrioWaiter,
    host_threads,
)
from .trio_signals import interrupt_main_task
from .wait_cycles import report_cycle
from .waits import Wait
from .watchdog import call_and_interrupt

__all__ = ["HostClock", "LivelockError", "TaskTrap", "TrioAppEngine", "TrioEngine", "close_coroutine", "driving"]

Batch = list[Task]
_Hook = Callable[[AsyncGenerator[object, object]], None]


class HasNow(Protocol):
    """An object with a virtual time in seconds."""

    now: float


class HasClock(Protocol):
    """A machine's clock, which is `ahead` seconds ahead of the world's time."""

    ahead: float


class HostClock(trio.abc.Clock):
    """A host's trio clock.  It reads virtual time and remembers the last deadline that trio asked about.

    It also stores the runner's async generator hooks until teardown, because it is the simulator's only object that a runner exposes.
    """

    __slots__ = ("__weakref__", "clock", "deadline", "hooks", "world")

    def __init__(self, world: HasNow, clock: HasClock) -> None:
        self.world = world
        self.clock = clock
        self.deadline = inf
        self.hooks: tuple[_Hook | None, _Hook | None] | None = None

    def start_clock(self) -> None:
        """Do nothing, because the world advances virtual time."""

    def current_time(self) -> float:
        """Return the time in seconds.  Its origin differs in each process."""
        return self.world.now + self.clock.ahead

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """Return the seconds until `deadline`, and store the deadline itself for the driver."""
        self.deadline = deadline
        return deadline - (self.world.now + self.clock.ahead)  # this order of operations gives 0 only when the deadline is reached


class TaskTrap:
    """A replacement for trio's random generator, which intercepts each batch of runnable tasks.

    `batch` is the live list from whose end trio pops tasks.  `order` arranges batches with more than one task.  The generator is
    process-wide, so calls from threads other than `thread` are passed to the original one, `usual`.
    """

    __slots__ = ("batch", "order", "thread", "usual")

    def __init__(self, order: Callable[[Batch], None]) -> None:
        self.batch: Batch = []
        self.order = order
        self.thread = 0
        self.usual: Random = _run._r

    def random(self) -> float:
        """Delegate to the original generator, for trio running in another thread."""
        return self.usual.random()

    def uniform(self, low: float, high: float) -> float:
        """Delegate to the original generator, for the clock of a trio run in another thread."""
        return self.usual.uniform(low, high)

    def shuffle(self, batch: Batch) -> None:
        """Order a batch of runnable tasks, which trio passes sorted by age."""
        if get_ident() != self.thread:
            self.usual.shuffle(batch)
            return
        self.batch = batch
        if len(batch) > 1:
            batch.reverse()
            self.order(batch)


def _postponed(tasks: int) -> None:
    """Draw the task order that trio would have drawn without a postponed task, so that noise and digests stay the same."""
    trap = _run._r
    if isinstance(trap, TaskTrap):
        trap.order([None] * tasks)  # only the length matters


_NO_EVENTS: tuple[()] = ()
_RESUMED = ResumeValue(None)
_AGE = attrgetter("_counter")
_FOREIGN = (
    "trio.run received unrecognized yield message {!r}. Are you trying to use a library written for some other framework like asyncio? "
    "That won't work without some kind of compatibility shim."
)
_MAX_TICKS = 100_000
_BUSY = f"the host ran {_MAX_TICKS:,} event loop ticks without virtual time advancing: it must sleep or wait for a message"
_FEW = range(100)
"""The most steps that a lone task takes on the fast path before the normal loop, which detects livelocks, takes over."""


class TrioEngine:
    """The `InProcessEngine` of a trio program: one trio runner.

    Args:
        machine: The host.
        program: The main task.
        variables: The initial values of trio's run variables.
    """

    __slots__ = (
        *("_deadlines", "_delayed", "_generator", "_idle_at", "_machine", "_runner", "_trap", "_unused", "_watching"),
        *("clock", "deadlocked", "finished", "halted", "hands_over", "poisoned", "started", "timeout_type"),
    )

    def __init__(self, machine: EngineHost, program: Callable[[], Awaitable[None]], variables: Mapping[RunVar[Any], Any]) -> None:
        self._machine, self._trap = machine, machine.world.trap
        self._unused: list[TrioWaiter] = []
        self.hands_over = True
        self.timeout_type: type[Exception] = trio.TooSlowError
        clock = HostClock(machine.world, machine.clock)
        wakeup = ParkedWakeup()
        self._delayed = None if machine.delays is None else DelayedDeadlines(machine.delays, clock.current_time)
        self._deadlines = OrderedDeadlines() if self._delayed is None else self._delayed
        self._runner = wakeup.runner = HostRunner(
            clock=clock,
            instruments=FewInstruments(),  # type: ignore[arg-type]  # it has the methods of trio's
            io_manager=NoIO(),  # type: ignore[arg-type]  # the null object has what the loop uses
            system_context=contextvars.Context(),
            ki_manager=NoKI(),
            strict_exception_groups=True,
            entry_queue=EntryQueue(wakeup=wakeup),  # type: ignore[arg-type]
            deadlines=self._deadlines,
            asyncgens=HostGenerators(),
            waiting_for_idle=IdleTasks(),
        )
        self._runner.postponed = _postponed
        self._runner.enclosed = {}
        self._watching = False
        self._runner._locals.update(variables)
        self.clock = clock
        self.finished = self.deadlocked = False
        self.poisoned = False
        self.halted = False
        self.started = False
        self._idle_at = inf
        generator: Generator[float, object, None] = unrolled_run(  # type: ignore[assignment]
            self._runner, program, (), host_uses_signal_set_wakeup_fd=True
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
            deadline = clock.deadline  # from the last slice, and still a lower bound
            for _ in _FEW:
                if deadline <= now or runner.waiting_for_idle:
                    break
                self._step(runnable.popleft())
                if self.halted:
                    return None
                heap = deadlines._heap
                deadline = heap[0][0] if heap else inf  # possibly stale, but a lower bound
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
            self.finished = True
            return None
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
            self._step(runnable.popleft())
        elif runnable:
            batch = sorted(runnable, key=_AGE)
            runnable.clear()
            self._trap.shuffle(batch)
            while batch:
                self._step(batch.pop())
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

    def _step(self, task: Task) -> None:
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
            if type(message) is WaitTaskRescheduled and not task._cancel_status.effectively_cancelled:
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
            return None
        if self._runner.waiting_for_idle:
            self._idle_at = self.clock.current_time() + timeout
            return min(self.clock.deadline, self._idle_at)
        return self.clock.deadline

    def _tick_with_stalls(self, delayed: DelayedDeadlines) -> float | None:
        """Run a slice in which the loop may stall before each tick.  A stall ends the slice."""
        for _ in range(_MAX_TICKS):
            delayed.begin_stall(self._runner)
            if (until := delayed.stalled_until()) is not None:
                return until
            delayed.end_stall()
            try:
                timeout = self._tick()
            except StopIteration:
                self.finished = True
                return None
            if timeout > 0.0 or self.halted:
                delayed.idle = True
                return self._end_slice(timeout)
        raise LivelockError(_BUSY)

    def _answer(self, task: Task, message: object) -> None:
        """Handle the message that a task yielded to the event loop, including a pending cancellation."""
        runner = self._runner
        if type(message) is WaitTaskRescheduled:
            task._cancel_points += 1
            task._abort_func = message.abort_func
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

    def is_alone(self) -> bool:
        """Return True if no other task is runnable."""
        return not (self._trap.batch or self._runner.runq or self.halted)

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
        interrupt_main_task(self, handler)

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
        stacks = []
        for task in self.tasks():
            entries = list_program_entries(_list_task_frames(task))
            if entries:
                stacks.append(TaskStack(_name_task(task.name, entries[0].frame), entries))
        return stacks

    def error(self) -> BaseException | None:
        """Return the exception that ended the main task, or None."""
        result = self._runner.main_task_outcome
        return result.error if isinstance(result, outcome.Error) else None

    def tasks(self) -> list[Task]:
        """Return the host's tasks, the oldest first."""
        return sorted(self._runner.tasks, key=_AGE)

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
            self._close_tasks()
        finally:
            context.clear()
            if saved.get("runner") is not self._runner:  # restoring this runner would keep its last task alive
                context.update(saved)

    def _close_tasks(self) -> None:
        # Cleanup code may call trio, but its awaits never complete.
        runner = GLOBAL_RUN_CONTEXT.runner = self._runner
        closed: list[Task] = []
        while runner.tasks:
            tasks = sorted(runner.tasks, key=_AGE, reverse=True)
            runner.tasks.clear()
            closed += tasks
            for task in tasks:
                _disown(task)
                if task is runner.init_task:  # trio's own code, which would close its nurseries one by one
                    for part in await_chain(task.coro):
                        abandon(part)
                    continue
                GLOBAL_RUN_CONTEXT.task = task
                close_coroutine(task.coro)
        for task in closed:
            _disown(task)
            GLOBAL_PARKING_LOT_BREAKER.pop(task, None)  # trio keeps a task here while it holds a lock
            _unlink(task)
        self._unused.clear()
        runner.runq.clear()
        runner.enclosed.clear()
        runner.instruments.clear()
        runner.asyncgens.alive.clear()
        runner.init_task = runner.main_task = runner.system_nursery = None
        wakeup: Any = runner.entry_queue.wakeup
        wakeup.begin = None


class TrioAppEngine(TrioEngine):
    """The trio engine of an in-process app, whose interpreter state is swapped in whenever its code can run."""

    __slots__ = ("_app_state",)

    def __init__(
        self, machine: EngineHost, program: Callable[[], Awaitable[None]], variables: Mapping[RunVar[Any], Any], app_state: AppState
    ) -> None:
        super().__init__(machine, program, variables)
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
    """Return the outcome of a task that returned (StopIteration) or raised, without the driver's frames."""
    if isinstance(error, StopIteration):
        return outcome.Value(error.value)
    frames = error.__traceback__
    for _ in range(1 + CONTEXT_RUN_TB_FRAMES):
        frames = frames.tb_next if frames is not None else None
    return outcome.Error(error.with_traceback(frames))


def _name_task(given: str, outermost: FrameType) -> str:
    """Return the name to show for a task that trio calls `given`."""
    # The simulator starts clients and some programs, and trio names those tasks after the simulator's functions.
    if given.startswith(("killpoint.sim.", "<")):
        return outermost.f_code.co_qualname
    # trio unwraps only one `partial`, and Python does not always flatten nested ones.  The repr contains an address.
    if given.startswith("functools.partial("):
        return f"{outermost.f_globals.get('__name__')}.{outermost.f_code.co_qualname}"
    return given


def _list_task_frames(task: Task) -> Iterator[FrameType]:
    if getattr(task.coro, "cr_running", False):
        yield from list_running_frames()
        return
    for frame, _line in task.iter_await_frames():
        yield frame
        yield from frames_awaited_by(frame)


def _disown(task: Task) -> None:
    """Empty a task's nurseries, which assert that when they are freed.  Mark them as cancelled, so that they do not cancel again."""
    for nursery in task.child_nurseries:
        nursery._children.clear()
        nursery.cancel_scope._cancel_called = True


def _unlink(task: Task) -> None:
    """Break the cycles between a task, its nurseries and its cancel scopes, so that they are freed without a collection."""
    status: _run.CancelStatus | None = task._cancel_status
    while status is not None:
        status._tasks.clear()
        status._children.clear()
        status._scope._cancel_status = None
        status = status._parent
    for nursery in task._child_nurseries:
        nursery._parent_task = None  # type: ignore[assignment]  # never read again
    task._child_nurseries.clear()
    task._parent_nursery = task._abort_func = None


def close_coroutine(coroutine: object) -> None:
    """Close a suspended coroutine chain from the innermost frame outwards, so that no frame sees another's exception.

    Exceptions from cleanup code are ignored.  Code that awaits or swallows GeneratorExit is closed again, and interrupted from the fourth
    try on.
    """
    for attempt in range(50):
        closed = True
        for frame in reversed(await_chain(coroutine)):
            try:
                if attempt > 2:
                    call_and_interrupt(frame.close)
                else:
                    frame.close()
            except RuntimeError as error:
                closed = closed and "ignored GeneratorExit" not in str(error)
            except BaseException:  # noqa: BLE001, S110  # the program is dead
                pass
        if closed:
            return
    # Leak a coroutine that refuses to close.  Freeing it would resume it when nothing can interrupt its loops.
    keep_forever(coroutine)


class _Generators:
    """Async generator hooks that serve all hosts at once.

    trio installs a pair of hooks per runner; switching them for every slice would cost more than the rest of the switch.  These
    look up the runner instead, when a generator is first iterated and when one is finalised, both of which are rare.
    """

    def __init__(self) -> None:
        self._owners: dict[int, weakref.ref[HostClock]] = {}

    def firstiter(self, generator: AsyncGenerator[object, object]) -> None:
        """Assign a generator to the host that first iterates it."""
        runner = GLOBAL_RUN_CONTEXT.runner
        clock = runner.clock
        assert isinstance(clock, HostClock)
        if clock.hooks is None:
            clock.hooks = self._hooks_of(runner)
        begin, _ = clock.hooks
        if begin is not None:
            self._owners[id(generator)] = weakref.ref(clock)
            begin(generator)

    def finalizer(self, generator: AsyncGenerator[object, object]) -> None:
        """Let the owning host close a dropped generator, unless the host is dead."""
        owner = self._owners.pop(id(generator), None)
        clock = owner() if owner is not None else None
        end = clock.hooks[1] if clock is not None and clock.hooks is not None else None
        if end is not None:
            end(generator)

    @staticmethod
    def _hooks_of(runner: _run.Runner) -> tuple[_Hook | None, _Hook | None]:
        """Return the hooks that trio would install for `runner`."""
        ours = sys.get_asyncgen_hooks()
        runner.asyncgens.install_hooks(runner)
        # Use a plain tuple.  This is part of a cycle, and the collector does not track the object that `sys` returns.
        hooks = (*sys.get_asyncgen_hooks(),)
        sys.set_asyncgen_hooks(*ours)
        return hooks


_generators = _Generators()


class driving:  # noqa: N801  # a context manager, read as a verb
    """A context manager that replaces trio's global state with the simulation's, and restores it on exit.

    It nests, so a world can be stepped from a host of another world.
    """

    __slots__ = ("_saved", "_trap")

    def __init__(self, trap: TaskTrap) -> None:
        self._trap = trap

    def __enter__(self) -> None:
        context = GLOBAL_RUN_CONTEXT.__dict__
        self._saved = (
            dict(context),
            sys.get_asyncgen_hooks(),
            sniffio.thread_local.name,
            _run._r,
            _run._ALLOW_DETERMINISTIC_SCHEDULING,
            _thread_cache.THREAD_CACHE,
            (host_threads.thread, host_threads.context),
        )
        context.clear()
        outer = _run._r
        self._trap.thread = host_threads.thread = get_ident()
        host_threads.context = context
        self._trap.usual = outer.usual if isinstance(outer, TaskTrap) else outer
        sys.set_asyncgen_hooks(_generators.firstiter, _generators.finalizer)
        sniffio.thread_local.name = "trio"
        _run._r = self._trap  # type: ignore[assignment]  # it has the one method that is called
        _thread_cache.THREAD_CACHE = host_threads  # type: ignore[assignment]  # it has the one method that is called
        _run._ALLOW_DETERMINISTIC_SCHEDULING = True  # type: ignore[misc]  # Final, and meant to be switched

    def __exit__(self, *_: object) -> None:
        context, hooks, library, random, deterministic, threads, (host_threads.thread, host_threads.context) = self._saved
        GLOBAL_RUN_CONTEXT.__dict__.clear()
        GLOBAL_RUN_CONTEXT.__dict__.update(context)
        sys.set_asyncgen_hooks(*hooks)
        sniffio.thread_local.name = library
        _run._r = random
        _thread_cache.THREAD_CACHE = threads
        _run._ALLOW_DETERMINISTIC_SCHEDULING = deterministic  # type: ignore[misc]
