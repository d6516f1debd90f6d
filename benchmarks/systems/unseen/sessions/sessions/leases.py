"""Both sides of a read lease: the owner's table and the edge's cache."""

from collections import defaultdict
from contextlib import asynccontextmanager

import trio

from sessions import rpc
from sessions.config import Config
from sessions.errors import Unavailable


class LeaseTable:
    """The edges that may hold each value. The table is in memory only."""

    def __init__(self, config: Config, topic: str, term: float):
        self.config = config
        self.topic = topic
        self.term = term
        self.holders: dict[str, dict[str, float]] = defaultdict(dict)
        self.locks: dict[str, trio.Lock] = defaultdict(trio.Lock)
        # Leases from before a restart are unknown. Writes wait until they have expired.
        self.writable_at = trio.current_time() + term

    def grant(self, name: str, edge: str) -> float:
        """Return how long the edge may cache the value. A value that is being changed gets no lease."""
        if self.locks[name].locked():
            return 0.0
        self.holders[name][edge] = trio.current_time() + self.term
        return self.term

    @asynccontextmanager
    async def exclusive(self, name: str):
        """Run the block while no edge holds the value."""
        lock = self.locks[name]
        deadline = trio.current_time() + self.config.write_wait
        with trio.move_on_at(deadline) as waiting:
            await trio.sleep_until(self.writable_at)
            await lock.acquire()
        if waiting.cancelled_caught:
            raise Unavailable("busy")
        try:
            with trio.move_on_at(deadline) as waiting:
                await self.recall_all(name)
            if waiting.cancelled_caught:
                raise Unavailable("busy")
            yield
        finally:
            lock.release()

    async def recall_all(self, name: str) -> None:
        async with trio.open_nursery() as nursery:
            for edge, expires in self.holders[name].items():
                nursery.start_soon(self.recall, name, edge, expires)
        del self.holders[name]

    async def recall(self, name: str, edge: str, expires: float) -> None:
        """Return once the edge has dropped the value, or its lease has expired."""
        with trio.move_on_at(expires):
            while True:
                try:
                    await rpc.call(edge, self.config.port, "invalidate", self.config.invalidate_timeout, topic=self.topic, name=name)
                    return
                except Unavailable:
                    await trio.sleep(0.1)


class LeasedCache:
    """An edge's copies of one owner's values."""

    def __init__(self, config: Config, edge: str, owner: str):
        self.config = config
        self.edge = edge
        self.owner = owner
        self.entries: dict[str, tuple[dict, float]] = {}
        self.invalidations = 0

    async def get(self, name: str) -> dict:
        now = trio.current_time()
        if name in self.entries:
            value, expires = self.entries[name]
            if now < expires:
                return value
            del self.entries[name]
        invalidations = self.invalidations
        try:
            reply = await rpc.call(self.owner, self.config.port, "fetch", self.config.fetch_timeout, name=name, edge=self.edge)
        except Unavailable as error:
            # A fetch changes nothing, so the caller's request is not in doubt.
            raise Unavailable(str(error)) from error
        # An invalidation can overtake the reply. The value then serves only this request.
        if reply["lease"] and invalidations == self.invalidations:
            self.entries[name] = reply["value"], now + reply["lease"] - self.config.lease_margin
        return reply["value"]

    def invalidate(self, name: str) -> None:
        self.invalidations += 1
        self.entries.pop(name, None)
