"""A depot with three bugs.  `IS_FIXED` repairs them.  `record_histories` wrote the histories in `saved/`."""
# ruff: noqa: RUF012

import threading
from contextlib import nullcontext
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum

from killpoint import Recorder, Scenario, faults, operation, unique
from killpoint.properties import Durable

IS_FIXED = False


class Speed(Enum):
    SLOW = 1
    FAST = 2


@dataclass(frozen=True)
class Price:
    amount: Decimal
    currency: str


LABEL = {"to": ["Main Street", 7], "code": b"\x00\xff", "price": Price(Decimal("1.50"), "EUR")}


async def keep_parcels(host):
    disk = host.disk
    parcels = set(await disk.list())
    while True:
        message = await host.receive()
        if message.body is not None:
            await disk.write(message.body, b"")
            if IS_FIXED:
                await disk.fsync(message.body)
                await disk.fsync_directory()
            parcels.add(message.body)
        message.reply(tuple(sorted(parcels)))


class Depot(Scenario):
    hosts = {"depot": keep_parcels}
    tolerates = 1
    faults = faults.kills() | faults.power_losses()

    @operation(parcel=unique.text("parcel-{}"))
    async def store(self, client, parcel):
        await client.request("depot", parcel, timeout=0.2)

    @operation(final=True, weight=1)
    async def read(self, client):
        return await client.request("depot", None, timeout=0.2)


class CheckedDepot(Depot):
    properties = [Durable("store", "read")]


class Shipping(Depot):
    @operation(label=[(LABEL["code"], LABEL["price"])], speed=list(Speed))
    async def ship(self, client, label, speed):
        await client.request("depot", None, timeout=0.2)
        if not IS_FIXED and speed is Speed.FAST and label == (LABEL["code"], LABEL["price"]):
            raise LookupError("no courier is fast enough")


class Shelf:
    def __init__(self):
        self.free = 2
        self.lock = threading.Lock() if IS_FIXED else nullcontext()

    def reserve(self):
        with self.lock:
            free = self.free
            self.free = free - 1


def record_histories():
    other = LABEL | {"price": Price(Decimal("2.50"), "EUR")}
    for kind, keep_types in {"plain": False, "typed": True}.items():
        for status, result in {"valid": LABEL, "invalid": other}.items():
            log = Recorder(keep_types=keep_types)
            for label in (other, LABEL):
                with log.call("c1", "write", label):
                    pass
            with log.call("c2", "read") as attempt:
                attempt.result = result
            log.save(f"saved/{kind}-{status}.jsonl")
