"""`Available` fails a system in which one key stalls while the others are served."""

from contextlib import suppress
from functools import partial

import pytest
import trio

from killpoint import Failed, Scenario, any_key, faults, operation, unique
from killpoint.properties import Available, Status
from killpoint.sim.faults import Pause
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


async def node(host, *, is_replicated=True):
    """Reply whether the key is k2.  Without replication, only n3 has the key k2."""

    async def answer(message):
        with suppress(trio.TooSlowError):
            if message.body == "k2" and not is_replicated and host.name != "n3":
                await host.request("n3", "k2", timeout=0.1)
            message.reply(message.body == "k2")

    async with trio.open_nursery() as nursery:
        while True:
            nursery.start_soon(answer, await host.receive())


async def ask(client, key):
    return await client.request(client.random.choice(client.servers), key, timeout=0.2)


class Replicated(Scenario):
    hosts = dict.fromkeys(("n1", "n2", "n3"), node)
    faults = faults.pauses()
    liveness = (Available(within=5),)

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        await ask(client, key)


class Sharded(Replicated):
    hosts = dict.fromkeys(Replicated.hosts, partial(node, is_replicated=False))


class Nested(Sharded):
    @operation(entry=[(any_key, unique)])
    async def put(self, client, entry):
        await ask(client, entry[0])


class Refusing(Replicated):
    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        if await ask(client, key):
            raise Failed("the key is read-only")


def judge(scenario, seed):
    arguments = {"entry": ("k1", 1)} if scenario is Nested else {"key": "k1", "value": 1}
    calls = [Call(0.5, "c1", "put", arguments)]
    record = run(Schedule("any", seed, (*calls, Inject(2.0, Pause("n3"))), keeps_fault=True), scenario)
    return next(verdict for verdict in record.verdicts if verdict.name == "Available")


@pytest.mark.parametrize(("scenario", "call"), [(Sharded, "put(key='k2', value=...)"), (Nested, "put(entry=...)")])
def test_a_stalled_shard_fails_and_the_report_names_its_call(scenario, call):
    for seed in range(3):
        verdict = judge(scenario, seed)
        assert verdict.status is Status.INVALID
        assert verdict.reason.startswith(f"no {call} succeeded for")


@pytest.mark.parametrize("scenario", [Replicated, Refusing])
def test_a_key_that_gets_any_answer_from_another_host_passes(scenario):
    assert {judge(scenario, seed).status for seed in range(5)} == {Status.VALID}
