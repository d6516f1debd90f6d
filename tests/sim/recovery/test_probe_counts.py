"""The recovery phase makes the calls that its rules give, and its report fits the answers to them."""

from collections import Counter
from itertools import product

import pytest

from killpoint import Call, Failed, Inject, Scenario, Schedule, Unknown, any_key, faults, operation, unique
from killpoint.sim.recovery.read_back import FEW_READS
from killpoint.sim.session import run


async def echo(host):
    while True:
        (await host.receive()).reply(host.incarnation)


@pytest.mark.parametrize(("keys", "sizes"), list(product((1, 8, 9), [(), (3,), (2, 3)])))
def test_few_keys_are_read_with_each_value_of_each_argument_and_many_once(keys, sizes):
    pools = {name: list(range(size)) for name, size in zip("ab", sizes, strict=False)}
    reads = []

    async def get(self, client, key, a=None, b=None):
        reads.append({"key": key, "a": a, "b": b})
        await client.request("n1", key, timeout=0.5)

    class Store(Scenario):
        hosts = dict.fromkeys(["n1"], echo)
        check_hangs = False
        read = operation(key=any_key, **pools)(get)

        @operation(key=any_key, value=unique)
        async def put(self, client, key, value):
            await client.request("n1", key, timeout=0.5)

    run(Schedule("Store", 0, tuple(Call(n / 10, "c1", "put", {"key": f"k{n}", "value": n}) for n in range(1, keys + 1))), Store)
    choices = max([1, *sizes])
    are_few = keys * choices <= FEW_READS
    assert Counter(read["key"] for read in reads) == {f"k{n}": choices if are_few else 1 for n in range(1, keys + 1)}
    if are_few:
        for name, pool in pools.items():
            assert len({(read["key"], read[name]) for read in reads}) == keys * len(pool)


def run_broken_by_restart(error, **declared):
    """Return a run whose only operation raises `error` after a restart of its server, and the client's incarnation in each call."""
    incarnations = []

    @operation()
    async def ask(self, client):
        incarnations.append(client.incarnation)
        if await client.request("n1", "ask", timeout=0.5) > 1:
            raise error

    scenario = type("One", (Scenario,), {"hosts": {"n1": echo}, "clients": 1, "ask": ask, **declared})
    actions = (Call(0.0, "c1", "ask"), Inject(1.0, faults.Kill(target="n1", duration=0.1)), Call(2.0, "c1", "ask"))
    return run(Schedule("One", 0, actions), scenario), incarnations


@pytest.mark.parametrize(("error", "advice"), [(Failed, "add an operation that still succeeds"), (Unknown, "let the operation return")])
def test_the_advice_fits_the_answer_to_the_only_failing_call(error, advice):
    record, _ = run_broken_by_restart(error, tolerates=1)
    assert record.failure.signature == ("NoHang", "no-recovery")
    assert any(advice in line for line in record.failure.evidence.lines)


@pytest.mark.parametrize("tolerates", [0, 1])
def test_clients_are_restarted_for_evidence_only_if_recovery_is_promised(tolerates):
    record, incarnations = run_broken_by_restart(Unknown, tolerates=tolerates)
    assert (record.failure is not None) == (max(incarnations) > 1) == bool(tolerates)
