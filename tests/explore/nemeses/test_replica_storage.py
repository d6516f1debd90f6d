"""The search finds a replica that loses data, although its peers usually hide the loss."""

import pytest
import trio

from killpoint import Scenario, faults, operation, unique
from killpoint.explore.generate import generate_named
from killpoint.explore.nemeses.long_runs import plans
from killpoint.properties import Converges, Durable
from killpoint.sim.session import run

NODES = "n1", "n2", "n3"


async def load(host):
    if not await host.disk.exists("log"):
        await host.disk.write("log", b"")
        await host.disk.fsync_directory()
    await host.disk.fsync("log")
    return {int(word[1:-1]) for word in (await host.disk.read("log")).split() if word[:1] + word[-1:] == b"<>"}


async def store(host, items, new, *, syncs=True):
    await host.disk.append("log", b"".join(b" <%d> " % item for item in new))
    if syncs:
        await host.disk.fsync("log")
    items.update(new)
    host.observe(total=sum(items))


def make_replica(*, acknowledges_early):
    """Return a replica that sends each peer the items that it has not acknowledged, and resends them in batches."""

    async def replica(host):
        items = await load(host)
        host.observe(total=sum(items))
        unsent = {peer: set(items) for peer in host.peers} if host.name == "n1" else {}
        while True:
            with trio.move_on_after(0.2) as idle:
                message = await host.receive()
            if idle.cancelled_caught:
                for peer, batch in unsent.items():
                    if batch:
                        host.send(peer, ("batch", tuple(sorted(batch))))
                continue
            kind, new = message.body
            if kind == "stored":
                unsent[message.sender].difference_update(new)
                continue
            if kind == "batch" and acknowledges_early:
                host.send("n1", ("stored", new))
            if not items.issuperset(new):
                await store(host, items, new)
            if kind != "add":
                host.send("n1", ("stored", new))
                continue
            for peer, batch in unsent.items():
                batch.update(new)
                host.send(peer, ("copy", new))
            message.reply(None)

    return replica


class Copies(Scenario):
    hosts = dict.fromkeys(NODES, make_replica(acknowledges_early=False))
    faults = faults.kills() | faults.partitions()
    liveness = (Converges("total"),)
    survives_outages = True

    @operation(item=unique)
    async def add(self, client, item):
        await client.request("n1", ("add", (item,)), timeout=0.5)


class AcknowledgesEarly(Copies):
    hosts = dict.fromkeys(NODES, make_replica(acknowledges_early=True))


@pytest.mark.medium
def test_a_crash_while_a_replica_catches_up_exposes_an_early_acknowledgement():
    records = (generate_named(AcknowledgesEarly, 1, number, nemesis="recovery-faults").record for number in range(6))
    failed = next(record for record in records if record.failure)
    assert failed.failure.name == "Converges(total)"
    last = max((strike for strike in failed.strikes if strike.struck), key=lambda strike: strike.time)
    assert failed.schedule.actions[last.action].boundary.event == "disk:append"
    assert run(failed.schedule, AcknowledgesEarly).digest == failed.digest
    assert run(failed.schedule, Copies).failure is None


def make_member(*, syncs):
    async def member(host):
        items = await load(host)
        while True:
            message = await host.receive()
            if message.body is None:
                message.reply(tuple(sorted(items)))
            else:
                await store(host, items, [message.body], syncs=syncs)
                message.reply(())

    return member


async def ask_majority(client, body):
    """Send to all members, and return the first two replies."""
    replies = []
    async with trio.open_nursery() as nursery:

        async def ask(name):
            with trio.move_on_after(0.2):
                replies.append(await client.request(name, body, timeout=1))
            if len(replies) == 2:
                nursery.cancel_scope.cancel()

        for name in NODES:
            nursery.start_soon(ask, name)
    if len(replies) < 2:
        raise trio.TooSlowError
    return replies[:2]


class Quorums(Scenario):
    hosts = dict.fromkeys(NODES, make_member(syncs=True))
    faults = faults.power_losses()
    properties = (Durable("add", "read"),)

    @operation(item=unique)
    async def add(self, client, item):
        await ask_majority(client, item)

    @operation(final=True)
    async def read(self, client):
        first, second = await ask_majority(client, None)
        return tuple(sorted({*first, *second}))


class OneDoesNotSync(Quorums):
    hosts = Quorums.hosts | {"n2": make_member(syncs=False)}


@pytest.mark.medium
@pytest.mark.long_runs
def test_a_blackout_leaves_only_the_damaged_replica_to_remember_the_last_writes(monkeypatch):
    plan = plans.Plan(plans.Stress.REST, plans.Return.READS, plans.Exposure.BLACKOUT)
    monkeypatch.setattr("killpoint.explore.nemeses.long_runs.nemesis.draw_plans", lambda *_: [plan])
    monkeypatch.setattr("killpoint.explore.nemeses.long_runs.rounds.LongRun._inject_prelude", lambda _self: None)
    records = (generate_named(OneDoesNotSync, 1, number, nemesis="long-runs").record for number in range(4))
    failed = next(record for record in records if record.failure)
    assert failed.failure.name.startswith("Durable")
    assert run(failed.schedule, Quorums).failure is None
