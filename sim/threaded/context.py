"""Find the simulated thread that is running."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from typing import TYPE_CHECKING, Any

from ...properties._support.interruption import check_watcher
from ..engines.driving import in_debugger, outside

if TYPE_CHECKING:
    from .thread import SimThread

__all__ = ["as_real_thread", "for_threads", "here", "stop_if_halted"]


class _Here(threading.local):
    thread: SimThread | None = None


here = _Here()
"""`here.thread` is the calling simulated thread.  It is None in the world, in trio hosts and in real threads."""


def for_threads(real: Callable[..., Any], simulated: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function that calls `simulated(thread, ...)` in a simulated thread, and `real(...)` elsewhere."""

    @wraps(real, updated=())
    def either(*args: Any, **kwargs: Any) -> Any:
        thread = here.thread
        if thread is None or in_debugger():  # a debugger's locks and threads are real, or its waits would change the run
            return real(*args, **kwargs)
        return simulated(thread, *args, **kwargs)

    return either


@contextmanager
def as_real_thread() -> Iterator[None]:
    """Give the code inside the block real locks, pipes and threads, although a simulated thread calls it."""
    thread, here.thread = here.thread, None
    try:
        yield
    finally:
        here.thread = thread


@contextmanager
def _leave_host() -> Iterator[None]:
    with outside(), as_real_thread():  # a blocking program feeds the monitors from its own thread
        yield


check_watcher.outside_hosts = _leave_host  # the checkers cannot import the simulator


def stop_if_halted(*, pausable: bool = True) -> None:
    """Stop the calling thread on the spot if its host was just killed or paused.  After a kill, this does not return.

    `pausable` is false inside the network stack, whose state must not be left half updated.  The pause then starts at the next wait.
    """
    thread = here.thread
    if thread is not None and thread.engine.halted and (pausable or thread.engine.poisoned):
        thread.engine.runnable.appendleft(thread)
        thread.leave()
