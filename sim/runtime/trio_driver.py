"""Driving trio: one runner per host, stepped synchronously.

trio's event loop is a generator, `unrolled_run`, that yields how long it could sleep and is sent the I/O events that came
meanwhile.  trio's own `run` and guest mode drive it against the operating system; we drive it against virtual time.  A **slice**
of a host sends into its generator until nothing in it is runnable; then control is back with the world's event heap.  There are
no threads, no descriptors and no epoll: the I/O manager and the wake-up socket pair are replaced by null objects.

What trio keeps per thread (which runner is current, async generator hooks, sniffio's marker) is swapped at each slice, and all of
it is put back when the outermost call returns, so a simulation can be stepped from inside another event loop.

A host that is killed is never sent to again: its frames stay where they are and not one line of clean-up code runs.  To stop a
host from *within* its own slice, the batch of runnable tasks that trio is working through is emptied; trio hands us that very
list when it asks for the tasks to be shuffled, which is also where task order is decided.

**Every private name of trio that Killpoint uses is used here, in `trio_parts.py` or in `trio_sockets.py`, and nowhere else**;
`tests/sim/runtime/test_trio_driver.py` says which one moved when one does.  Checked against trio 0.35.
"""

from __future__ import annotations

import contextvars
import ctypes
import sys
import weakref
from _thread import get_ident
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Mapping
from math import inf
from random import Random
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

from ..frames import chain, innermost
from .finalizers import abandon
from .trio_parts import (
    Awaited,
    Bell,
    FewInstruments,
    Given,
    HostGenerators,
    HostRunner,
    IdleTasks,
    NoIO,
    NoKI,
    OrderedDeadlines,
    ParkedWakeup,
    host_threads,
)
from .watchdog import break_off

__all__ = ["Engine", "HostClock", "TaskTrap", "driving"]

Batch = list[Task]
_Hook = Callable[[AsyncGenerator[object, object]], None]


class HasNow(Protocol):
    """What has a virtual time, in seconds."""

    now: float


class HasClock(Protocol):
    """A machine's clock: how many seconds it is ahead of the world."""

    ahead: float


class HostClock(trio.abc.Clock):
    """A host's clock: reads the world's virtual time and remembers the next deadline that trio asked about.

    It is also what a runner holds of ours, so it keeps the runner's async generator hooks, from its first generator until it is buried.
    """

    __slots__ = ("__weakref__", "clock", "deadline", "hooks", "world")

    def __init__(self, world: HasNow, clock: HasClock) -> None:
        self.world = world
        self.clock = clock
        self.deadline = inf
        self.hooks: tuple[_Hook | None, _Hook | None] | None = None

    def start_clock(self) -> None:
        """Nothing to start: virtual time runs by itself."""

    def current_time(self) -> float:
        """Seconds since some moment, another one in each process."""
        return self.world.now + self.clock.ahead

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """Seconds until a deadline; keeps it for the driver, which needs the instant and not the difference."""
        self.deadline = deadline
        return deadline - (self.world.now + self.clock.ahead)  # so rounded that it is 0 only if the deadline has come


class TaskTrap:
    """Takes the place of trio's random source: trio shows it every batch of runnable tasks before running it.

    `batch` is the live list that trio pops tasks from, last first; `order` is asked to arrange batches of more than one.

    The random source is one for the whole process.  A thread other than `thread`, which drives the world, may run trio as well, and gets
    what it would get otherwise: from `usual`.
    """

    __slots__ = ("batch", "order", "thread", "usual")

    def __init__(self, order: Callable[[Batch], None]) -> None:
        self.batch: Batch = []
        self.order = order
        self.thread = 0
        self.usual: Random = _run._r

    def random(self) -> float:
        """What trio asks for in another thread that has not noticed yet that scheduling is deterministic."""
        return self.usual.random()

    def uniform(self, low: float, high: float) -> float:
        """What an event loop that another thread begins asks for, for its clock."""
        return self.usual.uniform(low, high)

    def shuffle(self, batch: Batch) -> None:
        """Called by trio with the runnable tasks sorted by age."""
        if get_ident() != self.thread:
            self.usual.shuffle(batch)
            return
        self.batch = batch
        if len(batch) > 1:
            batch.reverse()
            self.order(batch)


def _postponed(tasks: int) -> None:
    """Ask for the order of so many tasks, as trio would if none was postponed: so noise and digests do not depend on that."""
    trap = _run._r
    if isinstance(trap, TaskTrap):
        trap.order([None] * tasks)  # nobody looks at them


_NO_EVENTS: tuple[()] = ()
_FOREIGN = (
    "trio.run received unrecognized yield message {!r}. Are you trying to use a library written for some other framework like asyncio? "
    "That won't work without some kind of compatibility shim."
)
_MAX_TICKS = 100_000
_FEW = range(100)
"""Steps that a task takes alone before it is looked at whether the host ever waits."""


class LivelockError(Exception):
    """A host ran a great many ticks without ever waiting for time or for a message."""


class Engine:
    """One host's trio runner.

    `slice()` runs it until nothing is runnable, and returns a moment before which there is no deadline (the host's seconds, or `inf`).
    `next_deadline()` is exact, and takes longer.  `halted` is true once the host was stopped in the midst of its slice, for now, or for
    good if it is `poisoned` as well.  `finished` is true once the main task has returned; `error()` is what it raised, if it did.
    """

    __slots__ = ("_deadlines", "_generator", "_idle_at", "_runner", "clock", "finished", "halted", "poisoned", "started")

    def __init__(self, program: Callable[[], Awaitable[None]], clock: HostClock) -> None:
        wakeup = ParkedWakeup()
        self._deadlines = OrderedDeadlines()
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
        self.clock = clock
        self.finished = False
        self.poisoned = False
        self.halted = False
        self.started = False
        self._idle_at = inf
        generator: Generator[float, object, None] = unrolled_run(  # type: ignore[assignment]
            self._runner, program, (), host_uses_signal_set_wakeup_fd=True
        )
        self._generator = generator

    def slice(self) -> float | None:
        """Run what is runnable, from the beginning of the program or from where it waits; no deadline is before what it returns.

        That is None once the host is `halted` or has `finished`.

        Raises:
            LivelockError: the host is still busy after a hundred thousand ticks without virtual time passing.
        """
        runner, context = self._runner, host_threads.context
        context["runner"] = runner
        self.halted = False
        runnable = runner.runq
        if len(runnable) == 1 and not runner.instruments:
            # Most slices are a task alone that takes a message and waits for the next: trio's loop around that would cost more than it.
            # What a tick does besides is nothing while nothing else is runnable or due.
            clock, deadlines = self.clock, self._deadlines
            now = clock.world.now + clock.clock.ahead
            deadline = clock.deadline  # of the last slice: since then some may have been taken back, but none is earlier
            for _ in _FEW:
                if deadline <= now or runner.waiting_for_idle:
                    break
                task = runnable.popleft()
                context["task"] = task
                send, value = task._next_send_fn, task._next_send
                task._next_send_fn = task._next_send = None
                try:
                    message = task.context.run(send, value)  # type: ignore[arg-type]  # what is runnable has one
                except BaseException as error:  # noqa: BLE001  # StopIteration, or of the program
                    self._ended(task, error)
                    if not runner.tasks and not self.halted:
                        del context["task"]
                        break
                else:
                    task._schedule_points += 1
                    if type(message) is WaitTaskRescheduled and not task._cancel_status.effectively_cancelled:
                        task._cancel_points += 1
                        task._abort_func = message.abort_func
                    else:
                        self._answer(task, message)
                del context["task"]
                if self.halted:
                    return None
                heap = deadlines._heap
                deadline = heap[0][0] if heap else inf  # perhaps out of date, but none is earlier
                if deadline <= now:
                    deadline = deadlines.next_deadline()
                if runnable:
                    if len(runnable) > 1 or runner.instruments:
                        break
                elif deadline > now and not runner.waiting_for_idle:
                    clock.deadline = deadline
                    return deadline
                else:
                    break
        send = self._generator.send
        try:
            if self.started:
                timeout = send(_NO_EVENTS)
            else:
                self.started = True
                timeout = send(None)
            if timeout <= 0.0:
                timeout = self._settle(send)
        except StopIteration:
            self.finished = True
            return None
        if self.halted:
            return None
        if runner.waiting_for_idle:
            self._idle_at = self.clock.current_time() + timeout
            return min(self.clock.deadline, self._idle_at)
        return self.clock.deadline

    def _ended(self, task: Task, error: BaseException) -> None:
        """A task has returned, which is a StopIteration, or has raised something."""
        final: outcome.Outcome[object]
        if isinstance(error, StopIteration):
            final = outcome.Value(error.value)
        else:
            frames = error.__traceback__
            for _ in range(1 + CONTEXT_RUN_TB_FRAMES):
                frames = frames.tb_next if frames is not None else None
            final = outcome.Error(error.with_traceback(frames))
        self._runner.task_exited(task, final)

    def _answer(self, task: Task, message: object) -> None:
        """Do what a task asks of its event loop, and what is to be done if it was cancelled."""
        runner = self._runner
        if type(message) is WaitTaskRescheduled:
            task._cancel_points += 1
            task._abort_func = message.abort_func
            task._attempt_delivery_of_any_pending_cancel()
        elif message is CancelShieldedCheckpoint:
            runner.reschedule(task)
        elif type(message) is PermanentlyDetachCoroutineObject:
            runner.task_exited(task, message.final_outcome)
        else:
            runner.reschedule(task, TypeError(_FOREIGN.format(message)))  # type: ignore[arg-type]  # it is thrown
            task._next_send_fn = task.coro.throw

    def _settle(self, send: Callable[[object], float]) -> float:
        """Tick until nothing is runnable."""
        for _ in range(_MAX_TICKS):
            if self.halted:
                return 0.0
            timeout = send(_NO_EVENTS)
            if timeout > 0.0:
                return timeout
        busy = f"the host went {_MAX_TICKS:,} times round its event loop at one moment of virtual time"
        raise LivelockError(f"{busy}: a sleep or a message must come between")

    def equip(self, hooks: Mapping[RunVar[Any], Any]) -> None:
        """Set variables of this run."""
        self._runner._locals.update(hooks)

    def next_deadline(self) -> float:
        """When the next slice is due, in the host's seconds: at once, at a deadline, or when it was idle for long enough."""
        runner = self._runner
        if not self.started or runner.runq:
            return -inf
        deadline = self._deadlines.next_deadline()
        return min(deadline, self._idle_at) if runner.waiting_for_idle else deadline

    def reschedule(self, task: Task, value: outcome.Outcome[object] | Given) -> None:
        """Make a parked task of this host runnable: `Runner.reschedule`, without what is for guest mode."""
        task._next_send_fn = task.coro.send
        task._next_send = value  # type: ignore[assignment]  # what is unwrapped in the end
        task._abort_func = None
        task.custom_sleep_data = None
        runner = self._runner
        runner.runq.append(task)
        if "task_scheduled" in runner.instruments:
            runner.instruments.call("task_scheduled", task)

    def bell(self, seconds: float, ring: Callable[[], None]) -> Bell:
        """Have something done when so many seconds of this host have passed."""
        return Bell(self._runner, seconds, ring)

    def awaited(self) -> Awaited:
        """Something for a task of this host to wait for."""
        return Awaited(self._runner, self.reschedule)

    def alone(self, trap: TaskTrap) -> bool:
        """From within a slice of this host: true if no other task of it is runnable, so that to yield would change nothing."""
        return not (trap.batch or self._runner.runq or self.halted)

    def suspend(self, trap: TaskTrap) -> None:
        """Stop for now, from within a slice of this host: the other runnable tasks wait for the next slice."""
        self._runner.runq.extend(reversed(trap.batch))
        trap.batch.clear()
        self.halted = True

    def poison(self, trap: TaskTrap) -> None:
        """Stop for ever, from within a slice of this host: no other task of it will run."""
        self.halted = self.poisoned = True
        trap.batch.clear()
        self._runner.runq.clear()

    def error(self) -> BaseException | None:
        """What the main task raised, if it ended by raising."""
        result = self._runner.main_task_outcome
        return result.error if isinstance(result, outcome.Error) else None

    def tasks(self) -> list[Task]:
        """Return the host's tasks, the oldest first."""
        return sorted(self._runner.tasks, key=lambda task: task._counter)

    def where(self) -> str:
        """`file:line in function` of the innermost frame of the host's busiest task, for messages about hosts that spin."""
        tasks = sorted(self._runner.tasks, key=lambda task: (task._schedule_points, task._counter))
        return innermost(tasks[-1].coro) if tasks else "nowhere"

    def bury(self) -> None:
        """Free the frames.

        Clean-up code in them runs now: before, every handle that it could reach must have been fenced, and what it warns of silenced.
        """
        context = host_threads.context
        saved = dict(context)
        self.clock.hooks = (None, None)
        try:
            abandon(self._generator)
            del self._generator
            self._close_tasks()
        finally:
            context.clear()
            if saved.get("runner") is not self._runner:  # else its last task would live on
                context.update(saved)

    def _close_tasks(self) -> None:
        # Clean-up code that calls trio finds it there; what it awaits never comes.
        runner = GLOBAL_RUN_CONTEXT.runner = self._runner
        closed: list[Task] = []
        while runner.tasks:
            tasks = sorted(runner.tasks, key=lambda task: task._counter, reverse=True)
            runner.tasks.clear()
            closed += tasks
            for task in tasks:
                _disown(task)
                if task is runner.init_task:  # all of it is trio's, which would close its nurseries one after the other
                    for part in chain(task.coro):
                        abandon(part)
                    continue
                GLOBAL_RUN_CONTEXT.task = task
                _end(task.coro)
        for task in closed:
            _disown(task)
            GLOBAL_PARKING_LOT_BREAKER.pop(task, None)  # where trio keeps it while it holds a lock
            _unlink(task)
        runner.runq.clear()
        runner.asyncgens.alive.clear()
        runner.init_task = runner.main_task = runner.system_nursery = None
        wakeup: Any = runner.entry_queue.wakeup
        wakeup.begin = None


def _disown(task: Task) -> None:
    """Nurseries assert, when they are freed, that they have no children; those that are cancelled already do not tell them so again."""
    for nursery in task.child_nurseries:
        nursery._children.clear()
        nursery.cancel_scope._cancel_called = True


def _unlink(task: Task) -> None:
    """Undo what makes a ring of a task, its nurseries and its cancel scopes: they are freed at once then, and not by a collection."""
    status: _run.CancelStatus | None = task._cancel_status
    while status is not None:
        status._tasks.clear()
        status._children.clear()
        status._scope._cancel_status = None
        status = status._parent
    for nursery in task._child_nurseries:
        nursery._parent_task = None  # type: ignore[assignment]  # nobody asks a dead one
    task._child_nurseries.clear()
    task._parent_nursery = task._abort_func = None


def _end(coroutine: object) -> None:
    """Close what is suspended, from the innermost frame outwards, each by itself: no frame sees what another raises.

    Clean-up code may raise, even SystemExit, which is no matter; it may await something, or catch all and go on, so it is closed
    again, and soon broken off.
    """
    for attempt in range(50):
        closed = True
        for frame in reversed(chain(coroutine)):
            try:
                if attempt > 2:
                    break_off(frame.close)
                else:
                    frame.close()
            except RuntimeError as error:
                closed = closed and "ignored GeneratorExit" not in str(error)
            except BaseException:  # noqa: BLE001, S110  # the program is dead; nobody is left to tell
                pass
        if closed:
            return
    # What will not end is never freed: freeing would close it once more, at a moment when its loops may have no way out.
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(coroutine))


class _Generators:
    """Async generator hooks that serve all hosts at once.

    trio installs a pair of hooks per runner; switching them for every slice would cost more than the rest of the switch.  These
    look up the runner instead, when a generator is first iterated and when one is finalised, both of which are rare.
    """

    def __init__(self) -> None:
        self._owners: dict[int, weakref.ref[HostClock]] = {}

    def firstiter(self, generator: AsyncGenerator[object, object]) -> None:
        """A generator belongs to the host in whose slice it is first iterated."""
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
        """A generator was dropped unfinished: its host closes it, unless that is dead."""
        owner = self._owners.pop(id(generator), None)
        clock = owner() if owner is not None else None
        end = clock.hooks[1] if clock is not None and clock.hooks is not None else None
        if end is not None:
            end(generator)

    @staticmethod
    def _hooks_of(runner: _run.Runner) -> tuple[_Hook | None, _Hook | None]:
        """The hooks that trio would install."""
        ours = sys.get_asyncgen_hooks()
        runner.asyncgens.install_hooks(runner)
        # As a plain tuple: what `sys` returns is hidden from the garbage collector, and this is part of a cycle.
        hooks = (*sys.get_asyncgen_hooks(),)
        sys.set_asyncgen_hooks(*ours)
        return hooks


_generators = _Generators()


class driving:  # noqa: N801  # a context manager, read as a verb
    """While entered, trio's global state belongs to the simulation; afterwards it is as before.

    Nests, so a world may be stepped from a host of another world.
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
