"""An outbox relay reads only above the highest id that it has published, so it skips a row that commits out of order.

Source: Oskar Dudycz, "How Postgres sequences issues can impact your messaging guarantees", event-driven.io, 2022.
"""

from functools import partial

import trio

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.properties import Durable


async def database(host: Host) -> None:
    """Give a row its id at the insert, and make the row visible at the commit."""
    ids: dict[int, int] = {}
    outbox: dict[int, int] = {}
    while True:
        message = await host.receive()
        match message.body:
            case ("insert", order):
                ids.setdefault(order, len(ids) + 1)
            case ("commit", order):
                outbox[ids[order]] = order
            case ("select", above, published_ids):
                for row_id in published_ids:
                    outbox.pop(row_id, None)
                message.reply(tuple(row for row in sorted(outbox.items()) if row[0] > above))
                continue
        message.reply("ok")


async def relay(host: Host, *, use_cursor: bool) -> None:
    """Publish the committed rows, and delete them with the next poll."""
    cursor = 0
    published_ids: tuple[int, ...] = ()
    while True:
        await trio.sleep(0.25)
        with trio.move_on_after(0.8):
            rows = await host.request("database", ("select", cursor, published_ids), timeout=1.0)
            if rows:
                await host.request("broker", tuple(order for _, order in rows), timeout=1.0)
            published_ids = tuple(row_id for row_id, _ in rows)
            if use_cursor:
                cursor = max(published_ids, default=cursor)


async def broker(host: Host) -> None:
    """Store the orders of each batch.  Answer an empty batch with all orders."""
    orders: set[int] = set()
    while True:
        message = await host.receive()
        orders.update(message.body)
        message.reply("ok" if message.body else tuple(sorted(orders)))


class Good(Scenario):
    """The relay reads every row that is still in the outbox."""

    hosts = {"database": database, "relay": partial(relay, use_cursor=False), "broker": broker}  # noqa: RUF012
    faults = faults.partitions() | faults.pauses() | faults.delays()
    properties = (Durable("place", "published"),)

    @operation(order=unique)
    async def place(self, client: Client, order: int) -> None:
        """Add an order to the outbox in a transaction."""
        await client.request("database", ("insert", order), timeout=1.0)
        await client.request("database", ("commit", order), timeout=1.0)

    @operation(final=True)
    async def published(self, client: Client) -> object:
        """Return the orders that have reached the broker."""
        return await client.request("broker", (), timeout=1.0)


class Bad(Good):
    """The relay reads only the rows above its cursor."""

    hosts = {**Good.hosts, "relay": partial(relay, use_cursor=True)}  # noqa: RUF012
