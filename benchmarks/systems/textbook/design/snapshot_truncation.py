"""A snapshot truncates the log while a write is under way, so the write is in neither the snapshot nor the log.

Source: Ongaro, "Consensus: Bridging Theory and Practice", 2014, chapter 5, gives the rule that this bug breaks: a server that takes a
snapshot concurrently with writes may discard only the log entries that the snapshot covers.
"""

from array import array
from contextlib import nullcontext
from functools import partial
from types import MappingProxyType

import trio

from killpoint import Client, Host, Message, Scenario, faults, operation, unique
from killpoint.properties import Durable

SNAPSHOT_EVERY = 5  # writes


async def store(host: Host, *, excludes_writes: bool = True) -> None:
    """Keep a set in a snapshot and a log. Records have eight bytes, so they never cross a sector."""
    disk, writing, compacting = host.disk, trio.Lock(), trio.Lock()
    items: set[int] = set()
    for path in ("snapshot", "log"):
        await disk.append(path, b"")
        items |= set(array("q", await disk.read(path))) - {0}  # a lost record may read as zero
    await disk.fsync_directory()

    async def compact() -> None:
        async with compacting, writing if excludes_writes else nullcontext():
            data = array("q", sorted(items)).tobytes()
            await disk.write("snapshot.new", data)
            await disk.truncate("snapshot.new", len(data))
            await disk.fsync("snapshot.new")
            await disk.rename("snapshot.new", "snapshot")
            await disk.fsync_directory()
            await disk.truncate("log", 0)

    async def add(request: Message) -> None:
        async with writing:
            await disk.append("log", array("q", [request.body]).tobytes())
            await disk.fsync("log")
            items.add(request.body)
        request.reply("ok")
        if len(items) % SNAPSHOT_EVERY == 0:
            await compact()

    async with trio.open_nursery() as nursery:
        while True:
            request = await host.receive()
            if request.body == "list":
                request.reply(frozenset(items))
            else:
                nursery.start_soon(add, request)


class Good(Scenario):
    """Writes wait while the store takes a snapshot."""

    hosts = MappingProxyType({"store": store})
    tolerates = 1
    faults = faults.kills() | faults.power_losses() | faults.slow_disks()
    properties = (Durable("add", "items"),)

    @operation(item=unique, timeout=3)
    async def add(self, client: Client, item: int) -> None:
        """Add an item to the set."""
        await client.request("store", item, timeout=2)

    @operation(final=True, timeout=3)
    async def items(self, client: Client) -> list[int]:
        """Return the set."""
        return sorted(await client.request("store", "list", timeout=2))


class Bad(Good):
    """Writes continue during a snapshot."""

    hosts = MappingProxyType({"store": partial(store, excludes_writes=False)})
