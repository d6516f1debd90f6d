"""Simulated locks, on which `threading` and `queue` build their other primitives.

Only one thread runs at a time, so waiting for a real lock would deadlock.  A thread that waits for a simulated lock lets the rest of its
host run.  The event loop cannot do that.  If it waits with a timeout, the host pauses for that long.  If it waits without one, it gets an
error.  Locks that were created outside a host, such as at import, are real.
"""

import multiprocessing
import multiprocessing.synchronize
import queue
import threading
from _thread import LockType, RLock, allocate_lock
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn

import trio
from trio.lowlevel import checkpoint

from ...engines.patches import Patch, Real, for_hosts, for_hosts_class, for_hosts_with_real
from ...engines.refused_calls import refuse_blocking
from ...threaded import blocking as threads
from ...threaded.context import for_threads, here
from ...threaded.locks import LOCK_METHODS, RLOCK_METHODS
from ...threaded.timeouts import check_timeout
from .. import current as running

if TYPE_CHECKING:
    from ...engines.engine import Waiter
    from ...machine import Machine

__all__ = ["PATCHES", "HostLock", "create_lock"]


class _Turn:
    """A thread's place in the queue of a lock."""

    __slots__ = ("_machine", "_waiter", "come")

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._waiter: Waiter | None = None
        self.come = False

    def give(self) -> None:
        """Grant the lock to this thread and wake it."""
        self.come = True
        if self._waiter is not None and self._machine.engine is not None:
            self._waiter.give(None)

    async def wait(self, seconds: float) -> None:
        """Wait until the lock is granted, for at most `seconds`."""
        host = self._machine.handle
        with trio.move_on_after(seconds):
            if self.come or host is None:
                await checkpoint()
                return
            self._waiter = host.engine.create_waiter()
            await self._waiter.wait()


class HostLock:
    """A simulated `threading.Lock` that serves waiters in FIFO order."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._locked = False
        self._waiters: deque[_Turn] = deque()

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        """Acquire the lock like `threading.Lock.acquire`, waiting in virtual time.

        Raises:
            RuntimeError: The event loop would wait forever.
        """
        if timeout != -1:
            timeout = check_timeout(timeout, blocking)
        if not self._locked:
            self._locked = True
            return True
        return blocking and timeout != 0 and self._wait(float("inf") if timeout == -1 else timeout)

    def _wait(self, seconds: float) -> bool:
        thread = threads.current()
        if not isinstance(thread, threads.HostThread):
            if seconds == float("inf"):
                if self._machine.world.finalizers.threads:  # on a real machine, one of them might release the lock
                    refuse_blocking("waiting for a lock")
                what = f"the event loop of {self._machine.name} waits without a time-out for a lock that is taken"
                raise RuntimeError(f"{what}, which would deadlock: wait in trio.to_thread.run_sync, or use trio's own locks")
            self._machine.clock.block(seconds)
            return False
        waiter = _Turn(self._machine)
        self._waiters.append(waiter)
        try:
            thread.wait(lambda: waiter.wait(seconds))
        finally:
            if not waiter.come:
                self._waiters.remove(waiter)
        return waiter.come

    def release(self) -> None:
        """Release the lock, or pass it to the next waiter."""
        if not self._locked:
            raise RuntimeError("release unlocked lock")
        if self._waiters:
            self._waiters.popleft().give()
        else:
            self._locked = False

    def locked(self) -> bool:
        """Return True if the lock is held."""
        return self._locked

    def __enter__(self) -> bool:
        return self.acquire()

    def __exit__(self, *_: object) -> None:
        self.release()

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle '_thread.lock' object")

    def _at_fork_reinit(self) -> None:
        """Unlock the lock and forget its waiters."""
        self._locked = False
        self._waiters.clear()


def _for_both_engines(kind: Any, methods: dict[str, Callable[..., Any]]) -> Any:
    """Return a subclass of a lock that also works in the simulated threads of a threaded host."""
    return type(
        kind.__name__, (kind,), {name: for_threads(getattr(kind, name), each) for name, each in methods.items() if hasattr(kind, name)}
    )


_EitherLock = _for_both_engines(HostLock, LOCK_METHODS)
_EitherRLock = _for_both_engines(threading._PyRLock, RLOCK_METHODS)  # type: ignore[attr-defined]


def create_lock(machine: Machine) -> Any:
    """Return a lock for the calling host.  Threaded hosts use real locks, whose methods `threaded/locks.py` replaces."""
    if here.thread is None:
        return HostLock(machine)
    engine = here.thread.engine
    lock = _EitherLock(machine) if engine.may_run_trio else allocate_lock()
    engine.own_locks.add(lock)
    return lock


def _recursive(_machine: Machine, *_: Any) -> Any:
    """Return a reentrant lock for the calling host.  The pure-Python one is built on `create_lock`."""
    if here.thread is None:
        return threading._PyRLock()  # type: ignore[attr-defined]
    engine = here.thread.engine
    lock = _EitherRLock() if engine.may_run_trio else RLock()
    engine.own_locks.add(lock)
    return lock


def simple_queue(_machine: Machine, real: type) -> Any:
    """Return a `SimpleQueue` for the calling host.  The pure-Python one is built on `create_lock`."""
    if here.thread is not None and not here.thread.engine.may_be_trio:
        return real()
    return queue._PySimpleQueue()  # type: ignore[attr-defined]


def _create_semaphore(_machine: Machine, real: Real, *args: Any, **kwargs: Any) -> None:
    """Create a lock of `multiprocessing` as for the start method fork.  The others give it a name, and start a process to remove that."""
    real(*args, **kwargs | {"ctx": multiprocessing.get_context("fork")})


def _get_item(_machine: Machine, real: Real, fifo: object, block: bool = True, timeout: float | None = None) -> Any:
    """Call `get` of the pure-Python `SimpleQueue`, which lacks the real one's conversion of timeouts."""
    if block and timeout is not None and timeout > 0:
        timeout = check_timeout(timeout)
    return real(fifo, block, timeout)


class _LockMeta(type):
    def __call__(cls) -> Any:
        machine = running.machine()
        return allocate_lock() if machine is None else create_lock(machine)

    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, LockType | HostLock)

    def __subclasscheck__(cls, kind: type) -> bool:
        return kind is cls or issubclass(kind, LockType | HostLock)


class LockClass(metaclass=_LockMeta):
    """The replacement for `threading.Lock`, which is a class that `isinstance` and `|` accept.  Its methods serve as the spec of a mock."""

    acquire, release, locked = LockType.acquire, LockType.release, LockType.locked
    __enter__, __exit__ = LockType.__enter__, LockType.__exit__


PATCHES = (
    Patch(threading, "_allocate_lock", create_lock, for_hosts),
    Patch(threading, "Lock", LockClass),
    Patch(threading, "RLock", _recursive, for_hosts),
    Patch(multiprocessing.synchronize.SemLock, "__init__", _create_semaphore, for_hosts_with_real),
    Patch(vars(queue)["_PySimpleQueue"], "get", _get_item, for_hosts_with_real),
    Patch(queue, "SimpleQueue", simple_queue, for_hosts_class(vars(queue)["_PySimpleQueue"])),
)
