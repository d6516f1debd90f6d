"""One scenario for each kind of bug, and a subclass of it for each runtime with and without the bug.

The subclasses have names such as `HangOnTrio` and `HangOnTrioCorrected`, so that commands can load them from this module.
"""

import time
from contextlib import suppress
from functools import partial
from itertools import count, product
from typing import ClassVar

import detection_asyncio
import detection_protocol as protocol
import detection_threads
import detection_trio

from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Durable, Linearizable, NoDuplicates, Register, RevocationEnforced

RUNTIMES = {"Trio": detection_trio, "Asyncio": detection_asyncio, "Threads": detection_threads}


class Service(Scenario):
    """One server.  A subclass names its `program`, and `specialize` takes that from the module of a `runtime`."""

    clients = 2
    tolerates = 1

    @classmethod
    def choose_hosts(cls, runtime, buggy):
        return {"server": partial(getattr(runtime, cls.program), buggy=buggy)}


class ListService(Service):
    properties = (Durable("add", "items"),)

    @operation(item=unique)
    async def add(self, client, item):
        return await self.runtime.call("server", "add", item)

    @operation(final=True)
    async def items(self, client):
        return await self.runtime.call("server", "items")


class BackgroundError(Service):
    """Two timers expire the same key, and the second raises."""

    program = "expiring_cache"

    @operation(key=["a", "b"])
    async def put(self, client, key):
        return await self.runtime.call("server", "put", key)


class Hang(Service):
    """An early return leaks a slot of a pool."""

    program = "pooled_lookup"
    faults = faults.kills() | faults.partitions()

    @operation(key=["a", "b", "missing"])
    async def get(self, client, key):
        return await self.runtime.call("server", "get", key)


class LostAfterKill(ListService):
    """The server replies while the record is still in the buffer of a file object."""

    program = "flushed_log"
    faults = faults.kills()


class LostAfterPowerLoss(ListService):
    """The server replies without syncing the record."""

    program = "synced_log"
    faults = faults.power_losses()


class DuplicateAfterRetry(ListService):
    """The server applies a retried request again."""

    program = "idempotent_list"
    faults = faults.partitions()
    properties = (NoDuplicates("items"),)

    @operation(item=unique, timeout=10.0)
    async def add(self, client, item):
        return await self.runtime.call("server", "add", item, attempts=3)


class StaleRead(Service):
    """A replica that cannot reach the primary answers from its cache."""

    faults = faults.partitions()
    properties = (Linearizable(Register()),)

    @classmethod
    def choose_hosts(cls, runtime, buggy):
        return {"primary": runtime.primary, "replica": partial(runtime.replica, buggy=buggy)}

    @operation(value=unique)
    async def write(self, client, value):
        return await self.runtime.call("primary", "write", value)

    @operation()
    async def read(self, client):
        return await self.runtime.call("replica", "read")


def broker(host):
    items = []
    detection_threads.serve(add=items.append, items=items.copy)


class CutDependency(ListService):
    """The server acknowledges an item that it could not pass to its broker."""

    program = "publisher"
    outsiders: ClassVar = {"broker": broker}
    faults = faults.partitions()

    @operation(final=True)
    async def items(self, client):
        return await self.runtime.call("broker", "items")


class MissingFraming(Service):
    """The server takes one read for one request."""

    program = "framed_echo"

    @operation(number=unique)
    async def echo(self, client, number):
        assert await self.runtime.call("server", "echo", number) == f'["echo", {number}]\n'


class BadShutdown(ListService):
    """After SIGTERM, the server saves its state and then still accepts writes."""

    program = "saved_at_exit"
    faults = faults.graceful_stops()


def thief(host):
    key = host.receive().body
    for number in count():
        with suppress(OSError):
            detection_threads.ask("server", "verify", *protocol.sign(host, key, f"admin-{number}"))
        time.sleep(0.5)


def operator(host):
    while True:
        key = host.receive().body
        while not try_to_revoke(key):
            time.sleep(0.1)
        host.observe(revoked=key)


def try_to_revoke(key):
    try:
        detection_threads.ask("server", "revoke", key)
    except OSError:
        return False
    return True


class StolenKey(Service):
    """The server keeps revocations in memory only."""

    program = "token_verifier"
    outsiders: ClassVar = {"thief": thief, "operator": operator}
    keys = ("old",)
    faults = faults.key_compromise() | faults.kills()
    properties = (RevocationEnforced(),)

    def compromise(self, world, key):
        world.tell("thief", key)
        return ("thief",)

    def notice(self, world, key):
        world.tell("operator", key)

    @operation(user=unique)
    async def visit(self, client, user):
        return await self.runtime.call("server", "verify", *protocol.sign(client, "standby", f"user-{user}"))


BUGS = (
    BackgroundError,
    Hang,
    LostAfterKill,
    LostAfterPowerLoss,
    DuplicateAfterRetry,
    StaleRead,
    CutDependency,
    MissingFraming,
    BadShutdown,
    StolenKey,
)


def specialize(name, bug, runtime, buggy):
    """Add a subclass of `bug` to this module."""
    members = {"__module__": __name__, "runtime": runtime, "loop": runtime.LOOP, "hosts": bug.choose_hosts(runtime, buggy)}
    globals()[name] = type(name, (bug,), members)


for bug, (label, runtime) in product(BUGS, RUNTIMES.items()):
    specialize(f"{bug.__name__}On{label}", bug, runtime, buggy=True)
    specialize(f"{bug.__name__}On{label}Corrected", bug, runtime, buggy=False)
