"""A reader fills a look-aside cache with an old value after a writer has invalidated the entry.

Source: Nishtala et al., "Scaling Memcache at Facebook", NSDI 2013, section 3.2.1, which introduces leases against stale sets.
"""

from functools import partial
from types import MappingProxyType

from killpoint import Client, Host, Scenario, faults, operation
from killpoint.properties import CounterBounds


async def database(host: Host) -> None:
    """Count the distinct likes of a post."""
    likes = set()
    while True:
        message = await host.receive()
        if message.body != "count":
            likes.add(message.body)
        message.reply(len(likes))


async def cache(host: Host, *, checks_leases: bool = True) -> None:
    """Cache the count. Each reply holds the cached value and a lease, which the next deletion cancels."""
    cached, lease = None, 0
    while True:
        message = await host.receive()
        match message.body:
            case "delete":
                cached, lease = None, lease + 1
            case ("set", value, presented):
                if presented == lease or not checks_leases:
                    cached = value
        message.reply((cached, lease))


class Good(Scenario):
    """The cache drops a set whose lease was cancelled. A read therefore includes every acknowledged like."""

    hosts = MappingProxyType({"database": database, "cache": cache})
    tolerates = 1
    faults = faults.partitions() | faults.delays() | faults.pauses()
    properties = (CounterBounds(),)

    @operation(timeout=3)
    async def inc(self, client: Client) -> None:
        """Store a like, and then invalidate the cached count."""
        await client.request("database", client.random.randbytes(8), timeout=1)
        await client.request("cache", "delete", timeout=1)

    @operation(final=True, weight=1, timeout=3)
    async def read(self, client: Client) -> int:
        """Return the cached count. After a miss, ask the database and fill the cache."""
        count, lease = await client.request("cache", "get", timeout=1)
        if count is None:
            count = await client.request("database", "count", timeout=1)
            await client.request("cache", ("set", count, lease), timeout=1)
        return int(count)


class Bad(Good):
    """The cache accepts every set."""

    hosts = MappingProxyType({"database": database, "cache": partial(cache, checks_leases=False)})
