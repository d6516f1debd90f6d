"""The examples of a machine run without Hypothesis's engine, and keep its targets, its database and its observations."""

from typing import ClassVar

import pytest
from hypothesis import ObservabilityConfig, Phase, assume, settings, target
from hypothesis import strategies as st
from hypothesis.database import InMemoryExampleDatabase
from hypothesis.errors import Unsatisfiable
from hypothesis.stateful import initialize

from killpoint import Scenario, machine, operation
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.sim.schedule import Call
from killpoint.testing.hypothesis_adapter.internals import Runner
from killpoint.testing.machines.search import stateful

pytestmark = pytest.mark.medium


async def echo(host):
    while True:
        (await host.receive()).reply(None)


class Echo(Scenario):
    hosts: ClassVar = {"a": echo}
    nemesis = staticmethod(lambda _ctx: [Call(0.1, "c1", "ping", {})])
    waive = ("no-faults",)

    @operation()
    async def ping(self, client):
        await client.request("a", None, timeout=1.0)


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def explore(act, examples, seed=1, **chosen):
    class Drawing(machine(Echo)):
        @initialize(numbers=st.tuples(*[st.integers(0, 100)] * 6))
        def draw(self, numbers):
            act(sum(numbers))

    Drawing.TestCase.settings = settings(
        **{"database": None, "phases": [Phase.reuse, Phase.generate], **chosen}, derandomize=False, stateful_step_count=2
    )
    with use(ExploreOptions(seed=seed, seed_source="default", examples=examples)):
        Drawing.TestCase().runTest()


def test_no_engine_starts_for_new_examples(monkeypatch):
    monkeypatch.setattr(Runner, "run", lambda _runner: pytest.fail("the engine has started"))
    totals = []
    explore(totals.append, 5)
    assert len(totals) == 5


def test_each_example_is_observed():
    seen = []
    explore(int, 3, observability=ObservabilityConfig(callbacks=[seen.append], coverage=False))
    assert [each.status for each in seen if each.type == "test_case"] == ["passed"] * 3
    assert all("state.draw(numbers=(" in each.representation for each in seen if each.type == "test_case")


@pytest.mark.slow
def test_a_target_raises_its_score_and_the_next_test_begins_with_the_best_example():
    plain, steered, resumed, database = [], [], [], InMemoryExampleDatabase()
    explore(plain.append, 120)
    explore(lambda total: steered.append(target(total)), 120, database=database)
    explore(lambda total: resumed.append(target(total)), 1, seed=2, database=database)
    assert sum(steered[60:]) > 1.2 * sum(plain[60:])
    assert resumed == [max(steered)]


def test_a_machine_that_rejects_every_example_fails(monkeypatch):
    monkeypatch.setattr(stateful, "_MOST_REJECTED", 5)
    with pytest.raises(Unsatisfiable, match="5 examples in a row"):
        explore(lambda _total: assume(False), 3)
