"""Wait for one value, either in a plain thread or in an asyncio task.

The host interface is written once, as coroutines.  In a task they are awaited.  In a plain thread `run_to_end` runs them to the end,
because every wait inside parks the thread instead of suspending the coroutine.
"""

import asyncio
from collections.abc import Coroutine, Generator
from typing import Any

import trio

from ..engines.engine import TIMED_OUT
from .context import here
from .thread import SimThread

__all__ = ["DONE", "RequestTimeoutError", "ThreadWaiter", "calling_thread", "run_to_end"]


class RequestTimeoutError(TimeoutError, trio.TooSlowError):
    """`host.request` got no reply in time.  The request may have been applied."""


class _Done:
    def __await__(self) -> Generator[None]:
        yield from ()


DONE = _Done()
"""An awaitable that does not wait."""


def calling_thread() -> SimThread:
    """Return the calling simulated thread.

    Raises:
        RuntimeError: The caller is not one.
    """
    if here.thread is None:
        raise RuntimeError("this host runs threads or asyncio, so only its own code can use this method")
    return here.thread


def run_to_end(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Run a coroutine that is never suspended, and return its result."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("a coroutine was suspended outside an event loop")


class ThreadWaiter:
    """The `Waiter` of a thread or an asyncio task.  `give` can be called from anywhere, even before the wait."""

    def __init__(self) -> None:
        self._thread = calling_thread()
        loop: asyncio.AbstractEventLoop | None = asyncio._get_running_loop()
        self._future = None if loop is None else loop.create_future()
        self._value: object = TIMED_OUT

    def give(self, value: object) -> bool:
        """Store the value and wake the waiter."""
        self._value = value
        if self._future is None:
            self._thread.wake()
        elif not self._future.get_loop().is_closed():
            self._future.get_loop().call_soon_threadsafe(self._finish)
        return True

    def is_waiting(self) -> bool:
        """Return True until a value is given."""
        return self._value is TIMED_OUT

    def _finish(self) -> None:
        if self._future is not None and not self._future.done():
            self._future.set_result(None)

    async def wait(self, seconds: float | None = None) -> Any:
        """Wait for the value, or for `seconds`."""
        if self._future is None:
            self._thread.wait_for(lambda: self._value is not TIMED_OUT, seconds)
            return self._value
        timer = None if seconds is None else self._future.get_loop().call_later(seconds, self._finish)
        try:
            await self._future
        finally:
            if timer is not None:
                timer.cancel()
        return self._value
