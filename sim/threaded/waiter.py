"""Wait for one value, either in a plain thread or in an asyncio task.

The host interface is written once, as coroutines.  In a task they are awaited.  In a plain thread `call_or_await` runs them to the end,
because every wait inside parks the thread instead of suspending the coroutine.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any

from .context import here
from .thread import SimThread

__all__ = ["Waiter", "call_or_await", "calling_thread"]


def calling_thread() -> SimThread:
    """Return the calling simulated thread.

    Raises:
        RuntimeError: The caller is not one.
    """
    if here.thread is None:
        raise RuntimeError("this host runs threads or asyncio, so only its own code can use this method")
    return here.thread


def call_or_await(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Return the coroutine if the caller is in an asyncio loop.  Otherwise run it, and return its result."""
    if asyncio._get_running_loop() is not None:
        return coroutine
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("a coroutine was suspended outside an event loop")


class Waiter:
    """A one-time wait of the thread or task that creates it.  `give` can be called from anywhere."""

    def __init__(self) -> None:
        self._thread = calling_thread()
        loop: asyncio.AbstractEventLoop | None = asyncio._get_running_loop()
        self._future = None if loop is None else loop.create_future()
        self.given = False
        self.value: Any = None

    def give(self, value: object) -> None:
        """Store the value and wake the waiter.  The caller must run the host afterwards, unless it is running."""
        self.given, self.value = True, value
        if self._future is None:
            self._thread.wake()
        elif not self._future.get_loop().is_closed():
            self._future.get_loop().call_soon_threadsafe(self._finish)

    def _finish(self) -> None:
        if self._future is not None and not self._future.done():
            self._future.set_result(None)

    async def wait(self, seconds: float | None = None) -> bool:
        """Wait for the value.  Return False if `seconds` pass first."""
        if self._future is None:
            return self._thread.wait_for(lambda: self.given, seconds)
        timer = None if seconds is None else self._future.get_loop().call_later(seconds, self._finish)
        try:
            await self._future
        finally:
            if timer is not None:
                timer.cancel()
        return self.given
