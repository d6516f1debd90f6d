"""Small systems for the tests of clusters and machines."""

import trio
from hypothesis import strategies as st

from killpoint import Failed, Scenario, faults, operation, planted, unique
from killpoint.properties import Linearizable, Progress, Register

NODES = ("n1", "n2", "n3")


async def replica(host):
    """Serve a register whose primary n1 stores each write durably and then copies it to the others."""
    value = int(await host.disk.read("value")) if await host.disk.exists("value") else None
    host.observe(role="primary" if host.name == "n1" else "backup")
    while True:
        message = await host.receive()
        match message.body:
            case ("write", new):
                host.sometimes("an old write arrives", value is not None and new < value)
                if new < 0:
                    host.sometimes("a negative write arrives")
                    message.reply("refused")
                    continue
                if not await host.disk.exists(f"seen/{new}"):
                    await host.killpoint("before-store")
                    await host.disk.write("next", b"%9d" % new)
                    await host.disk.rename("next", "value")
                    await host.disk.write(f"seen/{new}", b"")
                    value = new
                    for peer in host.peers:
                        host.send(peer, ("copy", new))
                message.reply("done")
            case ("copy", new):
                value = new
            case "read":
                message.reply(value)


class Correct(Scenario):
    """Reads go to the primary."""

    hosts = dict.fromkeys(NODES, replica)
    roles = ("primary", "backup")
    faults = faults.pauses() | faults.partitions()
    properties = (Linearizable(Register()),)
    mutants = planted(__name__, "Forgetful")

    @operation(value=unique)
    async def write(self, client, value):
        if await client.request("n1", ("write", value), timeout=1.0) == "refused":
            raise Failed("negative")

    @operation()
    async def read(self, client):
        return await client.request("n1", "read", timeout=1.0)


async def forgetful(host):
    value, seen = None, set()
    while True:
        message = await host.receive()
        if message.body != "read" and message.body not in seen:
            seen.add(message.body)
            value = message.body[1]
        message.reply(value)


class Forgetful(Correct):
    """The primary keeps its value in memory only."""

    hosts = dict.fromkeys(NODES, forgetful)
    faults = faults.kills()


class StaleReads(Correct):
    """Reads go to any replica."""

    @operation(target=st.sampled_from(NODES))
    async def read(self, client, target):
        return await client.request(target, "read", timeout=1.0)


async def never_recovers(host):
    if host.incarnation > 1:
        await trio.sleep_forever()
    await replica(host)


class Stuck(Correct):
    """A restarted host never answers again."""

    hosts = dict.fromkeys(NODES, never_recovers)
    properties = ()
    liveness = (Progress(),)

    @operation(final=True)
    async def probe(self, client):
        return await client.request("n1", "read", timeout=1.0)
