"""A primary acknowledges a write before its backup has it, so a later read at the backup returns an older value.

Source: Kleppmann, "Designing Data-Intensive Applications", 2017, chapter 5, "Problems with Replication Lag". The correct system is a chain
of two servers, as in van Renesse and Schneider, "Chain Replication for Supporting High Throughput and Availability", OSDI 2004.
"""

from contextlib import suppress
from functools import partial
from types import MappingProxyType

import trio

from killpoint import Client, Host, Message, Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register


async def primary(host: Host, *, synchronous: bool = True) -> None:
    """Number the writes, and send each one to the backup until the backup acknowledges it."""
    numbers: dict[int, int] = {}  # a duplicated request keeps its number

    async def replicate(request: Message, number: int) -> None:
        if not synchronous:
            request.reply("ok")
        while True:
            with suppress(trio.TooSlowError):
                await host.request("backup", (number, request.body), timeout=0.5)
                break
        if synchronous:
            request.reply("ok")

    async with trio.open_nursery() as nursery:
        while True:
            request = await host.receive()
            nursery.start_soon(replicate, request, numbers.setdefault(request.body, len(numbers) + 1))


async def backup(host: Host) -> None:
    """Keep the write with the highest number, and serve reads."""
    applied, value = 0, None
    while True:
        message = await host.receive()
        match message.body:
            case (number, written) if number > applied:
                applied, value = number, written
        message.reply(value)


class Good(Scenario):
    """The primary replies after the backup."""

    hosts = MappingProxyType({"primary": primary, "backup": backup})
    tolerates = 1
    faults = faults.partitions() | faults.delays() | faults.pauses()
    properties = (Linearizable(Register()),)

    @operation(value=unique)
    async def write(self, client: Client, value: int) -> None:
        """Write at the primary."""
        await client.request("primary", value, timeout=1)

    @operation()
    async def read(self, client: Client) -> int | None:
        """Read at the backup."""
        value: int | None = await client.request("backup", "read", timeout=1)
        return value


class Bad(Good):
    """The primary replies first."""

    hosts = MappingProxyType({"primary": partial(primary, synchronous=False), "backup": backup})
