"""The commands that ask every node leave out those that an operator has removed."""

from types import SimpleNamespace

import pytest

from killpoint.model.civictrust.command.cluster import Client
from killpoint.model.civictrust.command.installation import Cluster


@pytest.mark.parametrize(("choices", "skipped"), [((("n3", False),), ["n3"]), ((), [])], ids=["removed", "about-to-rejoin"])
def test_a_running_node_is_skipped_if_only_the_ledger_knows_of_its_removal(choices, skipped):
    leader = (("role", "leader"), ("members", ("n1", "n2")), ("choices", choices))
    answers = {"n1": leader, "n2": (("role", "follower"),), "n3": (("role", "follower"),)}
    cluster = Cluster("it", dict.fromkeys(answers, "127.0.0.1:1"), "127.0.0.1:1", "", "", {})
    client = SimpleNamespace(cluster=cluster, request_from_each=lambda _body: answers)
    assert Client.skip_non_members(client) == skipped
