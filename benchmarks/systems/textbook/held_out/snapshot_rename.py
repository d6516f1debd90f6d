"""A store empties its log before the rename of the new snapshot is durable, so a power loss can lose both.

Source: Pillai et al., "All File Systems Are Not Created Equal: On the Complexity of Crafting Crash-Consistent Applications", OSDI 2014.
"""

import json
from functools import partial

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.properties import Durable

SNAPSHOT_EVERY = 4


async def recover(host: Host) -> set[int]:
    """Return the items of the snapshot and the log, and cut a torn record from the log."""
    await host.disk.append("log", b"")
    await host.disk.fsync_directory()
    items: set[int] = set()
    if await host.disk.exists("snapshot"):
        items.update(json.loads(await host.disk.read("snapshot")))
    size = 0
    for line in (await host.disk.read("log")).splitlines(keepends=True):
        if len(line) != 9 or not line[:8].isdigit() or not line.endswith(b"\n"):
            break
        items.add(int(line))
        size += len(line)
    await host.disk.truncate("log", size)
    await host.disk.fsync("log")
    return items


async def store(host: Host, *, sync_rename: bool) -> None:
    """Log each item, and regularly replace the log with a snapshot."""
    items = await recover(host)
    while True:
        message = await host.receive()
        if message.body == "items":
            message.reply(tuple(sorted(items)))
            continue
        await host.disk.append("log", b"%08d\n" % message.body)
        await host.disk.fsync("log")
        items.add(message.body)
        message.reply("ok")
        if len(items) % SNAPSHOT_EVERY == 0:
            await host.disk.write("snapshot.new", b"")
            await host.disk.truncate("snapshot.new", 0)
            await host.disk.append("snapshot.new", json.dumps(sorted(items)).encode())
            await host.disk.fsync("snapshot.new")
            await host.disk.rename("snapshot.new", "snapshot")
            if sync_rename:
                await host.disk.fsync_directory()
            await host.disk.truncate("log", 0)
            await host.disk.fsync("log")
            await host.disk.fsync_directory()


class Good(Scenario):
    """The store syncs the directory before it empties the log."""

    hosts = {"store": partial(store, sync_rename=True)}  # noqa: RUF012
    tolerates = 1
    faults = faults.kills() | faults.power_losses()
    properties = (Durable("add", "items"),)

    @operation(item=unique)
    async def add(self, client: Client, item: int) -> None:
        """Add `item`."""
        await client.request("store", item, timeout=1.0)

    @operation(final=True)
    async def items(self, client: Client) -> object:
        """Return all items."""
        return await client.request("store", "items", timeout=1.0)


class Bad(Good):
    """The store syncs the directory only after it has emptied the log."""

    hosts = {"store": partial(store, sync_rename=False)}  # noqa: RUF012
