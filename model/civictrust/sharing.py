"""Group commit: concurrent tasks share one disk sync."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

__all__ = ["SharedSync"]


class SharedSync:
    """Coalesces concurrent calls of `sync`.

    A call returns after a `sync` that started later than the call has finished.  Tasks that arrive during a sync therefore share the next
    one.  If `sync` raises, the task that ran it gets the error and the others try again.
    """

    def __init__(self, sync: Callable[[], Awaitable[None]]) -> None:
        self._sync = sync
        self._lock = trio.Lock()
        self._asked = 0
        self._served = 0

    async def __call__(self) -> None:
        """Return once everything written before this call is durable."""
        self._asked += 1
        mine = self._asked
        async with self._lock:
            if self._served < mine:
                serves = self._asked
                await self._sync()
                self._served = serves
