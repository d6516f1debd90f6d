"""Locks and `SimpleQueue` for simulated threads.

The objects stay the real ones, because modules create them at import and import their classes by name.  Their methods are replaced in the
C types instead.  The holder of a lock is recorded in the incarnation's table, so the real lock is never taken.  Waiters are served in
order.
"""

import _thread
import queue
import threading
from collections import deque
from collections.abc import Callable
from typing import Any

from ..engines.patches import Patch, patch_each
from .context import for_threads
from .thread import SimThread
from .timeouts import check_timeout

__all__ = ["LOCK_METHODS", "PATCHES", "RLOCK_METHODS", "Hold", "get_item", "put_item"]


class Hold:
    """A held lock: the thread that took it, how often, and the threads that wait for it.  `scoped` means that `with` took it."""

    __slots__ = ("count", "owner", "scoped", "waiters")

    def __init__(self, owner: SimThread) -> None:
        self.owner = owner
        self.count = 1
        self.scoped = owner.entering
        self.waiters: deque[SimThread] | None = None


def _acquire(thread: SimThread, lock: object, blocking: bool = True, timeout: float = -1) -> bool:
    if timeout != -1:
        timeout = check_timeout(timeout, blocking)
    _notify_observer(thread, lock, waits=bool(blocking))
    held = thread.engine.held
    hold = held.get(lock)
    if hold is None:
        held[lock] = Hold(thread)
        return True
    if not blocking or timeout == 0:
        thread.spin()
        return False
    waiters = hold.waiters = hold.waiters or deque()
    waiters.append(thread)
    try:
        return thread.wait_for(lambda: thread not in waiters, None if timeout == -1 else timeout, lock)
    finally:
        if thread in waiters:
            waiters.remove(thread)


def _notify_observer(thread: SimThread, lock: object, *, waits: bool) -> None:
    observer = thread.engine.world.noise.observer
    if observer is not None:
        observer.on_lock(thread, lock, waits=waits)


def _enter(thread: SimThread, lock: object) -> bool:
    thread.entering = True
    try:
        return _acquire(thread, lock)
    finally:
        thread.entering = False


def _release(thread: SimThread, lock: object, *_: object) -> None:
    held = thread.engine.held
    hold = held.get(lock)
    if hold is None:
        raise RuntimeError("release unlocked lock")
    if hold.waiters:
        hold.owner, hold.count = hold.waiters.popleft(), 1
        hold.scoped = hold.owner.entering
        hold.owner.wake()
    else:
        del held[lock]


def _is_locked(thread: SimThread, lock: object) -> bool:
    thread.count_check()
    return lock in thread.engine.held


def _reset(thread: SimThread, lock: object) -> None:
    thread.engine.held.pop(lock, None)


def _depth(thread: SimThread, lock: object) -> int:
    """Return how often the thread has acquired a reentrant lock."""
    hold = thread.engine.held.get(lock)
    return hold.count if hold is not None and hold.owner is thread else 0


def _acquire_reentrant(thread: SimThread, lock: object, blocking: bool = True, timeout: float = -1) -> bool:
    if _depth(thread, lock):
        if timeout != -1:
            check_timeout(timeout, blocking)
        _notify_observer(thread, lock, waits=False)
        thread.engine.held[lock].count += 1
        return True
    return _acquire(thread, lock, blocking, timeout)


def _release_reentrant(thread: SimThread, lock: object, *_: object) -> None:
    depth = _depth(thread, lock)
    if not depth:
        raise RuntimeError("cannot release un-acquired lock")
    if depth > 1:
        thread.engine.held[lock].count -= 1
    else:
        _release(thread, lock)


def _release_fully(thread: SimThread, lock: object) -> int:
    depth = _depth(thread, lock)
    _release(thread, lock)
    return depth


def _restore(thread: SimThread, lock: object, depth: int) -> None:
    _acquire(thread, lock)
    thread.engine.held[lock].count = depth


_real_put = queue.SimpleQueue.put


def put_item(thread: SimThread, fifo: queue.SimpleQueue[Any], item: object, block: bool = True, timeout: float | None = None) -> None:  # noqa: ARG001
    """Simulate `SimpleQueue.put`, which never blocks."""
    _real_put(fifo, item)
    for waiter in thread.engine.waiters.get(fifo, ()):
        waiter.wake()


def get_item(thread: SimThread, fifo: queue.SimpleQueue[Any], block: bool = True, timeout: float | None = None) -> object:
    """Simulate `SimpleQueue.get`."""
    if block and timeout is not None:
        if timeout < 0:
            raise ValueError("'timeout' must be a non-negative number")
        timeout = check_timeout(timeout)
    if block and timeout != 0 and fifo.empty():
        waiters = thread.engine.waiters.setdefault(fifo, [])
        waiters.append(thread)
        try:
            thread.wait_for(fifo.qsize, timeout, fifo)
        finally:
            waiters.remove(thread)
            if not waiters:
                thread.engine.waiters.pop(fifo, None)
    return fifo.get_nowait()


LOCK_METHODS: dict[str, Callable[..., Any]] = {
    "acquire": _acquire,
    "__enter__": _enter,
    "release": _release,
    "__exit__": _release,
    "locked": _is_locked,
    "acquire_lock": _acquire,
    "release_lock": _release,
    "locked_lock": _is_locked,
    "_at_fork_reinit": _reset,
}
RLOCK_METHODS: dict[str, Callable[..., Any]] = {
    "acquire": _acquire_reentrant,
    "__enter__": _acquire_reentrant,
    "release": _release_reentrant,
    "__exit__": _release_reentrant,
    "locked": _is_locked,
    "_is_owned": lambda thread, lock: _depth(thread, lock) > 0,
    "_recursion_count": _depth,
    "_release_save": _release_fully,
    "_acquire_restore": _restore,
}
_QUEUE_METHODS: dict[str, Callable[..., Any]] = {"put": put_item, "put_nowait": put_item, "get": get_item}


def _forward_to_lock(name: str) -> property:
    default: Any = vars(threading.Condition).get(name)

    def get(condition: Any) -> Any:
        return getattr(condition._lock, name, None) or default.__get__(condition)

    return property(get, lambda condition, method: vars(condition).__setitem__(name, method))


_FORWARDED = ("acquire", "release", "locked", "_release_save", "_acquire_restore", "_is_owned")
"""A `Condition` stores these bound methods of its lock.  Properties hide them, because they are real in a `Condition` from an import."""

PATCHES = (
    *patch_each(_thread.LockType, for_threads, LOCK_METHODS),
    *patch_each(_thread.RLock, for_threads, RLOCK_METHODS),
    *patch_each(queue.SimpleQueue, for_threads, _QUEUE_METHODS),
    *(Patch(threading.Condition, name, _forward_to_lock(name)) for name in _FORWARDED),
)
