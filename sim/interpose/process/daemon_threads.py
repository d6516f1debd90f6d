"""Run the daemon threads of a trio host, which libraries start to sweep caches or to send metrics.

Each one is a host thread, like a call of `trio.to_thread.run_sync` that no task awaits.  It stops for good when the event loop ends.
Other threads are refused, because they would have to outlive the event loop.
"""

import threading
from collections.abc import Callable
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
    public._os_thread_handle = _Handle(alive)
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
        run_thread(machine, public, partial(public._context.run, public.run))
    finally:
        _INTERNALS._active[ident] = carrier
        running[:] = [thread for thread in running if thread is not public]
    alive.release()


def _deliver(result: outcome.Outcome[None]) -> None:
    """Crash the host after an exception that is not tolerated.  A task raises it, so that the starter cannot catch it."""
    if isinstance(result, outcome.Error):
        trio.lowlevel.spawn_system_task(_call_in_loop, result.unwrap)


PATCHES = (Patch(threading, "_start_joinable_thread", _start, for_hosts),)
