"""The inventory at the end of a run asks the nodes that belong to the cluster then."""

import pytest
import trio

from killpoint import Call, Inject, Schedule
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.properties.history import Complete, Invoke
from killpoint.sim.faults import AddHost, DiskLoss, RemoveHost
from killpoint.sim.scenario import Failed
from killpoint.sim.session import run

ISSUE = Call(0.3, "c1", "issue", {"document": 1, "issuer": "court"})


def inventory_after(*faults):
    actions = (ISSUE, *(Inject(1.0 + 0.1 * place, fault) for place, fault in enumerate(faults)))
    record = run(Schedule("civictrust", 3, actions, budget="quorum-safe"), CivicTrust)
    number = next(event.operation for event in record.history if isinstance(event, Invoke) and event.function == "inventory")
    ended = next(event for event in record.history if isinstance(event, Complete) and event.operation == number)
    return record, ended


NODES = [
    (RemoveHost(target="n1"), {"n2", "n3"}),
    (AddHost(), {"n1", "n2", "n3", "n4"}),
    (DiskLoss(target="n2"), {"n1", "n2", "n3"}),
]


@pytest.mark.parametrize(("fault", "nodes"), NODES)
def test_the_inventory_follows_membership_changes(fault, nodes):
    record, ended = inventory_after(fault)
    assert record.failure is None
    assert {row[0] for row in ended.result} == nodes
    assert {len(row[1]) for row in ended.result} == {1}


class Refused:
    """A client of a cluster whose only node has lost its disk."""

    servers = ("n1",)

    async def request(self, server, body, *, timeout):
        status = (("leader", "n1"), ("members", ("n1",)))
        return status if body == ("status",) else ("refused", f"{server} is read-only until it has been replaced")


def test_the_inventory_fails_if_a_node_refuses():
    with pytest.raises(Failed, match=r"n1 has no inventory: .*read-only"):
        trio.run(CivicTrust().inventory, Refused())
