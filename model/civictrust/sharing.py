"""Group commit: concurrent tasks share one disk sync."""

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
        self._running: trio.Event | None = None
        self._asked = 0
        self._served = 0

    async def __call__(self) -> None:
        """Return once everything written before this call is durable."""
        self._asked += 1
        mine = self._asked
        await trio.lowlevel.checkpoint()  # lets the other tasks of this batch join
        while self._served < mine:
            if self._running is None:
                await self._run_sync()
            else:
                await self._running.wait()

    async def _run_sync(self) -> None:
        """Sync for all calls so far.  Wake them together, because a lock would release them one by one and split their next batch."""
        running = self._running = trio.Event()
        serves = self._asked
        try:
            await self._sync()
            self._served = serves
        finally:
            self._running = None
            running.set()
