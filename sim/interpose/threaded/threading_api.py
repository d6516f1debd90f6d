"""`threading.Thread`, thread identities and executors for simulated threads."""

import _thread
import os
import sys
import threading
import weakref
from collections.abc import Callable, Container
from concurrent.futures import ThreadPoolExecutor
from concurrent.futures.thread import _worker
from functools import partial
from queue import SimpleQueue
from typing import Any

from ...engines.patches import Patch, patch_each
from ...engines.process_state import state_of
from ...engines.refused_calls import note_refusal
from ...threaded.context import for_threads, here
from ...threaded.flag_loops import watch_start
from ...threaded.thread import SimThread
from ...threaded.timeouts import check_timeout
from ..current import machine_of
from ..packages.anyio_backend import find_anyio_idle_waits, slow_anyio_worker
from ..process.thread_errors import run_thread
from .jobs import slow_job
from .native_ids import find_native_id

__all__ = ["IDENTITY", "PATCHES", "hash_by_age"]

_POOL_SIZE = 8
"""The default size of an executor.  The real default depends on the number of processors."""

_REAL = dict(vars(threading.Thread))
_init_pool, _real_submit = ThreadPoolExecutor.__init__, ThreadPoolExecutor.submit


def hash_by_age(thing: Any) -> int:
    """Hash an object by the order of first use in its incarnation, so that sets of such objects have a repeatable order."""
    try:
        number: int = thing._killpoint_hash
    except AttributeError:
        thread = here.thread
        if thread is None:
            return object.__hash__(thing)
        number = thing._killpoint_hash = thread.engine.count("hash")
    return number


def _public(thread: SimThread) -> threading.Thread:
    """Return the `Thread` object of a simulated thread, creating one for the main thread and for operations."""
    if thread.public is None:
        name = "MainThread" if thread is thread.engine.main else f"Operation-{thread.engine.count('operation')}"
        public = object.__new__(threading._MainThread if thread is thread.engine.main else threading.Thread)  # type: ignore[attr-defined]
        thread.public = public
        _REAL["__init__"](public, name=name, daemon=False)
        _attach(thread, public)
    return thread.public


def _attach(thread: SimThread, public: Any) -> None:
    thread.public, thread.daemon = public, public.daemon
    public._simulated, public._ident, public._native_id = thread, thread.ident, find_native_id(machine_of(thread.engine), thread)
    public._started.set()


def _start(thread: SimThread, public: Any) -> None:
    if not public._initialized:
        raise RuntimeError("thread.__init__() not called")
    if public._started.is_set():
        raise RuntimeError("threads can only be started once")
    context = public._context
    run = public.run if context is None else partial(context.run, public.run)
    started = thread.engine.spawn(partial(run_thread, machine_of(thread.engine), public, run))
    started.idle_waits = _find_idle_waits(public)
    _attach(started, public)
    thread.engine.may_be_trio = False
    if thread.engine.machine.delays is not None:
        slow_anyio_worker(public)
    if started.daemon and started.idle_waits is None:
        started.on_wait = partial(state_of(thread.engine.machine).note_daemon, public)
        started.on_wait()
    watch_start(thread, started)
    thread.yield_to_others()


def _find_idle_waits(public: Any) -> Container[object] | None:
    """Return `SimThread.idle_waits` for a new thread."""
    if getattr(public, "_target", None) is _worker:
        return [argument for argument in public._args if isinstance(argument, SimpleQueue)]
    return find_anyio_idle_waits(public)


_real_get_ident = _thread.get_ident
_real_repr = threading.Thread.__repr__


def _get_ident(thread: SimThread) -> int:
    """Simulate `_thread.get_ident`.  The import system gets the real one, because all hosts share its locks."""
    is_import = sys._getframe(2).f_code.co_filename.startswith("<frozen importlib")
    return _real_get_ident() if is_import else thread.ident


def _start_raw(thread: SimThread, function: Callable[..., object], args: tuple[Any, ...], kwargs: dict[str, Any] | None = None) -> int:
    """Simulate `_thread.start_new_thread`, whose threads do not keep the process alive."""
    if not callable(function):
        raise TypeError("first arg must be callable")
    if not isinstance(args, tuple):
        raise TypeError("2nd arg must be a tuple")
    if not isinstance(kwargs, dict | None):
        raise TypeError("optional 3rd arg must be a dictionary")
    public = threading.Thread(target=function, args=args, kwargs=kwargs, daemon=True)
    _start(thread, public)
    return public.ident or 0


def _join(thread: SimThread, public: Any, timeout: float | None = None) -> None:
    other: SimThread | None = getattr(public, "_simulated", None)
    if other is None:
        if public._started.is_set():
            message = "a simulated host cannot join a real thread; start the thread in the host's program"
            raise note_refusal(RuntimeError(message), "threading.Thread.join")
        raise RuntimeError("cannot join thread before it is started")
    if other is thread:
        raise RuntimeError("cannot join current thread")
    if timeout is not None and not other.done:
        timeout = check_timeout(max(timeout, 0))
    other.joiners.append(thread)
    try:
        thread.wait_for(lambda: not _is_alive(thread, public), timeout, other)
    finally:
        other.joiners.remove(thread)


def _is_alive(thread: SimThread, public: Any) -> bool:
    # A thread of an earlier incarnation can be reached through module globals.
    other: SimThread | None = getattr(public, "_simulated", None)
    return other is not None and not other.done and other.engine is thread.engine


def _describe(thread: SimThread, public: Any) -> str:
    """Simulate `Thread.__repr__`, which asks the operating system whether the thread has ended."""
    text: str = _real_repr(public)
    if not hasattr(public, "_simulated") or _is_alive(thread, public):
        return text
    name, _, rest = text.rpartition(", started")
    return f"{name}, stopped{rest}"


def _check_alive(thread: SimThread, public: Any) -> bool:
    thread.count_check()
    return _is_alive(thread, public)


def _create_pool(
    thread: SimThread, pool: ThreadPoolExecutor, max_workers: int | None = None, thread_name_prefix: str = "", *args: Any, **kwargs: Any
) -> None:
    prefix = thread_name_prefix or f"ThreadPoolExecutor-{thread.engine.count('pool') - 1}"
    _init_pool(pool, _POOL_SIZE if max_workers is None else max_workers, prefix, *args, **kwargs)


def _submit(thread: SimThread, pool: Any, /, *args: Any, **kwargs: Any) -> Any:
    # An executor in a module global serves all hosts, and outlives their processes.  Each has its own workers and queued calls.
    machine = machine_of(thread.engine)
    if getattr(pool, "_killpoint_engine", lambda: None)() is not thread.engine:
        vars(pool).setdefault("_killpoint_real", (pool._threads, pool._work_queue, pool._idle_semaphore))
        thread.engine.at_teardown.append(partial(_restore_pool, weakref.ref(pool)))
        pool._killpoint_engine = weakref.ref(thread.engine)
        pools = state_of(machine).thread_pools
        if pool not in pools:
            pools[pool] = set(), SimpleQueue(), threading.Semaphore(0)
        pool._threads, pool._work_queue, pool._idle_semaphore = pools[pool]
    if args:
        args = (machine.world.lifetimes.watch_job(machine, args[0]), *args[1:])
    if machine.delays is not None and args:
        args = (slow_job(thread, args[0]), *args[1:])
    return _real_submit(pool, *args, **kwargs)


def _restore_pool(reference: Callable[[], Any]) -> None:
    """Give an executor its real workers back.  Code outside hosts would otherwise wait for simulated ones."""
    pool = reference()
    if pool is not None and "_killpoint_real" in vars(pool):
        pool._threads, pool._work_queue, pool._idle_semaphore = vars(pool).pop("_killpoint_real")
        del pool._killpoint_engine


_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "get_ident": lambda thread: thread.ident,
    "current_thread": _public,
    "main_thread": lambda thread: _public(thread.engine.main),
    "enumerate": lambda thread: [_public(each) for each in (*thread.engine.threads, *thread.engine.shelved)],
    "active_count": lambda thread: len(thread.engine.threads) + len(thread.engine.shelved),
    "_newname": lambda thread, template: template % thread.engine.count("thread"),
}

IDENTITY = tuple(Patch(threading, name, function, for_threads) for name, function in _FUNCTIONS.items())
"""The patches of functions of `threading`.  Programs often import these by name, so every world installs them."""

PATCHES = (
    *patch_each(_thread, for_threads, {"start_new_thread": _start_raw, "get_ident": _get_ident}),
    *patch_each(os, for_threads, {"sched_yield": lambda thread: thread.sleep(0)}),
    Patch(threading.Thread, "start", _start, for_threads),
    Patch(threading.Thread, "_set_os_name", lambda _thread, _public: None, for_threads),
    Patch(threading.Thread, "__repr__", _describe, for_threads),
    Patch(threading.Thread, "join", _join, for_threads),
    Patch(threading.Thread, "is_alive", _check_alive, for_threads),
    Patch(ThreadPoolExecutor, "__init__", _create_pool, for_threads),
    Patch(ThreadPoolExecutor, "submit", _submit, for_threads),
    Patch(threading.Thread, "__hash__", hash_by_age),
)
