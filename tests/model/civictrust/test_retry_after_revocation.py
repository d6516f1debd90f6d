"""A request that finds no active key keeps its name, and the rejected attempt itself is never issued."""

import pytest

from killpoint import Call, Client, Schedule, operation
from killpoint.model.civictrust.outsiders import ask_cluster
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim.session import run

REJECTED = ("rejected", "the key of notary is revoked")


class Scripted(CivicTrust):
    @operation(weight=0.0, time=(1.0, 2.0))
    async def attempt(self, client: Client, time: float) -> tuple:
        return await ask_cluster(client, client.servers, ("issue", "lot-1", "notary", "Ada", time), client.memory)

    @operation(weight=0.0)
    async def register(self, client: Client) -> tuple:
        return await ask_cluster(client, client.servers, ("register", "notary", "notary-2", bytes(32)), client.memory)


def attempt(at, time, client="c1"):
    return Call(at, client, "attempt", {"time": time})


def list_replies(*calls):
    record = run(Schedule("civictrust", 1, (Call(0.5, "c1", "revoke", {"ahead": -1.0}), *calls)), Scripted)
    assert record.failure is None
    return [call.result for call in record.history.operations if call.function == "attempt"]


@pytest.mark.medium
def test_a_new_attempt_is_issued_and_a_late_duplicate_is_not():
    first, duplicate, retry, repeat = list_replies(
        attempt(0.6, 1.0), Call(0.7, "c1", "register"), attempt(0.8, 1.0), attempt(0.9, 2.0), attempt(1.0, 1.0)
    )
    assert (first, duplicate, retry[0], repeat) == (REJECTED, REJECTED, "issued", retry)


@pytest.mark.medium
def test_an_attempt_that_races_with_the_new_key_agrees_with_its_duplicate():
    outcomes = set()
    for offset in (-0.02, -0.003, -0.001, 0.001, 0.02):
        race = sorted([attempt(0.7 + offset, 1.0), Call(0.7, "c2", "register")], key=lambda call: call.at)
        first, duplicate = list_replies(*race, attempt(0.9, 1.0))
        assert first == duplicate
        outcomes.add(first[0])
    assert outcomes == {"issued", "rejected"}
