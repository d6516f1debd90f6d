"""Raft in the simulator: a replicated list under crashes, compaction and membership changes."""

import pytest
import trio
from effort import effort

from killpoint.explore.generate import generate
from killpoint.model.raft import Config, LeadershipLostError, MembershipError, NotLeaderError, RaftNode, RaftStorage, Request, SessionTable
from killpoint.model.raft.storage import decode_value, encode_value
from killpoint.properties.invariants.recovery import Durable
from killpoint.properties.invariants.safety import NoDuplicates
from killpoint.properties.raft import ElectionSafety, LeaderCompleteness, LogMatching, StateMachineSafety
from killpoint.sim import faults
from killpoint.sim.scenario import Scenario, operation, unique
from killpoint.sim.session import run

HOSTS = ("n1", "n2", "n3", "n4", "n5")


class Journal:
    """One host of a replicated list of numbers.  The leader appends to the list and changes the members on request."""

    raft_class = RaftNode
    storage_class = RaftStorage

    def __init__(self, host):
        self.host = host
        self.items = ()
        self.raft = self.raft_class(
            host,
            self,
            storage=self.storage_class(host.disk),
            members=tuple(name for name in HOSTS[:3] if name != host.name),
            config=Config(snapshot_every=3, snapshot_chunk=20),
            joining=host.name in HOSTS[3:],
        )

    async def apply(self, index, command):
        self.items = (*self.items, command)
        return index

    def snapshot(self):
        return encode_value(self.items)

    async def restore(self, index, data):
        self.items = decode_value(data)

    async def run(self):
        await self.raft.recover()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.raft.run)
            while True:
                message = await self.host.receive()
                if not await self.raft.handle(message):
                    nursery.start_soon(self.serve, message)

    async def serve(self, message):
        try:
            message.reply(await self.answer(*message.body))
        except (NotLeaderError, LeadershipLostError, MembershipError) as error:
            message.reply(("no", str(error)))

    async def answer(self, what, argument):
        if what == "append":
            return ("done", (await self.raft.propose(Request("client", argument, argument))).result)
        if what == "change":
            change = "remove" if argument in self.raft.members else "add"
            return ("done", (await self.raft.change_members(**{change: argument})).result)
        await self.raft.read_barrier()
        return ("done", self.items)


def program(journal):
    async def main(host):
        await journal(host).run()

    return main


class Replicated(Scenario):
    name = "replicated-journal"
    journal = Journal
    faults = faults.kills() | faults.power_losses() | faults.pauses() | faults.partitions()
    roles = ("leader", "candidate", "follower")
    phases = ("recovery", "election", "commit", "idle")
    killpoints = ("raft-before-persist", "raft-after-persist", "raft-after-commit", "raft-after-send", "raft-before-restore")
    hosts = dict.fromkeys(HOSTS, program(Journal))
    properties = (
        ElectionSafety(),
        LogMatching(),
        LeaderCompleteness(),
        StateMachineSafety(),
        NoDuplicates("listing"),
        Durable("append", "listing"),
    )

    def __init_subclass__(cls):
        super().__init_subclass__()
        cls.hosts = dict.fromkeys(HOSTS, program(cls.journal))

    async def ask(self, client, *body):
        turn = 0
        while True:
            try:
                reply = await client.request(client.servers[turn % len(HOSTS)], body, timeout=0.4)
            except trio.TooSlowError:
                reply = ("no",)
            if reply[0] == "done":
                return reply[1]
            turn += 1
            await trio.sleep(0.02)

    @operation(item=unique, weight=6.0)
    async def append(self, client, item):
        await self.ask(client, "append", item)
        return item

    @operation(host=HOSTS, weight=1.0)
    async def change(self, client, host):
        return await self.ask(client, "change", host)

    @operation(final=True)
    async def listing(self, client):
        return await self.ask(client, "list", None)


def failures(scenario, count, first=0):
    """Return the number and the violated property of each failing schedule."""
    for number in range(first, first + count):
        record = run(generate(Replicated, 5, number), scenario)
        if record.failure is not None:
            yield number, record.failure.name


@pytest.mark.slow
def test_the_journal_satisfies_every_property():
    assert list(failures(Replicated, effort(6, 1_000))) == []


class NoSessions(SessionTable):
    def rows(self):
        return ()


class CutsFirst(RaftStorage):
    async def save_snapshot(self, persist, snapshot):
        await self.cut_log(persist)
        await self.write_snapshot(snapshot)


class WithoutSessions(Journal):
    class raft_class(RaftNode):  # the attribute that it overrides
        session_class = NoSessions


class WithoutOrder(Journal):
    storage_class = CutsFirst


@pytest.mark.slow
@pytest.mark.parametrize(
    ("broken", "found_by", "first"),
    [(WithoutSessions, "NoDuplicates(listing)", 7), (WithoutOrder, "NoCrash", 14)],  # the first schedule known to find it, to save time
)
def test_a_broken_snapshot_rule_violates_a_property(broken, found_by, first):
    scenario = type("Broken", (Replicated,), {"journal": broken})
    _, name = next(failures(scenario, 100, first))
    assert name == found_by
