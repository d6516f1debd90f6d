"""The reach of a twin's sides, and the budget of forks that hit several hosts."""

import pytest
from test_twins import Nodes, find_copy, list_effects, play, start, vary  # noqa: F401  # `start` is a fixture

from killpoint import Inject, faults, operation
from killpoint.faults import DiskRollback, Twin

# ruff: noqa: F811  # the imported fixture


@pytest.mark.parametrize(("client", "reached"), [("c1", "b-twin"), ("c2", "b")])
def test_the_twins_of_all_hosts_are_on_one_side(start, client, reached):
    cluster = start(vary(max_faulty_hosts=2), Twin("a", ("c1",)), Twin("b"))
    assert find_copy(cluster, cluster.call("ask", "a", ("ask", "b"), client=client)) == reached


def test_only_system_hosts_lose_their_link_to_a_twin_that_is_apart(start):
    cluster = start(vary(outsiders={"log": Nodes.hosts["a"]}), Twin("a", ("c1",), apart=True))
    for peer in ("b", "log"):
        cluster.call("ask", "a", ("tell", peer, "vote"), client="c1")
    cluster.advance(0.1)
    assert [peer for peer in ("b", "log") if "heard" in cluster.observed(peer)] == ["log"]


@pytest.mark.parametrize(("client", "reached"), [("c1", "a-twin"), ("c2", "a")])
def test_a_plain_message_of_a_client_reaches_only_the_copy_on_its_side(start, client, reached):
    async def greet(self, client):
        client.send("a", "hello")

    cluster = start(vary(greet=operation()(greet)), Twin("a", ("c1",)))
    cluster.call("greet", client=client)
    cluster.advance(0.1)
    assert cluster.find(heard=((client, "hello"),)) == (reached,)


def test_the_sides_of_an_earlier_fault_return_when_a_later_one_ends(start):
    cluster = start(Nodes, Twin("a", ("c1",), duration=2.0), Twin("a", ("c2",), duration=0.5))
    cluster.advance(1.0)
    assert [find_copy(cluster, cluster.call("ask", "a", "token", client=client)) for client in ("c1", "c2")] == ["a-twin", "a"]


@pytest.mark.parametrize("kind", [Twin, DiskRollback])
@pytest.mark.parametrize(("limit", "effect"), [(2, "over-budget"), (3, "struck")])
def test_each_host_of_a_group_counts_as_faulty(kind, limit, effect):
    assert list_effects(play(vary(faults=faults.twins(), max_faulty_hosts=limit), Inject(0.1, kind("all", duration=0.1)))) == [effect]


@pytest.mark.parametrize("kind", [Twin, DiskRollback])
def test_a_fork_needs_room_in_a_quorum_safe_budget(kind):
    actions = Inject(0.1, faults.Kill("b", duration=0.5)), Inject(0.2, kind("a", duration=0.1)), Inject(1.0, kind("a", duration=0.1))
    assert list_effects(play(Nodes, *actions, budget="quorum-safe")) == ["struck", "over-budget", "struck"]


def test_a_rollback_of_only_unsynced_changes_is_effective(start):
    cluster = start(Nodes, DiskRollback("a", duration=1.0))
    cluster.call("ask", "a", ("store", "unsynced"))
    cluster.advance(1.0)
    assert cluster.finish().record.strikes[0].effective
