"""What a trio run is made of here instead of what it is made of elsewhere: no descriptors, no signals, no memory addresses."""

from __future__ import annotations

import sys
from _thread import get_ident
from collections.abc import Awaitable, Callable, Generator
from functools import partial
from heapq import heapify, heappop, heappush, heapreplace
from itertools import count
from math import inf, nextafter
from operator import itemgetter
from types import FrameType, SimpleNamespace, TracebackType
from typing import Any, ClassVar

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

from ..interpose import current as running
from ..interpose import threads

__all__ = ["ENDLESS", "Awaited", "Bell", "FewInstruments", "Given", "HostGenerators", "HostRunner", "IdleTasks", "NoIO", "NoKI"]
__all__ += ["SLEEPING", "OrderedDeadlines", "ParkedWakeup", "Parking", "TimeLimit", "Timer"]
__all__ += ["from_thread_run", "from_thread_run_sync", "host_threads"]


ENDLESS = nextafter(inf, 0.0)
"""Seconds: so many that nobody ever waits for their end."""


class NoIO:
    """An I/O manager without I/O: what can be waited for are simulated sockets, which do the waiting themselves."""

    def wait_readable(self, what: object) -> Awaitable[object]:
        """Wait until a simulated socket has something to read."""
        return self._waiting(what)("read")

    def wait_writable(self, what: object) -> Awaitable[object]:
        """Wait until a simulated socket has room, or is connected."""
        return self._waiting(what)("write")

    def notify_closing(self, what: object) -> None:
        """A socket is about to be closed."""
        interrupt = getattr(what, "interrupt", None)
        if interrupt is not None:
            interrupt()

    def _waiting(self, what: object) -> Callable[[str], Awaitable[None]]:
        wait: Callable[[str], Awaitable[None]] | None = getattr(what, "wait", None)
        return wait if wait is not None else self._none(f"waiting for {what!r}")

    def _none(self, name: str) -> Callable[[str], Awaitable[None]]:
        raise RuntimeError(f"{name}: a simulated host has no real descriptors; it has sockets of trio, host.send, host.receive, host.disk")

    def __getattr__(self, name: str) -> object:
        """Whatever trio's public functions ask an I/O manager for."""
        return self._none(name)

    def statistics(self) -> object:
        """For `trio.lowlevel.current_statistics`."""
        return SimpleNamespace(backend="simulated", tasks_waiting_read=0, tasks_waiting_write=0)

    def process_events(self, events: object) -> None:
        """There are none."""

    def force_wakeup(self) -> None:
        """Nobody sleeps."""

    def close(self) -> None:
        """Nothing was opened."""


class FewInstruments(dict[str, dict[trio.abc.Instrument, None]]):
    """trio's instruments in a plain dictionary: the loop asks ten times per tick whether there are any."""

    add_instrument = Instruments.add_instrument
    remove_instrument = Instruments.remove_instrument
    call = Instruments.call


class IdleTasks(dict[tuple[float, int], Task]):
    """Tasks in `trio.testing.wait_all_tasks_blocked`, by (seconds, memory address), which hardly any host ever has.

    trio keeps them in a `SortedDict`, which takes a hundred times as long to make.  Those that wait for as long end in the order in which
    they began to.
    """

    def keys(self) -> list[tuple[float, int]]:  # type: ignore[override]  # trio asks for the first by its place
        """Those that wait for the shortest time come first."""
        return sorted(self, key=itemgetter(0))

    def peekitem(self, place: int) -> tuple[tuple[float, int], Task]:
        """The one at this place among them."""
        key = self.keys()[place]
        return key, self[key]


class NoKI(KIManager):
    """Control-C belongs to whoever drives the world, never to a host."""

    def install(self, deliver_cb: object, restrict_keyboard_interrupt_to_checkpoints: bool) -> None:
        """Not for hosts."""

    def close(self) -> None:
        """Nothing was opened."""


class HostRunner(Runner):
    """trio's runner, but the task that runs what `run_sync_soon` is given begins when it is given something: hardly any program does.

    `postponed` is called instead of beginning it, with as many tasks as would run together then.
    """

    __slots__ = ("postponed",)

    postponed: Callable[[int], None]

    def spawn_impl(self, async_fn: Any, args: Any, nursery: Any, name: object, **more: Any) -> Any:
        """As trio's, except for that task."""
        if name == _ENTRY_QUEUE:
            wakeup: Any = self.entry_queue.wakeup
            if not wakeup.rung:
                wakeup.begin = partial(Runner.spawn_impl, self, async_fn, args, nursery, name, **more)
                self.postponed(2)
                return None
        return Runner.spawn_impl(self, async_fn, args, nursery, name, **more)


class HostGenerators(AsyncGenerators):
    """trio's async generators.  They end when the program has, and until then `run_sync_soon` works."""

    __slots__ = ()

    async def finalize_remaining(self, runner: Runner) -> None:
        """End them."""
        wakeup: Any = runner.entry_queue.wakeup
        wakeup.begin_postponed()
        await AsyncGenerators.finalize_remaining(self, runner)

    def close(self) -> None:
        """The program has ended.  The hooks stay, since they serve all hosts: see `_Generators` in `trio_driver.py`."""


_ENTRY_QUEUE = "<TrioToken.run_sync_soon task>"


class ParkedWakeup:
    """Stands in for the socket pair by which other threads wake a trio loop: here it wakes the entry-queue task directly."""

    runner: Runner

    def __init__(self) -> None:
        self.parked: Task | None = None
        self.rung = False
        self.begin: Callable[[], Task] | None = None
        """Begins the task, if it was postponed."""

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
        """Begin the entry-queue task, if that was postponed."""
        if self.begin is None:
            return False
        task, self.begin = self.begin(), None
        assert self.runner.main_task is not None
        task._counter = self.runner.main_task._counter + 0.5  # type: ignore[assignment]  # its age, had it begun with the program
        return True

    def wakeup_on_signals(self) -> None:
        """No signals come."""

    def close(self) -> None:
        """Nothing was opened."""


class HostThreads:
    """Takes the place of trio's cache of threads; see `sim/interpose/threads.py`."""

    _idle_workers: ClassVar[dict[object, object]] = {}  # which trio forgets in a process that was forked
    thread = 0
    """The thread that drives a world."""

    def __init__(self) -> None:
        self.context: dict[str, Any] = {}
        """Which runner and task are current there: what trio's `GLOBAL_RUN_CONTEXT` holds, which takes several times as long to ask."""

    def start_thread_soon(
        self, call: Callable[[], object], deliver: Callable[[outcome.Outcome[object]], object], name: str | None = None
    ) -> None:
        """Do it now, as far as it goes, and tell whoever waits."""
        machine = running.machine()
        if machine is None and get_ident() != self.thread:
            _usual_threads.start_thread_soon(call, deliver, name)  # another thread runs trio, too
            return
        if machine is None or _only_files(sys._getframe(1)):
            deliver(outcome.capture(call))
        else:
            threads.start(machine, call, deliver, name)


def _only_files(frame: FrameType | None) -> bool:
    """Whether it is trio that asks for a thread, for a file or a path: a simulated disk makes nobody wait, so none is needed."""
    while frame is not None and frame.f_code.co_filename == _THREADS_FILE:
        frame = frame.f_back
    return frame is not None and frame.f_code.co_filename in _FILE_FILES


_usual_threads = _thread_cache.THREAD_CACHE
_THREADS_FILE = _threads.__file__
_FILE_FILES = (_path.__file__, _file_io.__file__)

host_threads = HostThreads()


class _Answer:
    """Where a thread waits for what the event loop answers: the two methods of a queue that trio uses."""

    def __init__(self, thread: threads.HostThread) -> None:
        self._thread = thread
        self._there = trio.Event()
        self._answer: outcome.Outcome[Any] | None = None

    def put_nowait(self, answer: outcome.Outcome[Any]) -> None:
        """The event loop has done it."""
        self._answer = answer
        self._there.set()

    def get(self) -> outcome.Outcome[Any]:
        """Wait for it."""
        self._thread.wait(self._there.wait)
        assert self._answer is not None
        return self._answer


def ask_from_thread(kind: type[_threads.Run[Any] | _threads.RunSync[Any]], function: Any, args: Any, token: Any) -> Any:
    """What `trio.from_thread` does, for a thread of a host."""
    message = kind(function, args)
    thread = threads.current()
    if thread is not None:
        object.__setattr__(message, "queue", _Answer(thread))
    return _threads._send_message_to_trio(token, message)


def from_thread_run(_machine: object, afn: Any, *args: Any, trio_token: Any = None) -> Any:
    """As `trio.from_thread.run`."""
    return ask_from_thread(_threads.Run, afn, args, trio_token)


def from_thread_run_sync(_machine: object, fn: Any, *args: Any, trio_token: Any = None) -> Any:
    """As `trio.from_thread.run_sync`."""
    return ask_from_thread(_threads.RunSync, fn, args, trio_token)


class OrderedDeadlines(Deadlines):
    """trio's deadlines, but ties are broken by order of arrival and not by memory address, and there are timers besides cancel scopes.

    A timer's entry stays when it is silenced, and when it is set for later: it is brought up to date once it is the first.  So most
    operations, which end long before their time is up, cost the heap nothing.
    """

    __slots__ = ("_arrival",)

    def __init__(self) -> None:
        super().__init__()
        self._arrival = count()

    def add(self, deadline: float, cancel_scope: trio.CancelScope) -> None:
        """As trio's, with another tie-breaker."""
        heappush(self._heap, (deadline, next(self._arrival), cancel_scope))
        self._active += 1

    def set(self, timer: Timer, deadline: float) -> None:
        """Let a timer ring then, and no more at another time."""
        timer.deadline, timer.arrival = deadline, next(self._arrival)
        entry = timer.entry
        if entry is None or deadline < entry[0]:
            self._active += entry is None
            timer.entry = entry = deadline, timer.arrival, timer
            heappush(self._heap, entry)  # type: ignore[misc]  # trio has only scopes there

    def next_deadline(self) -> float:
        """The next one there is; drops entries that are out of date."""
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
        """Cancel scopes whose time is up, and let timers ring; True if there were any."""
        expired = False
        # The first entry may be out of date, but nothing is due before it: mostly that is all there is to know.
        while self._heap and self._heap[0][0] <= now and self.next_deadline() <= now:
            expired = True
            what: Any = heappop(self._heap)[2]
            if isinstance(what, Timer):
                what.deadline, what.entry = inf, None
                self._active -= 1
                what.ring()
            else:
                what._cancel(CancelReason(source="deadline"))  # which tells `remove`
        if len(self._heap) > self._active * 2 + DEADLINE_HEAP_MIN_PRUNE_THRESHOLD:
            self._prune()
        return expired

    def _prune(self) -> None:
        """Drop all entries that are out of date; trio's would take timers for such."""
        kept: dict[int, tuple[float, int, Any]] = {}
        for entry in self._heap:
            deadline, _, what = entry
            if entry is what.entry if isinstance(what, Timer) else deadline == what._registered_deadline:
                kept.setdefault(id(what), entry)
        self._heap = [*kept.values()]
        heapify(self._heap)


class Timer:
    """Something of a host that rings at a deadline unless it is silenced before, again and again: see `OrderedDeadlines`.

    `deadline` is when it rings, and `arrival` its place among those that do at the same moment; `entry` is what stands for it in the heap.
    """

    __slots__ = ("arrival", "deadline", "entry")

    def __init__(self) -> None:
        self.deadline = inf
        self.arrival = 0
        self.entry: tuple[float, int, Timer] | None = None

    def silence(self) -> None:
        """It is not to ring any more."""
        self.deadline = inf

    def ring(self) -> None:
        """The deadline has passed."""
        raise NotImplementedError


class Bell(Timer):
    """A deadline of one wait: what a cancel scope around it would be, at a quarter of the cost.

    It stands among the deadlines of a host as a scope does, so it rings at the same moment, and in the same order.
    """

    __slots__ = ("ring",)

    def __init__(self, runner: Runner, seconds: float, ring: Callable[[], None]) -> None:
        super().__init__()
        self.ring = ring  # type: ignore[method-assign]
        _deadlines(runner).set(self, runner.clock.current_time() + seconds)


class Nap(Timer):
    """The end of a task's sleep, for which trio has a cancel scope and an exception."""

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
            raise RuntimeError("a task that sleeps was rescheduled by somebody else")

    def ring(self) -> None:
        """It is time."""
        assert self._task is not None
        self._runner.reschedule(self._task, _WOKEN)  # type: ignore[arg-type]  # it is unwrapped

    def _leave(self, _: object) -> Abort:
        """The task is cancelled."""
        self._task = None
        self.silence()
        return Abort.SUCCEEDED


async def sleep_until(_machine: object, real: Callable[[float], Awaitable[None]], deadline: float) -> None:
    """As `trio.sleep_until`, and what `trio.sleep` does: it ends at the same moment, in the same order, and takes a third of the time."""
    if not trio.current_time() < deadline < inf:
        await real(deadline)
        return
    task: Task = GLOBAL_RUN_CONTEXT.task
    await Nap(deadline)
    if task._cancel_status.effectively_cancelled:  # at the very moment at which it would have ended
        await trio.lowlevel.checkpoint_if_cancelled()


class Awaited(Timer):
    """Something that one task at a time waits for, one thing after the other: each time `within`, `await`, `silence`.

    It is what `Bell` and `Parking` are together, without anything that would have to be made anew for each wait.
    """

    __slots__ = ("_clock", "_deadlines", "_message", "_reschedule", "_task")

    def __init__(self, runner: Runner, reschedule: Callable[[Task, Any], None]) -> None:
        super().__init__()
        self._clock: Any = runner.clock
        self._deadlines = _deadlines(runner)
        self._reschedule = reschedule
        self._message = WaitTaskRescheduled(self._leave)
        self._task: Task | None = None

    def within(self, seconds: float) -> None:
        """So long from now the wait ends with `trio.TooSlowError`, unless `silence` is called before; never after `ENDLESS` seconds."""
        if seconds < ENDLESS:
            clock = self._clock
            self._deadlines.set(self, clock.world.now + clock.clock.ahead + seconds)  # `current_time`, which costs a call

    def __await__(self) -> Generator[object, Any, Any]:
        self._task = host_threads.context["task"]
        given = yield self._message
        return given.value if type(given) is Given else given.unwrap()

    def give(self, value: Given | outcome.Error) -> bool:
        """Let the task go on with a value, or an error.  False if none waits."""
        task, self._task = self._task, None
        if task is not None:
            self._reschedule(task, value)
        return task is not None

    def ring(self) -> None:
        """It takes too long."""
        self.give(outcome.Error(trio.TooSlowError()))

    def _leave(self, _: object) -> Abort:
        """The task is cancelled."""
        self._task = None
        return Abort.SUCCEEDED


class TimeLimit(Timer):
    """`trio.fail_after` for what one task does one after the other: `with limit(seconds):`.

    All share one cancel scope, until one of them raises or takes too long: a scope of its own costs a sixth of a short operation.  It knows
    its deadline, for `trio.current_effective_deadline`, but it is this that cancels it.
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

    def __enter__(self) -> None:
        scope = self._scope
        if scope is None:
            scope = self._scope = trio.CancelScope()
            scope.__enter__()
        clock = self._clock
        scope._deadline = deadline = clock.world.now + clock.clock.ahead + self._seconds
        self._deadlines.set(self, deadline)

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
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
        """It takes too long."""
        assert self._scope is not None
        self._scope._cancel(CancelReason(source="deadline"))


def _deadlines(runner: Runner) -> OrderedDeadlines:
    assert isinstance(runner.deadlines, OrderedDeadlines)
    return runner.deadlines


class Given(msgspec.Struct):
    """A value for a task that is made runnable: what `outcome.Value` is, without a guard against being unwrapped twice."""

    value: object

    def unwrap(self) -> object:
        """The value."""
        return self.value


_WOKEN = Given(None)


class Parking:
    """A place where one task at a time waits to be rescheduled: `wait_task_rescheduled`, with one message for all waits.

    `task` is the one that waits; whoever reschedules it sets it to None.  What is given as `abort` answers to its cancellation instead.
    """

    __slots__ = ("_message", "task")

    def __init__(self, abort: Callable[[object], Abort] | None = None) -> None:
        self._message = WaitTaskRescheduled(abort or self._leave)
        self.task: Task | None = None

    def _leave(self, _: object) -> Abort:
        """The task is cancelled."""
        self.task = None
        return Abort.SUCCEEDED

    def __await__(self) -> Generator[object, Any, Any]:
        self.task = host_threads.context["task"]
        given = yield self._message
        return given.value if type(given) is Given else given.unwrap()


SLEEPING = ((_timeouts, "sleep_until", sleep_until), (trio, "sleep_until", sleep_until))
"""What is replaced for hosts, by (module, name, function).  `trio.sleep` calls the first."""
