"""Threads of a host: what it gives to `trio.to_thread.run_sync` runs in a real one, and never at the same time as anything else.

The thread that drives the world hands over, and waits until the call has ended or waits for something: `time.sleep`, a lock, or an answer
of the event loop.  What it waits for is waited for by a task of the host's own event loop, which then lets the thread go on.  So others
of the host go on meanwhile, virtual time decides when a call wakes, a paused host's threads are paused, and those of a killed one never
go on.  A call that waits for nothing takes no virtual time.

Threads are used again.  Those that still wait when their world is over are ended: what they wait for raises, so that their frames are
freed.
"""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import traceback
from collections.abc import Awaitable, Callable
from functools import partial
from types import FrameType
from typing import TYPE_CHECKING, Any

import outcome
import trio

from ..runtime.watchdog import NeverYieldsError, break_off_in, watchdog
from . import current as running
from .tracing import Probe

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["HostThread", "block", "current", "frames_awaited_by", "start"]

Wait = Callable[[], Awaitable[object]]

_PATIENCE = 1.0
"""Seconds of real time between two looks whether a thread is still there, and for which one that is interrupted may go on."""
_ENOUGH = 50
"""How often a call that is to end may go on waiting; then its thread is left where it is."""

_idle: list[HostThread] = []
os.register_at_fork(after_in_child=_idle.clear)  # a forked process has none of them
_here = threading.local()


class _EndedError(BaseException):
    """Raised where a call waits whose world is over."""


class HostThread:
    """A thread that does one call after another, each time until it is told to go on."""

    def __init__(self) -> None:
        self._call: Callable[[], object] | None = None
        self._result: outcome.Outcome[object] | None = None
        self._wait: Wait | None = None
        self._ending = 0
        self._lost = False
        # A real thread, and real locks.  It keeps what `sys.stderr` is now, which would be that of a host, and its world with it.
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
        with contextlib.suppress(NeverYieldsError):  # of a call that has just ended; nobody uses this thread again
            while True:
                self._go.acquire()
                assert self._call is not None
                call, self._call = self._call, None
                result = outcome.capture(call)
                del call  # while nobody else runs: what is freed may have a finalizer
                self._result = result
                del result
                self._back.release()

    # -- for who drives the world -----------------------------------------------------------------

    def begin(self, call: Callable[[], object], name: str | None) -> Wait | None:
        """Do a call until it waits or has ended; see `go_on`."""
        self._call, self._result = call, None
        self._thread.name = name or "host thread"
        return self.go_on()

    def go_on(self) -> Wait | None:
        """Let the call go on.  Returns what it waits for, or None if it has ended: then `result` takes what came of it."""
        ident = self._thread.ident or 0
        self._wait = None
        with running.in_thread(ident, self._probe), watchdog.following(ident):
            self._go.release()
            try:
                alarms = 0
                while not self._back.acquire(timeout=_PATIENCE):
                    alarms += watchdog.alarmed
                    if alarms > 1 or not self._thread.is_alive():
                        self._lost = True  # in a call into C that does not return, or broken off when its call had just ended
                        self._result = outcome.Error(NeverYieldsError())
                        break
            except BaseException:  # Ctrl-C, for one
                break_off_in(ident, partial(self._back.acquire, timeout=_PATIENCE / 50), times=50)
                raise
        return self._wait

    def result(self) -> outcome.Outcome[object]:
        """What came of the call; others may use the thread from now on."""
        result, self._result = self._result, None
        assert result is not None
        if not self._lost and not (isinstance(result, outcome.Error) and isinstance(result.error, NeverYieldsError)):
            _idle.append(self)
        return result

    def frames(self) -> list[FrameType]:
        """Return the frames of the thread, the outermost first."""
        top = sys._current_frames().get(self._thread.ident or 0)
        return [frame for frame, _line in traceback.walk_stack(top)][::-1] if top is not None else []

    def end(self) -> None:
        """The world of a call that waits is over."""
        self._ending = 1
        while self.go_on() is not None:
            if self._ending > _ENOUGH:
                return  # it catches everything, and is never told again
        self._ending = 0
        self.result()

    # -- for the call -----------------------------------------------------------------------------

    def wait(self, wait: Wait) -> None:
        """Let others go on until this has been awaited."""
        self._wait = wait
        self._back.release()
        self._go.acquire()
        if self._ending:
            self._ending += 1
            raise _EndedError


def current() -> HostThread | None:
    """The thread of a host that this is, if it is one."""
    return getattr(_here, "thread", None)


def block(machine: Machine, seconds: float) -> None:
    """A program blocks for so long: in a thread others of its host go on, elsewhere the host stands still."""
    thread = current()
    if thread is None:
        machine.clock.block(seconds)
    else:
        thread.wait(partial(trio.sleep, seconds))


def start(
    machine: Machine, call: Callable[[], object], deliver: Callable[[outcome.Outcome[Any]], object], name: str | None = None
) -> None:
    """Do a call in a thread of a host, from within its event loop, and tell whoever waits for it."""
    thread = _idle.pop() if _idle else HostThread()
    wait = thread.begin(call, name)
    if wait is None:
        deliver(thread.result())
    else:
        waiting = machine.world.estate.threads
        waiting[thread] = None
        trio.lowlevel.spawn_system_task(_follow, thread, wait, deliver, waiting, name=name)


def frames_awaited_by(frame: FrameType) -> list[FrameType]:
    """Return the frames of the thread that `frame` waits for, the outermost first.  Most frames wait for none."""
    return frame.f_locals["thread"].frames() if frame.f_code is _follow.__code__ else []


async def _follow(
    thread: HostThread,
    wait: Wait | None,
    deliver: Callable[[outcome.Outcome[Any]], object],
    waiting: dict[HostThread, None],
) -> None:
    """Wait for what a call waits for, until it has ended."""
    while wait is not None:
        await wait()
        wait = thread.go_on()
    del waiting[thread]
    deliver(thread.result())
