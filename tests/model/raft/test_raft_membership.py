"""Hosts are added and removed one at a time while the cluster keeps working."""

import pytest
import trio
import trio.lowlevel
from raft_hosts import simulate
from test_raft_core import elect, member, reply
from test_raft_snapshots import COMPACTING

from killpoint.model.raft import (
    Append,
    AppendReply,
    CandidateRequest,
    Config,
    Entry,
    Members,
    MembershipError,
    NotLeaderError,
    Role,
    VoteReply,
    VoteRequest,
)


def test_hosts_are_added_and_removed_one_at_a_time():
    async def scenario(cluster):
        leader = await cluster.leader()
        for number in range(12):
            await leader.propose(number)
        await cluster.start("n4")
        await trio.sleep(0.5)
        assert cluster.nodes["n4"].members == ()
        assert (await leader.change_members(add="n4")).result == ("n1", "n2", "n3", "n4")
        gone = next(name for name in cluster.names if name != leader.host.name)
        left = tuple(name for name in cluster.names if name != gone)
        assert (await leader.change_members(remove=gone)).result == left
        await trio.sleep(0.2)
        assert all(node.members == left for node in cluster.nodes.values())
        cluster.power_loss()
        await cluster.start(*left)
        leader = await cluster.leader()
        await leader.propose("x")
        await trio.sleep(0.1)
        assert all(cluster.nodes[name].machine.commands == [*range(12), "x"] for name in left)

    simulate(scenario, config=COMPACTING, spares=1)


def others(cluster, leader):
    return [name for name in cluster.hosts if name != leader.host.name]


def test_a_dead_host_is_not_added_and_blocks_nothing():
    async def scenario(cluster):
        leader = await cluster.leader()
        with pytest.raises(MembershipError, match="n4 does not answer"):
            await leader.change_members(add="n4")
        assert leader.members == ("n1", "n2", "n3")
        await leader.propose("x")

    simulate(scenario, spares=1)


def test_invalid_changes_are_refused_with_a_clear_error():
    async def scenario(cluster):
        leader = await cluster.leader()
        for change, sentence in (
            ({"add": "n2"}, "n2 is a member already"),
            ({"remove": "n9"}, "n9 is no member; the members are n1, n2, n3"),
        ):
            with pytest.raises(MembershipError, match=sentence):
                await leader.change_members(**change)
        for change in ({}, {"add": "n4", "remove": "n1"}):
            with pytest.raises(ValueError, match="pass exactly one of the two"):
                await leader.change_members(**change)
        with pytest.raises(NotLeaderError, match=f"ask {leader.host.name}"):
            await cluster.nodes[others(cluster, leader)[0]].change_members(remove="n1")

    simulate(scenario)


def test_a_second_change_is_refused_while_the_first_is_under_way():
    async def scenario(cluster):
        leader = await cluster.leader()
        one, two = others(cluster, leader)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lambda: leader.change_members(remove=one))
            await trio.sleep(0.0005)
            with pytest.raises(MembershipError, match="another change of the membership is under way"):
                await leader.change_members(remove=two)
        await leader.change_members(remove=two)
        assert leader.members == (leader.host.name,)
        with pytest.raises(MembershipError, match="is the only member"):
            await leader.change_members(remove=leader.host.name)

    simulate(scenario)


def test_a_leader_that_removes_itself_leads_until_that_is_committed():
    async def scenario(cluster):
        leader = await cluster.leader()
        done = await leader.change_members(remove=leader.host.name)
        assert done.result == tuple(others(cluster, leader))
        await trio.sleep(0.01)
        assert leader.core.role == "follower"
        await trio.sleep(1)
        assert leader.core.role == "follower"
        assert not leader.has_quorum
        (successor,) = (node for node in cluster.nodes.values() if node.core.role == "leader")
        assert successor.members == done.result
        await successor.propose("x")

    simulate(scenario)


@pytest.mark.parametrize("pre_vote", [True, False])
def test_removed_hosts_do_not_disrupt_the_cluster(pre_vote):
    async def scenario(cluster):
        leader = await cluster.leader()
        gone = others(cluster, leader)[0]
        cluster.isolate(gone)  # so that it does not hear of its removal
        await leader.change_members(remove=gone)
        await leader.propose("x")
        await trio.sleep(3)
        term = leader.core.term
        cluster.cut = set()
        await trio.sleep(2)
        cluster.power_loss(gone)
        await cluster.start(gone)
        await trio.sleep(2)
        assert (leader.core.role, leader.core.term) == ("leader", term)

    simulate(scenario, n=4, config=Config(pre_vote=pre_vote))


def test_a_host_that_was_removed_and_comes_back_is_a_member_like_others():
    async def scenario(cluster):
        leader = await cluster.leader()
        other = others(cluster, leader)[0]
        await leader.change_members(remove=other)
        for number in range(12):
            await leader.propose(number)
        await leader.change_members(add=other)
        await trio.sleep(0.1)
        assert cluster.nodes[other].members == ("n1", "n2", "n3")
        assert cluster.nodes[other].machine.commands == list(range(12))

    simulate(scenario, config=COMPACTING)


# ---- the rules, one by one


def test_a_change_needs_a_commit_in_this_term_and_no_pending_change():
    raft = elect(member([1, 1]))
    assert raft.change_members(1.0, ("n1", "n2")) is None
    raft.receive(1.0, "n2", AppendReply(2, True, 3, 1))
    assert raft.change_members(1.0, ("n1", "n2", "n3", "n4")) == (4, 2)
    assert raft.members == ("n1", "n2", "n3", "n4")
    assert raft.change_members(1.0, ("n1", "n2", "n3")) is None
    raft.receive(1.0, "n2", AppendReply(2, True, 4, 1))
    assert raft.commit == 3  # two of three were enough, two of four are not
    raft.receive(1.0, "n4", AppendReply(2, True, 4, 1))
    assert raft.commit == 4
    assert raft.change_members(1.0, ("n1", "n2", "n3")) == (5, 2)


def test_truncating_a_change_undoes_it():
    raft = member([1])
    raft.receive(0, "n2", Append(1, 1, 1, 0, 1, (Entry(1, Members(("n1", "n2"))),)))
    assert raft.members == ("n1", "n2")
    raft.receive(0, "n3", Append(2, 1, 1, 0, 1, (Entry(2, "x"),)))  # n3 may lead us although we thought it was gone
    assert raft.members == ("n1", "n2", "n3")
    assert raft.leader == "n3"


def test_an_unknown_candidate_gets_a_vote_if_it_lists_the_voter_and_no_leader_is_alive():
    request = CandidateRequest(5, 3, 2, False, ("n1", "n4"))
    assert reply(member([1, 1]), 0, "n4", request) == VoteReply(5, True)
    for ignored in (CandidateRequest(5, 3, 2, False, ("n2", "n4")), VoteRequest(5, 3, 2)):
        raft = member([1, 1])
        raft.receive(0, "n4", ignored)
        assert raft.take_effects() is None
    raft = member([1, 1])
    reply(raft, 1.0, "n2", Append(1, 2, 1, 0, 1))
    raft.receive(1.1, "n4", request)
    assert raft.take_effects() is None


def test_a_member_that_lost_its_disk_has_no_vote_until_it_was_added_again():
    raft = member(peers=None)
    raft.receive(0, "n2", CandidateRequest(5, 3, 2, False, ("n1", "n2", "n3")))
    assert raft.take_effects() is None


def test_a_joining_host_does_not_campaign():
    raft = member(peers=None)
    for _ in range(5):
        raft.tick(raft.deadline)
    assert raft.take_effects() is None
    assert (raft.role, raft.members, raft.reaches_majority(9.0)) == (Role.FOLLOWER, (), False)
