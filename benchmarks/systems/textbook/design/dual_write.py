"""A service commits an order and publishes its event separately, so a crash between the two loses the event.

Source: Richardson, "Microservices Patterns", 2018, chapter 3, on the transactional outbox and transaction log tailing.
"""

from contextlib import suppress
from functools import partial
from types import MappingProxyType

import trio

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.properties import Durable


async def broker(host: Host) -> None:
    """Collect batches of events, without duplicates. A request for the topic returns all of them."""
    topic: set[int] = set()
    while True:
        message = await host.receive()
        if message.body == "topic":
            message.reply(frozenset(topic))
        else:
            topic.update(message.body)
            message.reply("ok")


async def shop(host: Host, *, durable_outbox: bool = True) -> None:
    """Commit orders to a log, and publish their events in the background."""
    outbox: list[int] = []
    if durable_outbox and await host.disk.exists("orders"):
        outbox = [int(order) for order in (await host.disk.read("orders")).split()]
    wake, woken = trio.open_memory_channel[None](1)

    async def relay() -> None:
        while True:
            while batch := tuple(outbox):
                with suppress(trio.TooSlowError):
                    await host.request("broker", batch, timeout=0.5)
                    del outbox[: len(batch)]
            await woken.receive()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(relay)
        while True:
            request = await host.receive()
            await host.disk.append("orders", b"%d\n" % request.body)
            await host.disk.fsync("orders")
            outbox.append(request.body)
            with suppress(trio.WouldBlock):
                wake.send_nowait(None)
            request.reply("ok")


class Good(Scenario):
    """The log of orders is the outbox, so a restart publishes every committed order."""

    hosts = MappingProxyType({"shop": shop})
    outsiders = MappingProxyType({"broker": broker})
    tolerates = 1
    faults = faults.kills() | faults.delays()
    properties = (Durable("place", "events"),)

    @operation(order=unique)
    async def place(self, client: Client, order: int) -> None:
        """Place an order."""
        await client.request("shop", order, timeout=1)

    @operation(final=True)
    async def events(self, client: Client) -> list[int]:
        """Return the orders whose events have reached the broker."""
        return sorted(await client.request("broker", "topic", timeout=1))


class Bad(Good):
    """Unpublished events are only in memory."""

    hosts = MappingProxyType({"shop": partial(shop, durable_outbox=False)})
