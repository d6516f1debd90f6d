"""A shop with four bugs.  `IS_FIXED` repairs them."""
# ruff: noqa: RUF012

import threading
from contextlib import nullcontext
from enum import Enum

from killpoint import Failed, Scenario, faults, operation, unique
from killpoint.properties import Durable

IS_FIXED = False


class Tier(Enum):
    FREE = 1
    GOLD = 2


async def keep_orders(host):
    orders = set(await host.disk.list())
    while True:
        message = await host.receive()
        if message.body is not None:
            if IS_FIXED:
                await host.disk.write(message.body, b"")
            orders.add(message.body)
        message.reply(tuple(sorted(orders)))


class Shop(Scenario):
    hosts = {"shop": keep_orders}
    tolerates = 1
    faults = faults.kills()
    properties = [Durable("order", "orders")]

    @operation(name=unique.text("order-{}"))
    async def order(self, client, name):
        await client.request("shop", name, timeout=0.2)

    @operation(final=True)
    async def orders(self, client):
        return await client.request("shop", None, timeout=0.2)


class Discounts(Scenario):
    hosts = {"shop": keep_orders}
    faults = faults.kills()

    @operation(tier=list(Tier), coupon=[b"\x00\xff", b"\xfe"])
    async def redeem(self, client, tier: Tier, coupon: bytes):
        await client.request("shop", None, timeout=0.2)
        if not IS_FIXED and tier is Tier.GOLD and coupon == b"\xfe":
            raise ArithmeticError("the price is negative")


class Refunds(Shop):
    properties = []

    @operation()
    async def refund(self, client):
        await client.request("shop", None, timeout=0.2)
        if not IS_FIXED:
            raise Failed("refunds are disabled")


class Stock:
    def __init__(self):
        self.count = 2
        self.lock = threading.Lock() if IS_FIXED else nullcontext()

    def take(self):
        with self.lock:
            count = self.count
            self.count = count - 1
