"""Systems whose violation needs a confirmation.  `Costly` takes minutes for it."""

from pathlib import Path
from typing import ClassVar

import trio

from killpoint import Call, Inject, Scenario, Unknown, faults, operation
from killpoint.properties import Available, Converges


async def keep_lock(host):
    is_stale = Path("lock").exists()  # noqa: ASYNC240
    Path("lock").touch()  # noqa: ASYNC240
    while True:
        message = await host.receive()
        message.reply("locked" if is_stale and message.body == "work" else "done")


async def ask(client, host, request):
    if await client.request(host, request, timeout=1.0) != "done":
        raise Unknown("locked")


def call_and_kill(_ctx):
    yield Call(0.1, "c1", "work", {})
    yield Inject(0.2, faults.Kill(target="db", duration=0.1))


class Dead(Scenario):
    """No call succeeds after a kill."""

    hosts: ClassVar = {"db": keep_lock}
    tolerates = 1
    faults = faults.kills().limit(hosts=["db"])
    nemesis = call_and_kill
    waive = ("no-properties",)

    @operation()
    async def work(self, client):
        await ask(client, "db", "work")


class HalfDead(Dead):
    """One operation still works, so the control run comes first."""

    @operation()
    async def ping(self, client):
        await ask(client, "db", "ping")


class Excused(Dead):
    """Correct: one operation never gets an answer, even without faults."""

    waive = ("excused-stall",)

    @operation()
    async def work(self, client):
        await ask(client, "db", "ping")

    @operation()
    async def poll(self, client):
        await client.request("db", "ping", timeout=1.0)
        raise Unknown("nothing new")


async def burn(_host):
    while True:
        sum(range(200_000))
        await trio.sleep(0.05)


class Costly(Dead):
    hosts: ClassVar = {"db": keep_lock, "burner": burn}
    calm = 0.5


def report(count):
    async def serve(host):
        host.observe(count=count)
        while True:
            (await host.receive()).reply("done")

    return serve


def call_and_drop(_ctx):
    yield Call(0.1, "c1", "work", {})
    yield Inject(0.2, faults.ConnectionDrop(target="db"))


async def connect(host):
    host.observe(count=0)
    await trio.sleep(0.05)
    async with await trio.open_tcp_stream("db", 80):
        await trio.sleep_forever()


async def hold(_stream):
    await trio.sleep_forever()


async def listen(host):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.serve_tcp, hold, 80)
        await report(1)(host)


class Behind(Dead):
    """A replica never catches up after a dropped connection."""

    hosts: ClassVar = {"db": listen, "replica": connect}
    faults = faults.ConnectionDrop.mix()
    nemesis = call_and_drop
    properties = (Converges("count"),)


def call_and_keep_down(ctx):
    ctx.header = ctx.header.replace(keeps_fault=True)
    yield Call(0.1, "c1", "work", {"via": "b"})
    yield Inject(0.2, faults.Kill(target="db", duration=0.0))


class Unavailable(Dead):
    """Two of three hosts are healthy, but all of them pass the work to `db`."""

    @staticmethod
    async def forward(host):
        while True:
            message = await host.receive()
            try:
                message.reply(await host.request("db", "work", timeout=0.5))
            except trio.TooSlowError:
                message.reply("locked")

    hosts: ClassVar = {"db": report(0), "b": forward, "c": forward}
    nemesis = call_and_keep_down
    liveness = (Available(),)

    @operation(via=["b", "c"])
    async def work(self, client, via):
        await ask(client, via, "work")
