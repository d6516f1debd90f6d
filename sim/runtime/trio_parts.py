"""Replacements for parts of trio's runner that depend on descriptors, signals or memory addresses, and faster timers."""

from __future__ import annotations

import sys
from _thread import get_ident
from collections.abc import Awaitable, Callable, Generator
from functools import partial
from heapq import heapify, heappop, heappush, heapreplace
from itertools import count
from math import inf, nextafter
from operator import itemgetter
from types import FrameType, SimpleNamespace, TracebackType, coroutine
from typing import Any, ClassVar, NoReturn

import msgspec
import outcome
import trio
from trio import _file_io, _path, _threads, _timeouts
from trio._core import _thread_cache
from trio._core._asyncgens import AsyncGenerators
from trio._core._instrumentation import Instruments
from trio._core._ki import KIManager
from trio._core._run import DEADLINE_HEAP_MIN_PRUNE_THRESHOLD, GLOBAL_RUN_CONTEXT, CancelReason, Deadlines, Runner, Task
from trio._core._traps import WaitTaskRescheduled
from trio.lowlevel import Abort

from . import driving as running
from . import host_threads as threads
from .deadlines import Deadline
from .engine import TIMED_OUT
from .patches import Patch, for_hosts_with_real

__all__ = ["ENDLESS", "PATCHES", "FewInstruments", "HostGenerators", "HostRunner", "IdleTasks", "NoIO", "NoKI", "ResumeValue", "TrioWaiter"]
__all__ += ["OrderedDeadlines", "ParkedWakeup", "SleepTimer", "TimeLimit", "Timer"]
__all__ += ["from_thread_run", "from_thread_run_sync", "host_threads"]


ENDLESS = nextafter(inf, 0.0)
"""The largest finite number of seconds, which means no timeout."""

_DEADLINE = CancelReason(source="deadline")


class NoIO:
    """An I/O manager that delegates waiting to simulated sockets and rejects real descriptors."""

    def wait_readable(self, what: object) -> Awaitable[object]:
        """Wait until a simulated socket has something to read."""
        return self._waiting(what)("read")

    def wait_writable(self, what: object) -> Awaitable[object]:
        """Wait until a simulated socket has room, or is connected."""
        return self._waiting(what)("write")

    def notify_closing(self, what: object) -> None:
        """Fail the tasks that wait for a socket which is about to be closed."""
        interrupt = getattr(what, "interrupt", None)
        if interrupt is not None:
            interrupt()

    def _waiting(self, what: object) -> Callable[[str], Awaitable[None]]:
        wait: Callable[[str], Awaitable[None]] | None = getattr(what, "wait", None)
        return wait if wait is not None else self._none(f"waiting for {what!r}")

    def _none(self, name: str) -> Callable[[str], Awaitable[None]]:
        raise RuntimeError(f"{name}: a simulated host has no real descriptors; it has sockets of trio, host.send, host.receive, host.disk")

    def __getattr__(self, name: str) -> object:
        """Reject every other operation of an I/O manager."""
        return self._none(name)

    def statistics(self) -> object:
        """Return empty statistics for `trio.lowlevel.current_statistics`."""
        return SimpleNamespace(backend="simulated", tasks_waiting_read=0, tasks_waiting_write=0)

    def process_events(self, events: object) -> None:
        """Do nothing, because there are no I/O events."""

    def force_wakeup(self) -> None:
        """Do nothing, because the loop never sleeps."""

    def close(self) -> None:
        """Do nothing, because nothing was opened."""


class FewInstruments(dict[str, dict[trio.abc.Instrument, None]]):
    """trio's instruments in a plain dictionary, which is faster for the ten checks in each tick."""

    remove_instrument = Instruments.remove_instrument
    call = Instruments.call

    @property
    def data(self) -> FewInstruments:
        """The dictionary itself, under the name that trio's methods use."""
        return self

    def add_instrument(self, instrument: trio.abc.Instrument) -> None:
        """Activate an instrument.  Until the first one, the dictionary is empty, which allows the driver's fast path."""
        self.setdefault("_all", {})
        Instruments.add_instrument(self, instrument)  # type: ignore[arg-type]  # it has what that method uses


class IdleTasks(dict[tuple[float, int], Task]):
    """The tasks that wait in `trio.testing.wait_all_tasks_blocked`, keyed by `(cushion, id(task))`.

    trio uses a `SortedDict`, which is a hundred times slower to create.  Here ties are broken by insertion order, not by address.
    """

    def keys(self) -> list[tuple[float, int]]:  # type: ignore[override]  # trio indexes the result
        """Return the keys, shortest wait first."""
        return sorted(self, key=itemgetter(0))

    def peekitem(self, place: int) -> tuple[tuple[float, int], Task]:
        """Return the item at this position in sorted order."""
        key = self.keys()[place]
        return key, self[key]


class NoKI(KIManager):
    """A manager that ignores Ctrl-C, which goes to the code that drives the world."""

    def install(self, deliver_cb: object, restrict_keyboard_interrupt_to_checkpoints: bool) -> None:
        """Do not install a signal handler."""

    def close(self) -> None:
        """Do nothing, because nothing was installed."""


class HostRunner(Runner):
    """trio's runner, except that the `run_sync_soon` task starts only on first use.  Few programs need it.

    When the start is postponed, `postponed` is called with the number of tasks that would have been runnable.  `enclosed` holds the
    scopes that `trio_handlers.py` has put around running tasks.
    """

    __slots__ = ("enclosed", "postponed")

    postponed: Callable[[int], None]
    enclosed: dict[Task, trio.CancelScope]

    def task_exited(self, task: Task, result: outcome.Outcome[object]) -> None:
        """Handle the end of a task like trio, after a scope around the whole task has caught its cancellation."""
        if task in self.enclosed:
            error = self.enclosed.pop(task)._close(result.error if isinstance(result, outcome.Error) else None)
            result = outcome.Value(None) if error is None else outcome.Error(error)
        Runner.task_exited(self, task, result)

    def spawn_impl(self, async_fn: Any, args: Any, nursery: Any, name: object, **more: Any) -> Any:
        """Spawn a task like trio, but postpone the `run_sync_soon` task."""
        if name == _ENTRY_QUEUE:
            wakeup: Any = self.entry_queue.wakeup
            if not wakeup.rung:
                wakeup.begin = partial(Runner.spawn_impl, self, async_fn, args, nursery, name, **more)
                self.postponed(2)
                return None
        return Runner.spawn_impl(self, async_fn, args, nursery, name, **more)


class HostGenerators(AsyncGenerators):
    """trio's async generator support, adapted to the postponed `run_sync_soon` task and to shared hooks."""

    __slots__ = ()

    async def finalize_remaining(self, runner: Runner) -> None:
        """Start the `run_sync_soon` task if it was postponed, then finalize the remaining generators."""
        wakeup: Any = runner.entry_queue.wakeup
        wakeup.begin_postponed()
        await AsyncGenerators.finalize_remaining(self, runner)

    def close(self) -> None:
        """Leave the hooks installed, because all hosts share them.  See `_Generators` in `trio_driver.py`."""


_ENTRY_QUEUE = "<TrioToken.run_sync_soon task>"


class ParkedWakeup:
    """A replacement for trio's wakeup socket pair, which wakes the entry-queue task directly."""

    runner: Runner

    def __init__(self) -> None:
        self.parked: Task | None = None
        self.rung = False
        self.begin: Callable[[], Task] | None = None
        """A callable that starts the entry-queue task, if it was postponed."""

    async def wait_woken(self) -> None:
        """Wait until the entry queue has something in it."""
        if not self.rung:
            self.parked = trio.lowlevel.current_task()

            def abort(_: object) -> trio.lowlevel.Abort:
                self.parked = None
                return trio.lowlevel.Abort.SUCCEEDED

            await trio.lowlevel.wait_task_rescheduled(abort)
        self.rung = False

    def wakeup_thread_and_signal_safe(self) -> None:
        """Wake the entry-queue task."""
        if self.parked is not None:
            task, self.parked = self.parked, None
            self.runner.reschedule(task, outcome.Value(None))
        elif not self.begin_postponed():
            self.rung = True

    def begin_postponed(self) -> bool:
        """Start the entry-queue task if it was postponed, and return whether it was."""
        if self.begin is None:
            return False
        task, self.begin = self.begin(), None
        assert self.runner.main_task is not None
        task._counter = self.runner.main_task._counter + 0.5  # type: ignore[assignment]  # the age that it would have had
        return True

    def wakeup_on_signals(self) -> None:
        """Do nothing, because hosts get no real signals."""

    def close(self) -> None:
        """Do nothing, because nothing was opened."""


class HostThreads:
    """A replacement for trio's thread cache.  See `sim/runtime/host_threads.py`."""

    _idle_workers: ClassVar[dict[object, object]] = {}  # trio clears this after a fork
    thread = 0
    """The thread that drives a world."""

    def __init__(self) -> None:
        self.context: dict[str, Any] = {}
        """The driving thread's `GLOBAL_RUN_CONTEXT` as a dictionary, which is several times faster to read."""

    def start_thread_soon(
        self, call: Callable[[], object], deliver: Callable[[outcome.Outcome[object]], object], name: str | None = None
    ) -> None:
        """Run `call` until it blocks or returns, and pass its outcome to `deliver` when it finishes."""
        machine = running.machine()
        if machine is None and get_ident() != self.thread:
            _usual_threads.start_thread_soon(call, deliver, name)  # another thread runs trio, too
            return
        if machine is None or _only_files(sys._getframe(1)):
            deliver(outcome.capture(call))
        else:
            threads.start(machine, _deadlines(GLOBAL_RUN_CONTEXT.runner).slow_job(call), deliver, name)


def _only_files(frame: FrameType | None) -> bool:
    """Return True if the thread is for one of trio's file or path operations.  Those run inline on a simulated disk."""
    while frame is not None and frame.f_code.co_filename == _THREADS_FILE:
        frame = frame.f_back
    return frame is not None and frame.f_code.co_filename in _FILE_FILES


_usual_threads = _thread_cache.THREAD_CACHE
_THREADS_FILE = _threads.__file__
_FILE_FILES = (_path.__file__, _file_io.__file__)

host_threads = HostThreads()


class _Answer:
    """A one-item queue on which a host thread waits for the event loop's reply."""

    def __init__(self, thread: threads.HostThread) -> None:
        self._thread = thread
        self._there = trio.Event()
        self._answer: outcome.Outcome[Any] | None = None

    def put_nowait(self, answer: outcome.Outcome[Any]) -> None:
        """Store the reply and wake the thread."""
        self._answer = answer
        self._there.set()

    def get(self) -> outcome.Outcome[Any]:
        """Wait for the reply and return it."""
        self._thread.wait(self._there.wait)
        assert self._answer is not None
        return self._answer


def ask_from_thread(kind: type[_threads.Run[Any] | _threads.RunSync[Any]], function: Any, args: Any, token: Any) -> Any:
    """Run `function` in the event loop on behalf of a host thread, as `trio.from_thread` does."""
    message = kind(function, args)
    thread = threads.current()
    if thread is not None:
        object.__setattr__(message, "queue", _Answer(thread))
    return _threads._send_message_to_trio(token, message)


def from_thread_run(_machine: object, afn: Any, *args: Any, trio_token: Any = None) -> Any:
    """Replace `trio.from_thread.run` for hosts."""
    return ask_from_thread(_threads.Run, afn, args, trio_token)


def from_thread_run_sync(_machine: object, fn: Any, *args: Any, trio_token: Any = None) -> Any:
    """Replace `trio.from_thread.run_sync` for hosts."""
    return ask_from_thread(_threads.RunSync, fn, args, trio_token)


class OrderedDeadlines(Deadlines):
    """trio's deadline heap, with ties broken by insertion order instead of by address.  It holds timers as well as cancel scopes.

    A timer's heap entry is updated lazily, when it reaches the top.  Most operations finish long before their timeout and never touch the
    heap.
    """

    __slots__ = ("_arrival",)

    def __init__(self) -> None:
        super().__init__()
        self._arrival = count()

    def add(self, deadline: float, cancel_scope: trio.CancelScope) -> None:
        """Add the deadline of a cancel scope."""
        heappush(self._heap, (deadline, next(self._arrival), cancel_scope))
        self._active += 1

    def set(self, timer: Timer, deadline: float) -> None:
        """Set a timer's deadline, replacing its previous one."""
        timer.deadline, timer.arrival = deadline, next(self._arrival)
        entry = timer.entry
        if entry is None or deadline < entry[0]:
            self._active += entry is None
            timer.entry = entry = deadline, timer.arrival, timer
            heappush(self._heap, entry)  # type: ignore[misc]  # trio has only scopes there

    def slow_job(self, call: Callable[[], object]) -> Callable[[], object]:
        """Return the function that a worker thread runs for `call`.  Timing noise overrides this."""
        return call

    def next_deadline(self) -> float:
        """Return the earliest deadline, dropping stale entries."""
        heap: list[tuple[float, int, Any]] = self._heap
        while heap:
            entry = heap[0]
            deadline, arrival, what = entry
            if not isinstance(what, Timer):
                if deadline == what._registered_deadline:
                    return deadline
                heappop(heap)
            elif entry is not what.entry:
                heappop(heap)
            elif what.deadline == inf:
                heappop(heap)
                what.entry = None
                self._active -= 1
            elif arrival != what.arrival:
                what.entry = what.deadline, what.arrival, what
                heapreplace(heap, what.entry)
            else:
                return deadline
        return inf

    def expire(self, now: float) -> bool:
        """Cancel the scopes and fire the timers that are due.  Return True if there were any."""
        expired = False
        # The top entry may be stale, but it is a lower bound, so the cheap test usually suffices.
        while self._heap and self._heap[0][0] <= now and self.next_deadline() <= now:
            expired = True
            what: Any = heappop(self._heap)[2]
            if isinstance(what, Timer):
                what.deadline, what.entry = inf, None
                self._active -= 1
                what.ring()
            else:
                self._cancel_scope(what)
        if len(self._heap) > self._active * 2 + DEADLINE_HEAP_MIN_PRUNE_THRESHOLD:
            self._prune()
        return expired

    def _cancel_scope(self, scope: trio.CancelScope) -> None:
        """Cancel an open scope whose deadline has passed, as `CancelScope._cancel` does."""
        if scope._cancel_reason is None:
            scope._cancel_reason = _DEADLINE
        scope._cancel_called = True
        self.remove(scope._registered_deadline, scope)
        scope._registered_deadline = inf
        status = scope._cancel_status
        assert status is not None
        if status.effectively_cancelled or status._children or scope._cancel_reason is not _DEADLINE:
            status.recalculate()
            return
        status.effectively_cancelled = True
        for task in status._tasks:
            _abort_at_deadline(task)

    def _prune(self) -> None:
        """Drop all stale entries.  trio's version would drop the timers too."""
        kept: dict[int, tuple[float, int, Any]] = {}
        for entry in self._heap:
            deadline, _, what = entry
            if entry is what.entry if isinstance(what, Timer) else deadline == what._registered_deadline:
                kept.setdefault(id(what), entry)
        self._heap = [*kept.values()]
        heapify(self._heap)


def _abort_at_deadline(task: Task) -> None:
    """Cancel the wait of a task, if it waits.  Unlike trio, create the exception without raising and catching it."""
    if task._abort_func is None:
        return
    answer = task._abort_func(_raise_at_deadline)
    if type(answer) is not Abort:
        raise trio.TrioInternalError("abort function must return Abort enum")
    task._abort_func = None
    if answer is Abort.SUCCEEDED:
        task._runner.reschedule(task, outcome.Error(_create_cancelled(source="deadline")))


def _raise_at_deadline() -> NoReturn:
    raise _create_cancelled(source="deadline")


_create_cancelled: Callable[..., trio.Cancelled] = partial(type.__call__, trio.Cancelled)  # its metaclass forbids calling it


class Timer:
    """The base class of reusable timers.  See `OrderedDeadlines`.

    `deadline` is when the timer fires, `arrival` breaks ties, and `entry` is its current heap entry.  Only a run with timing noise sets
    `description`.
    """

    __slots__ = ("arrival", "deadline", "description", "entry")

    def __init__(self) -> None:
        self.deadline = inf
        self.arrival = 0
        self.description: Deadline | None = None
        self.entry: tuple[float, int, Timer] | None = None

    def silence(self) -> None:
        """Cancel the timer."""
        self.deadline = inf

    def ring(self) -> None:
        """Handle the expiry of the timer."""
        raise NotImplementedError


class SleepTimer(Timer):
    """An awaitable timer that implements sleeping without trio's cancel scope and exception."""

    __slots__ = ("_runner", "_task")

    def __init__(self, deadline: float) -> None:
        super().__init__()
        self._runner: Runner = GLOBAL_RUN_CONTEXT.runner
        self._task: Task | None = GLOBAL_RUN_CONTEXT.task
        _deadlines(self._runner).set(self, deadline)

    def __await__(self) -> Generator[object, Any, None]:
        given = yield WaitTaskRescheduled(self._leave)
        if given is not _WOKEN:
            given.unwrap()  # raises, if the task was cancelled
            raise RuntimeError("a sleeping task was rescheduled before its deadline")

    def ring(self) -> None:
        """Wake the sleeping task."""
        assert self._task is not None
        self._runner.reschedule(self._task, _WOKEN)  # type: ignore[arg-type]  # it is unwrapped

    def _leave(self, _: object) -> Abort:
        """Stop the timer because the task was cancelled."""
        self._task = None
        self.silence()
        return Abort.SUCCEEDED


async def sleep_until(_machine: object, real: Callable[[float], Awaitable[None]], deadline: float) -> None:
    """Replace `trio.sleep_until` with a version that wakes at the same time and in the same order, at a third of the cost."""
    if not trio.current_time() < deadline < inf:
        await real(deadline)
        return
    task: Task = GLOBAL_RUN_CONTEXT.task
    await SleepTimer(deadline)
    if task._cancel_status.effectively_cancelled:  # cancelled at the instant of waking
        await trio.lowlevel.checkpoint_if_cancelled()


class TrioWaiter(Timer):
    """The `Waiter` of a trio task.  After a wait that was not cancelled it returns to `unused`, so most waits allocate nothing."""

    __slots__ = ("_clock", "_deadlines", "_message", "_reschedule", "_task", "_unused")

    def __init__(self, runner: Runner, reschedule: Callable[[Task, Any], None], unused: list[TrioWaiter]) -> None:
        super().__init__()
        self._clock: Any = runner.clock
        self._deadlines = _deadlines(runner)
        self._reschedule = reschedule
        self._unused = unused
        self._message = WaitTaskRescheduled(self._leave)
        self._task: Task | None = None

    @coroutine
    def wait(self, seconds: float | None = None) -> Generator[object, Any, Any]:
        """Wait for `give`, or for `seconds`."""
        if seconds is not None and seconds < ENDLESS:
            clock = self._clock
            self._deadlines.set(self, clock.world.now + clock.clock.ahead + seconds)  # `current_time`, inlined
        self._task = host_threads.context["task"]
        given = yield self._message
        self.deadline, self._task = inf, None
        if type(given) is not ResumeValue:
            return given.unwrap()  # raises, if the task was cancelled
        self._unused.append(self)
        return given.value

    def give(self, value: object) -> bool:
        """Resume the waiting task.  Return False if no task is waiting."""
        task, self._task = self._task, None
        if task is None:
            return False
        self._reschedule(task, ResumeValue(value))
        return True

    def is_waiting(self) -> bool:
        """Return True while a task waits."""
        return self._task is not None

    def ring(self) -> None:
        """End the wait with `TIMED_OUT`."""
        self.give(TIMED_OUT)

    def _leave(self, _: object) -> Abort:
        """Forget the task because it was cancelled."""
        self.deadline, self._task = inf, None
        return Abort.SUCCEEDED


class TimeLimit(Timer):
    """A reusable `trio.fail_after` for the consecutive operations of one task: `async with limit(seconds):`.

    The operations share one cancel scope until one raises or times out, because a new scope costs a sixth of a short operation.  The scope
    has the deadline for `trio.current_effective_deadline`, but this timer cancels it.
    """

    __slots__ = ("_clock", "_deadlines", "_scope", "_seconds")

    def __init__(self) -> None:
        super().__init__()
        runner = GLOBAL_RUN_CONTEXT.runner
        self._clock: Any = runner.clock
        self._deadlines = _deadlines(runner)
        self._scope: trio.CancelScope | None = None
        self._seconds = 0.0

    def __call__(self, seconds: float) -> TimeLimit:
        """Set how long the next `with` may take."""
        self._seconds = seconds
        return self

    async def __aenter__(self) -> None:
        scope = self._scope
        if scope is None:
            scope = self._scope = trio.CancelScope()
            scope.__enter__()
        clock = self._clock
        scope._deadline = deadline = clock.world.now + clock.clock.ahead + self._seconds
        self._deadlines.set(self, deadline)

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        scope = self._scope
        assert scope is not None
        self.deadline = scope._deadline = inf
        if error is None and not scope._cancel_called:
            return
        self._scope = None
        scope.__exit__(kind, error, trace)
        if scope.cancelled_caught:
            raise trio.TooSlowError

    def ring(self) -> None:
        """Cancel the current operation."""
        assert self._scope is not None
        self._scope._cancel(_DEADLINE)


def _deadlines(runner: Runner) -> OrderedDeadlines:
    assert isinstance(runner.deadlines, OrderedDeadlines)
    return runner.deadlines


class ResumeValue(msgspec.Struct):
    """A cheaper `outcome.Value` for resuming a task, without the check against unwrapping twice."""

    value: object

    def unwrap(self) -> object:
        """Return the value."""
        return self.value


_WOKEN = ResumeValue(None)


PATCHES = (Patch(_timeouts, "sleep_until", sleep_until, for_hosts_with_real), Patch(trio, "sleep_until", sleep_until, for_hosts_with_real))
"""`trio.sleep` calls the first."""
