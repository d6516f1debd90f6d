"""The failure of a Hypothesis invariant is saved, loaded and varied like any other."""

import pytest
from hypothesis import Phase, seed, settings
from hypothesis.stateful import invariant, run_state_machine_as_test

import killpoint
from killpoint import ClusterMachine, Scenario, faults, operation


async def count_in_memory(host):
    total = 0
    while True:
        host.observe(total=total)
        message = await host.receive()
        total += 1
        message.reply(total)


class Tally(Scenario):
    hosts = dict.fromkeys(["n1"], count_in_memory)
    tolerates = 1
    faults = faults.kills()
    clients_under_test = False

    @operation()
    async def add(self, client):
        return await client.request("n1", "add", timeout=0.2)


@seed(1)
class Rising(ClusterMachine):
    scenario = Tally
    total = 0

    @invariant()
    def never_falls(self):
        before = self.total
        self.total = self.cluster.observed("n1").get("total", before)
        assert self.total >= before


def test_the_saved_failure_needs_its_kill(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(AssertionError):
        run_state_machine_as_test(Rising, settings=settings(database=None, deadline=None, phases=[Phase.generate, Phase.shrink]))
    (path,) = tmp_path.glob(".killpoint/*.json")
    run = killpoint.load(path)
    assert run.record.failure.name == "never_falls"
    assert run.what_if(without="kill").record.failure is None
