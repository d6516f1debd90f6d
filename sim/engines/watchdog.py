"""The watchdog, which interrupts a host that never yields.

A busy loop in a host's code lets no virtual time pass, so no virtual timeout can end it.  A daemon thread checks whether a world has been
in the same slice for too long.  If so, it raises an asynchronous exception in the driving thread, repeatedly, because the host
may catch it.  Unlike an interval timer, this needs no signal handler and works in any thread.

The watchdog cannot interrupt a C call that never returns, or nested endless loops that catch every exception.  Its verdict is the only part
of a run that depends on the machine's speed.  The limit is 10 s by default.  `KILLPOINT_WATCHDOG` sets it in seconds, and 0 disables it.
Time in a debugger does not count, nor does time in which the host waits for a core (`slice_clock.py`).
"""

import contextlib
import operator
import os
import sys
import threading
from _thread import get_ident
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from ..base.frames import is_program, locate_program, walk_host_frames
from ..cpython.thread_state import raise_in
from . import driving as running
from .slice_clock import SliceClock

if TYPE_CHECKING:
    from .engine import EngineHost, EngineWorld

__all__ = ["THREAD_YIELDS", "Alarm", "NeverYieldsError", "Watchdog", "call_and_interrupt", "interrupt_thread", "watchdog"]

THREAD_YIELDS = "ThreadYields"
"""The name of the `unknown` verdict of a run in which the interrupted thread may have waited for another one."""
INSIST = 0.02
"""The seconds between repeated exceptions in a slice that keeps running."""


class NeverYieldsError(BaseException):
    """Raised by the watchdog inside node code that does not return to its event loop."""


class Alarm(NamedTuple):
    """The host that the watchdog interrupted, its source location, and the program's lines on its stack."""

    machine: EngineHost
    where: str
    places: list[tuple[str, int, str]]
    had_ready_threads: bool
    """Read before the interrupt, which wakes the threads that wait for the interrupted one."""


def call_and_interrupt(call: Callable[[], None]) -> None:
    """Call a function that may never return, and interrupt it at its first loop or call.

    No Python bytecode runs between setting the asynchronous exception and the call.
    """
    thread = get_ident()
    steps = partial(raise_in, thread, NeverYieldsError), call
    error: BaseException | None = None
    with contextlib.suppress(NeverYieldsError):
        try:
            deque(map(operator.methodcaller("__call__"), steps), maxlen=0)
        except BaseException as raised:  # noqa: BLE001  # raised again below
            error = raised
        _drain_async_exception()
    if error is not None:
        raise error


def interrupt_thread(thread: int, ended: Callable[[], bool], *, times: int) -> None:
    """Interrupt another thread up to `times` times.  `ended` waits briefly and returns True once the thread has stopped."""
    for _ in range(times):
        raise_in(thread, NeverYieldsError)
        if ended():
            return


def _drain_async_exception() -> None:
    """Consume any pending asynchronous exception by letting it be raised here.

    Cancelling it with NULL would leave CPython checking for it at every call.
    """
    with contextlib.suppress(NeverYieldsError):
        raise_in(get_ident(), NeverYieldsError)
        while True:
            pass


class _Watch:
    """One watched world, and the seconds that were charged to its current slice."""

    __slots__ = ("alarm", "is_paused", "slices", "stuck", "thread", "world")

    def __init__(self, world: EngineWorld) -> None:
        self.world = world
        self.thread = get_ident()
        self.slices = -1
        self.stuck = 0.0
        self.is_paused = False
        self.alarm: Alarm | None = None

    def is_in_same_slice(self) -> bool:
        """Return True if the slice of the previous look is still running."""
        return self.world.running is not None and self.world.slices == self.slices

    def look(self, seconds: float, limit: float) -> bool:
        """Charge `seconds` to the slice.  Return True if it must be interrupted now."""
        machine, slices = self.world.running, self.world.slices
        if machine is None or slices != self.slices:
            self.slices, self.stuck = slices, 0.0
            return False
        if self.is_paused or running.stopped_by_debugger(self.world):
            return False
        self.stuck += seconds
        if self.stuck >= limit:
            self.alarm = self.alarm or Alarm(machine, _user_location(self.thread), _list_places(self.thread), machine.has_ready_threads())
        return self.stuck >= limit


class Watchdog:
    """The process's watchdog.  Its thread starts when the first world is watched."""

    def __init__(self) -> None:
        self.limit = _limit()
        self.alarmed = False
        """True if a slice was interrupted and its alarm has not been claimed."""
        self._lock = threading.Lock()
        self._watches: dict[EngineWorld, _Watch] = {}
        self._thread: threading.Thread | None = None
        self._never = threading.Event()

    def watch(self, world: EngineWorld) -> None:
        """Start watching a world that the current thread drives."""
        if self.limit <= 0:
            return
        with self._lock:
            self._watches[world] = _Watch(world)
            if self._thread is None or not self._thread.is_alive():  # a forked process has none
                self._thread = threading.Thread(target=self._patrol, name="killpoint watchdog", daemon=True)
                with contextlib.suppress(RuntimeError):  # no thread can start during interpreter shutdown
                    self._thread.start()

    def reset(self, world: EngineWorld) -> None:
        """Count the time of the world's current slice from now on."""
        watch = self._watches.get(world)
        if watch is not None:
            watch.slices = -1

    @contextlib.contextmanager
    def pausing(self, world: EngineWorld) -> Iterator[None]:
        """Count a slice's time only from the end of the block, in which the simulator works and no host's code runs."""
        watch = self._watches.get(world) or _Watch(world)
        watch.is_paused = True
        try:
            yield
        finally:
            self.reset(world)
            watch.is_paused = False

    def watches(self, world: EngineWorld) -> bool:
        """True while this world is being watched."""
        return world in self._watches

    def has_interrupted(self, world: EngineWorld) -> bool:
        """Return True if the world's current slice was interrupted.  Errors in the rest of that slice may be effects of the interrupt."""
        watch = self._watches.get(world)
        return watch is not None and watch.alarm is not None

    @contextlib.contextmanager
    def following(self, thread: int) -> Iterator[None]:
        """Direct the current thread's interrupts to `thread` inside the block."""
        here = get_ident()
        followed = [watch for watch in self._watches.values() if watch.thread == here]
        for watch in followed:
            watch.thread = thread
        try:
            yield
        finally:
            for watch in followed:
                watch.thread = here

    def unwatch(self, world: EngineWorld) -> Alarm | None:
        """Stop watching a world.  Return its unclaimed alarm, or None."""
        alarm = self.claim(world)
        with self._lock:
            self._watches.pop(world, None)
        return alarm

    def claim(self, world: EngineWorld) -> Alarm | None:
        """Return and clear the alarm of this world's last slice, if any.  No exception for it arrives afterwards."""
        if not self.alarmed:
            return None
        while True:
            try:
                with self._lock:
                    watch = self._watches.get(world)
                    alarm = watch.alarm if watch is not None else None
                    if watch is not None and alarm is not None:
                        watch.slices = -1
                        _drain_async_exception()
                        watch.alarm = None
                    self.alarmed = any(watch.alarm for watch in self._watches.values())
            except NeverYieldsError:
                continue  # the pending exception arrived here
            return alarm

    def expire(self) -> None:
        """Interrupt every slice that has been running since the previous call, whatever the limit.  Call it from another thread."""
        self._look(self.limit)

    def complaint(self) -> str:
        """Return the error message for an interrupted host."""
        how = "the environment variable KILLPOINT_WATCHDOG sets another limit in seconds, 0 none"
        why = "it spins in a loop that never waits, or that awaits only things that are ready"
        return f"the host computed for {self.limit:g} s of real time without yielding: {why}; {how}"

    def _patrol(self) -> None:
        clock = SliceClock()
        while True:
            seconds = INSIST if self.alarmed else max(min(self.limit / 4, 1.0), 0.01)
            self._never.wait(seconds)
            with self._lock:
                is_charged = any(watch.is_in_same_slice() for watch in self._watches.values())
            if is_charged:
                self._look(clock.charge(seconds))
            else:  # nearly always, and then no file is read
                clock.restart()
                self._look(0.0)

    def _look(self, seconds: float) -> None:
        with self._lock:
            for watch in self._watches.values():
                if watch.look(seconds, self.limit):
                    self.alarmed = True  # first, or the host could die of the exception before the alarm explains it
                    raise_in(watch.thread, NeverYieldsError)
            self.alarmed = any(watch.alarm for watch in self._watches.values())


def _limit() -> float:
    try:
        return float(os.environ.get("KILLPOINT_WATCHDOG", "10"))
    except ValueError:
        return 10.0


def _list_places(thread: int) -> list[tuple[str, int, str]]:
    frames = walk_host_frames(sys._current_frames().get(thread))
    return [
        (frame.f_code.co_filename, frame.f_lineno or 0, frame.f_code.co_name) for frame in frames if is_program(frame.f_code.co_filename)
    ]


def _user_location(thread: int) -> str:
    """Return `file:line in function` for the innermost user frame of a thread."""
    frame = sys._current_frames().get(thread)
    if frame is None:
        return "nowhere"
    return locate_program(frame) or f"{frame.f_code.co_filename}:{frame.f_lineno} in {frame.f_code.co_name}"


watchdog = Watchdog()
