"""A cache drops the version of a deleted key, so a late update brings the deleted value back for good.

Source: Lu Pan, "Cache made consistent", Engineering at Meta, 2022 (a cache that loses a version accepts older data).
"""

import itertools
from functools import partial

import trio

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.properties import Converges

CACHES = ("cache1", "cache2")
KEYS = ("a", "b", "c")


async def database(host: Host) -> None:
    """Apply each change, and push it with its version to every cache until that cache acknowledges it."""
    rows: dict[str, int] = {}
    host.observe(contents=())

    async def push(name: str, change: object) -> None:
        while True:
            with trio.move_on_after(0.5):
                await host.request(name, change, timeout=1.0)
                return

    async with trio.open_nursery() as nursery:
        for version in itertools.count(1):
            message = await host.receive()
            key, value = message.body
            rows[key] = value
            if value is None:
                del rows[key]
            host.observe(contents=tuple(sorted(rows.items())))
            for name in CACHES:
                nursery.start_soon(push, name, (key, value, version))
            message.reply("ok")


async def cache(host: Host, *, keep_tombstones: bool) -> None:
    """Apply each change that is newer than the cached entry."""
    rows: dict[str, int] = {}
    versions: dict[str, int] = {}
    while True:
        host.observe(contents=tuple(sorted(rows.items())))
        message = await host.receive()
        key, value, version = message.body
        if version > versions.get(key, 0):
            rows[key], versions[key] = value, version
            if value is None:
                del rows[key]
            if value is None and not keep_tombstones:
                del versions[key]
        message.reply("ok")


class Good(Scenario):
    """A cache keeps the version of a deleted key."""

    hosts = {"database": database, **dict.fromkeys(CACHES, partial(cache, keep_tombstones=True))}  # noqa: RUF012
    faults = faults.partitions() | faults.pauses() | faults.losses()
    properties = (Converges("contents"),)

    @operation(key=KEYS, value=unique)
    async def put(self, client: Client, key: str, value: int) -> None:
        """Set `key` to `value`."""
        await client.request("database", (key, value), timeout=1.0)

    @operation(key=KEYS)
    async def delete(self, client: Client, key: str) -> None:
        """Remove `key`."""
        await client.request("database", (key, None), timeout=1.0)


class Bad(Good):
    """A cache removes the version together with the value."""

    hosts = {"database": database, **dict.fromkeys(CACHES, partial(cache, keep_tombstones=False))}  # noqa: RUF012
