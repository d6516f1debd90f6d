"""Raft snapshots: their contents, transfer and crash safety."""

import pytest
import trio
from raft_hosts import simulate
from test_raft_core import elect, member
from test_raft_node import SendsBeforePersist, durably_promised

from killpoint.model.raft import AppendReply, Config, InstallSnapshot, RaftNode, Request, Snapshot

COMPACTING = Config(snapshot_every=5, snapshot_chunk=7)


def journals(cluster):
    """Return the contents of every host's state machine."""
    return [cluster.nodes[name].machine.commands for name in cluster.names]


def test_a_compacted_log_survives_a_power_loss_of_all_hosts():
    async def scenario(cluster):
        expected = []
        for round_ in range(4):
            leader = await cluster.leader()
            for number in range(12):
                expected.append((round_, number))
                await leader.propose((round_, number))
            await trio.sleep(0.1)
            assert all(node.core.log.last - node.core.log.base <= 5 for node in cluster.nodes.values())
            cluster.power_loss()
            await cluster.start()
        await cluster.leader()
        await trio.sleep(0.1)
        assert journals(cluster) == [expected] * 3

    simulate(scenario, config=COMPACTING)


def test_a_lagging_follower_gets_a_snapshot_in_chunks():
    async def scenario(cluster):
        leader = await cluster.leader()
        away = next(name for name in cluster.names if name != leader.host.name)
        cluster.power_loss(away)
        await trio.sleep(0.5)
        for number in range(23):
            await leader.propose(number)
        parts = []
        cluster.on_send = lambda host, body: parts.append(body) if isinstance(body, InstallSnapshot) else None
        await cluster.start(away)
        await trio.sleep(0.5)
        assert journals(cluster) == [list(range(23))] * 3
        assert len(parts) > 3
        assert max(len(part.data) for part in parts) == 7

    simulate(scenario, config=COMPACTING)


def test_a_request_that_is_repeated_after_a_compaction_takes_effect_once():
    async def scenario(cluster):
        leader = await cluster.leader()
        first = await leader.propose(Request("c1", 1, "issue"))
        snapshot = await leader.take_snapshot()
        assert snapshot.sessions == (("c1", 1, 1),)
        cluster.power_loss()
        await cluster.start()
        again = await (await cluster.leader()).propose(Request("c1", 1, "issue"))
        assert again.result == first.result

    simulate(scenario)


@pytest.mark.parametrize(("node_class", "broken"), [(RaftNode, False), (SendsBeforePersist, True)])
def test_a_snapshot_is_durable_before_it_is_acknowledged(node_class, broken):
    async def scenario(cluster):
        leader = await cluster.leader()
        away = next(name for name in cluster.names if name != leader.host.name)
        cluster.power_loss(away)
        await trio.sleep(0.5)
        for number in range(23):
            await leader.propose(number)
        answers = []

        def note(host, body):
            if host.name == away and isinstance(body, AppendReply) and body.accepted:
                answers.append(durably_promised(host, body))

        cluster.on_send = note
        await cluster.start(away)
        await trio.sleep(0.2)
        assert cluster.nodes[away].core.snapshot.index > 15
        assert (False in answers) is broken

    simulate(scenario, config=COMPACTING, node_class=node_class)


def test_a_snapshot_can_be_taken_at_any_time():
    async def scenario(cluster):
        first = await cluster.nodes["n1"].take_snapshot()
        assert (first.index, first.members) == (0, ("n1", "n2", "n3"))
        leader = await cluster.leader()
        done = await leader.propose("x")
        async with trio.open_nursery() as nursery:
            for number in range(20):
                nursery.start_soon(leader.propose, number)
            taken = await leader.take_snapshot()
        assert taken.index >= done.index
        await trio.sleep(0.1)
        last = await leader.take_snapshot()
        assert (last.index, last.chain) == (leader.core.log.last, leader.core.log.chain_hash(leader.core.log.last))
        assert await leader.take_snapshot() == last

    simulate(scenario)


def test_a_state_machine_without_snapshots_keeps_its_whole_log_and_says_why():
    class Plain:
        async def apply(self, index, command):
            return index

    async def scenario(cluster):
        leader = await cluster.leader()
        leader.machine = Plain()
        leader._plan_snapshot()
        for number in range(20):
            await leader.propose(number)
        assert leader.core.log.base == 0
        with pytest.raises(TypeError, match="Plain does not support snapshots: give it the methods snapshot and restore"):
            await leader.take_snapshot()

    simulate(scenario, config=COMPACTING)


def test_a_leader_keeps_a_bounded_log_for_a_responsive_lagging_follower():
    raft = elect(member(config=Config(snapshot_every=10)))
    raft.receive(1.0, "n2", AppendReply(1, True, 1, 1))
    raft.receive(1.0, "n3", AppendReply(1, True, 1, 1))
    bases = []
    for number in range(2, 41):
        raft.propose(1.0, number)
        raft.receive(1.0, "n2", AppendReply(1, True, number, 1))
        if number % 10 == 0:
            assert raft.commit == number
            raft.compact(Snapshot(number, 1, raft.log.chain_hash(number), raft.members, (), b""))
            bases.append(raft.log.base)
            first = raft.take_effects().persist.first
            assert first == number + 1  # the disk keeps none of it
    assert bases == [1, 10, 20, 30]
    raft.receive(2.0, "n2", AppendReply(1, True, 40, 1))
    raft.propose(2.0, "x")
    raft.receive(2.0, "n2", AppendReply(1, True, 41, 1))
    raft.compact(Snapshot(41, 1, raft.log.chain_hash(41), raft.members, (), b""))
    assert raft.log.base == 41  # n3 has been silent for longer than an election timeout
