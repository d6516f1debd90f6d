"""The recovery phase makes the calls that its rules give, and its report fits the answers to them."""

from collections import Counter
from itertools import product

import pytest

from killpoint import Call, Failed, Inject, Scenario, Schedule, Unknown, any_key, faults, operation, unique
from killpoint.sim.recovery.experiment import Experiment
from killpoint.sim.recovery.promise import doubt_outage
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


def run_broken_by_restart(errors, crashes=1):
    """Return a run whose operations raise `errors` after a restart of n1, and the client's incarnation in each call."""
    incarnations = []

    def make_operation(error):
        async def ask(self, client):
            incarnations.append(client.incarnation)
            if await client.request("n1", "ask", timeout=0.5) > 1:
                raise error

        return operation()(ask)

    hosts = dict.fromkeys(("n1", "n2", "n3"), echo)
    operations = {f"ask_{number}": make_operation(error) for number, error in enumerate(errors)}
    scenario = type("One", (Scenario,), {"hosts": hosts, "tolerates": 1, "clients": 1, **operations})
    calls = [Call(0.0, "c1", name) for name in operations]
    kills = [Inject(1.0, faults.Kill(target=name, duration=0.1)) for name in list(hosts)[:crashes]]
    return run(Schedule("One", 0, (*calls, *kills), budget="unlimited"), scenario), incarnations


@pytest.mark.parametrize("errors", [(Failed,), (Unknown,), (Failed, Unknown), (Unknown, Failed)])
def test_the_advice_fits_the_answer_to_the_first_failing_call(errors):
    failure = run_broken_by_restart(errors)[0].failure
    assert failure.signature == ("NoHang", "no-recovery")
    assert failure.evidence.lines[0].startswith("ask_0")
    advice = "add an operation that still succeeds" if errors[0] is Failed else "return or raise `Failed`"
    assert any(advice in line for line in failure.evidence.lines)


def test_clients_are_restarted_for_evidence_only_in_a_run_that_owes_recovery(monkeypatch):
    monkeypatch.setattr(Experiment, "judge", lambda _self, problem, *_reruns: doubt_outage(problem))  # its reruns owe recovery
    for crashes in (1, 3):
        record, incarnations = run_broken_by_restart([Unknown], crashes)
        assert (record.failure is not None) == (max(incarnations) > 1) == (crashes == 1)
