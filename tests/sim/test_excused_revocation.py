"""A system owes a revocation unless it has lost more hosts than it tolerates.  An excused run does not make a search valid."""

import pytest
import trio

from killpoint import Scenario
from killpoint.properties import RevocationEnforced
from killpoint.sim.faults import CompromiseKey, RemoveHost
from killpoint.sim.schedule import UNLIMITED, Inject, Schedule
from killpoint.sim.session import run


async def idle(host):
    await trio.sleep_forever()


class NeverRevokes(Scenario):
    hosts = dict.fromkeys(("n1", "n2", "n3"), idle)
    keys = ("k1",)
    run_for = 1.0
    properties = (RevocationEnforced(),)

    def compromise(self, world, key):
        return ("n3",)


def run_without(hosts):
    actions = (*(Inject(0.1, RemoveHost(host)) for host in hosts), Inject(0.2, CompromiseKey("k1")))
    return run(Schedule("tokens", 1, actions=actions, budget=UNLIMITED), NeverRevokes)


@pytest.mark.parametrize("removed", [(), ("n1",)])
def test_a_majority_that_does_not_revoke_is_unknown(removed):
    assert run_without(removed).status == "unknown"


def test_a_lost_majority_leaves_the_revocation_to_other_runs():
    record = run_without(("n1", "n2"))
    assert record.status == "valid"
    unmet = [need.what for need in record.judged["RevocationEnforced"].needs if not need.met]
    assert "a rejected token that was signed after a revocation" in unmet
