"""A nemesis that draws by running knows which calls need an `earlier` result."""

from itertools import pairwise

import pytest

from killpoint import Call, Scenario, earlier, faults, operation
from killpoint.explore.generate import generate_named

pytestmark = pytest.mark.medium


async def count(host):
    number = 0
    while True:
        number += 1
        (await host.receive()).reply(number)


class Tickets(Scenario):
    hosts = dict.fromkeys(["n1", "n2", "n3"], count)
    faults = faults.kills()

    @operation(timeout=50, weight=0.1)
    async def issue(self, client):
        return await client.request("n1", "issue", timeout=0.1)

    @operation(ticket=earlier("issue"), timeout=50)
    async def redeem(self, client, ticket):
        await client.request("n1", ticket, timeout=0.1)


class NeverIssued(Tickets):
    @operation(timeout=50)
    async def issue(self, client):
        await client.request("n1", "issue", timeout=0.1)


@pytest.mark.parametrize("number", range(4))
def test_the_first_write_is_one_that_needs_no_result(number):
    actions = generate_named(Tickets, 1, number, nemesis="hand-overs").schedule.actions
    assert next(action.operation for action in actions if isinstance(action, Call)) == "issue"


def test_no_time_is_spent_waiting_for_a_call_that_did_not_begin():
    calls = [action for action in generate_named(NeverIssued, 1, 0, nemesis="overlaps").schedule.actions if isinstance(action, Call)]
    waits = [later.at - call.at for call, later in pairwise(calls) if call.operation == "redeem"]
    assert waits
    assert max(waits) < 50
