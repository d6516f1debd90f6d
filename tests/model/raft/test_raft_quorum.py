"""A host quickly detects that it lost its majority, and an ordinary election causes no false alarm."""

import pytest
import trio
from raft_hosts import simulate

from killpoint.model.raft import Config


def without(cluster):
    """Return the hosts that report no quorum."""
    return [name for name in cluster.hosts if not cluster.nodes[name].has_quorum]


@pytest.mark.smoke("3-True")
@pytest.mark.slow
@pytest.mark.parametrize("pre_vote", [True, False])
@pytest.mark.parametrize("n", [3, 5])
def test_quorum_is_not_lost_in_an_ordinary_election(n, pre_vote):
    async def scenario(cluster):
        looks = elections = 0  # the number of samples, and of samples without a leader
        for _ in range(30):
            leader = (await cluster.leader()).host.name
            cluster.power_loss(leader)
            until = trio.current_time() + 0.6
            while trio.current_time() < until:
                assert without(cluster) == []
                looks += 1
                elections += all(cluster.nodes[name].core.leader is None for name in cluster.hosts)
                await trio.sleep(0.003)
            await cluster.start(leader)
            assert without(cluster) == []
        assert elections > 0
        assert looks > 3_000

    simulate(scenario, n=n, config=Config(pre_vote=pre_vote))


@pytest.mark.parametrize("check_quorum", [True, False])
def test_a_leader_that_is_cut_off_knows_within_an_election_timeout(check_quorum):
    async def scenario(cluster):
        leader = await cluster.leader()
        cluster.isolate(leader.host.name)
        await trio.sleep(0.2)
        assert leader.has_quorum
        await trio.sleep(0.16)
        assert without(cluster) == [leader.host.name]
        await trio.sleep(3)
        assert without(cluster) == [leader.host.name]
        cluster.cut = set()
        await trio.sleep(0.4)
        assert without(cluster) == []

    simulate(scenario, config=Config(check_quorum=check_quorum))


def test_a_follower_that_is_cut_off_knows_after_one_round_of_votes():
    async def scenario(cluster):
        leader = await cluster.leader()
        away = next(name for name in cluster.names if name != leader.host.name)
        cluster.isolate(away)
        await trio.sleep(0.61)  # the leader's silence, then a round without an answer
        assert without(cluster) == [away]
        cluster.cut = set()
        await trio.sleep(0.06)  # the next heartbeat
        assert without(cluster) == []

    simulate(scenario)


def test_survivors_detect_the_loss_and_the_return_of_a_majority():
    async def scenario(cluster):
        await cluster.leader()
        cluster.power_loss("n1", "n2")
        await trio.sleep(1)
        assert without(cluster) == ["n3"]
        await cluster.start("n1")
        await trio.sleep(0.35)
        assert without(cluster) == []

    simulate(scenario)
