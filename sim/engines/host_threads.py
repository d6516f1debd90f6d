"""Host threads for `trio.to_thread.run_sync`.  They are real threads, but only one thread runs at a time.

The driving thread hands control to a host thread and waits until the call returns or blocks, in `time.sleep`, on a lock or on the event
loop.  A task in the host's event loop then waits on the call's behalf and resumes the thread.  Threads therefore wake in virtual time,
pause with their host, and never resume after a kill.  A call that does not block takes no virtual time.

Threads are reused.  When a world ends, an exception is raised in each blocked call to free its frames.
"""

import contextlib
import os
import sys
import threading
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from math import inf
from types import FrameType
from typing import TYPE_CHECKING, Any, ClassVar

import outcome
import trio

from ..base.frames import walk_frames
from ..cpython.tracing import Probe
from . import driving as running
from .busy_loops import BusyLoop
from .engine import Watch, Watched
from .watchdog import NeverYieldsError, interrupt_thread, watchdog

if TYPE_CHECKING:
    from .engine import EngineHost
    from .finalizers import BlockedThread

__all__ = ["HostThread", "current", "frames_awaited_by", "start", "wait_until_ready"]

Wait = Callable[[], Awaitable[object]]

_POLL_SECONDS = 1.0
"""The real seconds between checks that a thread is alive.  It is also the time that an interrupted thread gets to stop."""
_MAX_UNWINDS = 50
"""How often a call may block again during teardown before its thread is abandoned."""

_idle: list[HostThread] = []
os.register_at_fork(after_in_child=_idle.clear)  # threads do not survive a fork
_here = threading.local()


class _EndedError(BaseException):
    """Raised in a blocked call when its world ends."""


class HostThread:
    """A reusable thread that runs one call at a time, and only while the driving thread waits for it."""

    trace: ClassVar[Callable[..., Any] | None] = None
    """A trace function that each thread has during a call.  `sys.settrace` reaches only the thread that calls it."""

    def __init__(self) -> None:
        self._call: Callable[[], object] | None = None
        self._result: outcome.Outcome[object] | None = None
        self._wait: Wait | None = None
        self._ending = 0
        self._lost = False
        self.native_id: int | None = None
        """The id that the current call sees, once it has asked."""
        self.busy_loop = BusyLoop()
        # Create a real thread and real locks.  A Thread keeps a reference to `sys.stderr`, and a host's stream would keep its world alive.
        with running.outside(), contextlib.redirect_stderr(getattr(sys.stderr, "real", sys.stderr)):
            self._go = threading.Lock()
            self._back = threading.Lock()
            self._go.acquire()
            self._back.acquire()
            self._thread = threading.Thread(target=self._serve, name="killpoint host thread", daemon=True)
            self._thread.start()
            self._back.acquire()  # until the thread has made its probe

    def _serve(self) -> None:
        _here.thread = self
        self._probe = Probe()
        self._back.release()
        with contextlib.suppress(NeverYieldsError):  # a late watchdog error; the thread is not reused
            while True:
                self._go.acquire()
                assert self._call is not None
                call, self._call = self._call, None
                trace, usual = HostThread.trace, sys.gettrace()
                if trace is not None:
                    sys.settrace(trace)
                result = outcome.capture(call)
                if trace is not None:
                    sys.settrace(usual)
                del call  # before handing back control, because this may run finalizers
                self._result = result
                del result
                self._back.release()

    # -- called by the driving thread -------------------------------------------------------------

    def begin(self, call: Callable[[], object], name: str | None) -> Wait | None:
        """Start `call` and run it until it blocks or returns.  See `go_on`."""
        self._call, self._result = call, None
        self.native_id = None
        self.busy_loop = BusyLoop()
        self._thread.name = name or "host thread"
        return self.go_on()

    def go_on(self) -> Wait | None:
        """Resume the call.  Return an async function to await if it blocks, or None if it has finished and `result` is ready."""
        ident = self._thread.ident or 0
        self._wait = None
        with running.in_thread(ident, self._probe), watchdog.following(ident):
            self._go.release()
            try:
                alarms = 0
                while not self._back.acquire(timeout=_POLL_SECONDS):
                    alarms += watchdog.alarmed
                    if alarms > 1 or not self._thread.is_alive():
                        self._lost = True  # stuck in C code, or killed just after its call returned
                        self._result = outcome.Error(NeverYieldsError())
                        break
            except BaseException:  # such as Ctrl-C
                interrupt_thread(ident, partial(self._back.acquire, timeout=_POLL_SECONDS / 50), times=50)
                raise
        return self._wait

    def result(self) -> outcome.Outcome[object]:
        """Return the call's outcome and release the thread for reuse."""
        result, self._result = self._result, None
        assert result is not None
        if not self._lost and not (isinstance(result, outcome.Error) and isinstance(result.error, NeverYieldsError)):
            _idle.append(self)
        return result

    @property
    def is_ending(self) -> bool:
        """Whether the call is being unwound because its world has ended."""
        return bool(self._ending)

    def frames(self) -> list[FrameType]:
        """Return the frames of the thread, the outermost first."""
        top = sys._current_frames().get(self._thread.ident or 0)
        return list(walk_frames(top))[::-1]

    def end(self) -> None:
        """Unwind a blocked call because its world has ended."""
        self._ending = 1
        while self.go_on() is not None:
            if self._ending > _MAX_UNWINDS:
                return  # it swallows every exception, so abandon it
        self._ending = 0
        self.result()

    # -- called by the host thread ----------------------------------------------------------------

    def wait(self, wait: Wait) -> None:
        """Block this thread until the event loop has awaited `wait()`."""
        self._wait = wait
        self._back.release()
        self._go.acquire()
        if self._ending:
            self._ending += 1
            raise _EndedError

    def wait_until(self, ready: Callable[[], bool], several: Iterable[Watched], seconds: float | None) -> None:
        """Block until `ready()` is true, for at most `seconds`.  It is checked again after each event on one of `several`."""
        self.wait(partial(wait_until_ready, ready, several, seconds))

    def sleep(self, seconds: float) -> None:
        """Block for `seconds` by the host's clock."""
        self.wait(partial(trio.sleep, seconds))


def current() -> HostThread | None:
    """Return the calling thread of a trio host, or None for any other caller."""
    thread: HostThread | None = getattr(_here, "thread", None)
    return thread


async def wait_until_ready(ready: Callable[[], bool], several: Iterable[Watched], seconds: float | None) -> None:
    """Wait in a trio task until `ready()` is true, for at most `seconds`.  It is rechecked after each event on one of `several`."""
    machine = running.machine()
    assert machine is not None
    assert machine.handle is not None
    engine, lists = machine.handle.engine, [watched.watches for watched in several]
    with trio.move_on_after(inf if seconds is None else seconds):
        while not ready():
            waiter = engine.create_waiter()
            watch = Watch(waiter.give)
            for watches in lists:
                watches.append(watch)
            try:
                await waiter.wait()
            finally:
                for watches in lists:
                    watches.remove(watch)


def start(
    machine: EngineHost, call: Callable[[], object], deliver: Callable[[outcome.Outcome[Any]], object], name: str | None = None
) -> None:
    """Run `call` in a host thread and pass its outcome to `deliver`.  Call this from the host's event loop."""
    thread = _idle.pop() if _idle else HostThread()
    wait = thread.begin(call, name)
    if wait is None:
        deliver(thread.result())
    else:
        waiting = machine.world.finalizers.threads
        waiting[thread] = None
        try:
            trio.lowlevel.spawn_system_task(_follow, thread, wait, deliver, waiting, name=name)
        except RuntimeError:  # the system nursery is closed while trio finalizes async generators, but the outermost one is still open
            root = trio.lowlevel.current_root_task()
            assert root is not None
            root.child_nurseries[0].start_soon(_follow, thread, wait, deliver, waiting, name=name)


def frames_awaited_by(frame: FrameType) -> list[FrameType]:
    """Return the frames of the thread that `frame` waits for, the outermost first.  Most frames wait for none."""
    return frame.f_locals["thread"].frames() if frame.f_code is _follow.__code__ else []


async def _follow(
    thread: HostThread,
    wait: Wait | None,
    deliver: Callable[[outcome.Outcome[Any]], object],
    waiting: dict[BlockedThread, None],
) -> None:
    """Await each wait of a blocked call and resume the call, until it finishes."""
    while wait is not None:
        await wait()
        wait = thread.go_on()
    del waiting[thread]
    deliver(thread.result())
