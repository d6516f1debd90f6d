"""Run the daemon threads of a trio host, which libraries start to sweep caches or to send metrics.

Each one is a host thread, like a call of `trio.to_thread.run_sync` that no task awaits.  It stops for good when the event loop ends.
Other threads are refused, because they would have to outlive the event loop.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable
from contextvars import Context
from functools import partial
from typing import TYPE_CHECKING, Any

import outcome
import trio

from ...engines import host_threads
from ...engines.patches import Patch, for_hosts
from ...engines.process_state import state_of
from ...engines.refused_calls import note_refusal
from .mutexes import HostLock
from .thread_errors import run_thread
from .unsupported import describe_caller

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES"]

_INTERNALS: Any = threading
_HANDLE = {11: "_tstate_lock", 12: "_tstate_lock", 13: "_handle"}.get(sys.version_info.minor, "_os_thread_handle")
_ADVICE = "use a daemon thread or trio.to_thread.run_sync, or make the program a plain `def main(host)`"


class _Handle:
    """The end of a thread, as `Thread.join` and `Thread.is_alive` see it.  `lock` is held until then."""

    def __init__(self, lock: HostLock) -> None:
        self._lock = lock

    def is_done(self) -> bool:
        return not self._lock.locked()

    def join(self, timeout: float | None = None) -> None:
        if self._lock.acquire(timeout=-1 if timeout is None else timeout):
            self._lock.release()

    # Before Python 3.13 the handle is a lock.  This one is never held, so several threads can join at once.

    def acquire(self, blocking: bool, timeout: float) -> bool:
        if blocking:
            self.join(timeout)
        return self.is_done()

    def release(self) -> None:
        pass

    def locked(self) -> bool:
        return False


def _start(machine: Machine, bootstrap: Callable[[], object], *_: Any, **__: Any) -> None:
    """Start the `Thread` whose method `bootstrap` is.  It runs until it first waits."""
    public: Any = getattr(bootstrap, "__self__", None)
    if not isinstance(public, threading.Thread) or not public.daemon:
        message = f"{machine.name} is a simulated host: it has no threads that outlive trio's event loop; {_ADVICE}{describe_caller()}"
        raise note_refusal(RuntimeError(message), "threading.Thread")
    start = partial(host_threads.start, machine, partial(_run, machine, public, _mark_started(machine, public)), _deliver, public.name)
    caller = host_threads.current()
    if caller is None:
        start()
    else:
        caller.wait(partial(_call_in_loop, start))
    state_of(machine).note_daemon(public)


def _mark_started(machine: Machine, public: Any) -> HostLock:
    """Make a `Thread` look alive until the returned lock is released."""
    alive = HostLock(machine)
    alive.acquire()
    setattr(public, _HANDLE, _Handle(alive))
    del _INTERNALS._limbo[public]
    public._started.set()
    state_of(machine).daemon_threads.append(public)
    state_of(machine).note_daemon(public)
    return alive


async def _call_in_loop(function: Callable[[], None]) -> None:
    function()


def _run(machine: Machine, public: Any, alive: HostLock) -> None:
    """Call `run`, during which `threading.current_thread` returns the program's object."""
    running = state_of(machine).daemon_threads
    ident = public._ident = threading.get_ident()
    public._native_id = threading.get_native_id()
    carrier, _INTERNALS._active[ident] = _INTERNALS._active[ident], public
    try:
        context = public._context if sys.version_info >= (3, 14) else Context()
        run_thread(machine, public, partial(context.run, public.run))
    finally:
        _INTERNALS._active[ident] = carrier
        running[:] = [thread for thread in running if thread is not public]
    alive.release()


def _deliver(result: outcome.Outcome[None]) -> None:
    """Crash the host after an exception that is not tolerated.  A task raises it, so that the starter cannot catch it."""
    if isinstance(result, outcome.Error):
        trio.lowlevel.spawn_system_task(_call_in_loop, result.unwrap)


_STARTERS = ("_start_new_thread", "_start_joinable_thread")

PATCHES = tuple(Patch(threading, name, _start, for_hosts) for name in _STARTERS if hasattr(threading, name))
