"""A final operation takes arguments like any other, and is tried again after an unknown outcome."""

import pytest
import trio
from hypothesis import strategies as st

from killpoint import Call, Failed, Inject, Scenario, ScenarioError, Schedule, Unknown, faults, operation, unique
from killpoint.explore.explain.failure import explain_failure
from killpoint.properties import Progress
from killpoint.sim.session import run


async def cools_down(host):
    ready = trio.current_time() + 30 * (host.incarnation - 1)
    while True:
        (await host.receive()).reply(trio.current_time() >= ready)


def declare(last, **members):
    return type("Last", (Scenario,), {"hosts": {"db": cools_down}, "tolerates": 1, "last": last, **members})


def list_calls(last, *actions):
    return [(call.argument, call.outcome) for call in run(Schedule("Last", 0, actions), declare(last)).history.operations]


def test_each_combination_of_listed_values_is_called_with_new_unique_values():
    @operation(tenant=["ash", "birch"], shard=[1, 2], size=st.just(7), value=unique, final=True)
    async def last(self, client, tenant, shard, size, value): ...

    calls = list_calls(last, Call(0.0, "c1", "last", {"tenant": "ash", "shard": 1, "size": 7, "value": 4}))
    assert [argument for argument, _ in calls[1:]] == [("ash", 1, 7, 5), ("ash", 2, 7, 6), ("birch", 1, 7, 7), ("birch", 2, 7, 8)]


@pytest.mark.parametrize(
    ("errors", "outcomes"), [([Unknown], ["info", "ok"]), ([Unknown] * 9, ["info"] * 3), ([Unknown, Failed], ["info", "fail"])]
)
def test_only_an_unknown_outcome_is_tried_again(errors, outcomes):
    @operation(value=unique, final=True)
    async def last(self, client, value):
        if value <= len(errors):
            raise errors[value - 1]

    assert list_calls(last) == list(enumerate(outcomes, 1))


def test_too_many_combinations_are_refused():
    @operation(row=range(100), column=range(100), final=True)
    async def last(self, client, row, column): ...

    with pytest.raises(ScenarioError, match="10,000 combinations"):
        list_calls(last)


@pytest.mark.medium
@pytest.mark.parametrize(("kills", "advice"), [(1, ["calm = 60"]), (30, [])])
def test_the_report_names_a_calm_that_passes(kills, advice):
    @operation(final=True)
    async def last(self, client):
        if not await client.request("db", "ping", timeout=1):
            raise Unknown("status 503")

    scenario = declare(last, liveness=[Progress()])
    record = run(Schedule("Last", 0, tuple(Inject(number, faults.Kill(target="db", duration=0.1)) for number in range(kills))), scenario)
    lines = explain_failure(record, scenario).lines("Schedule")
    assert [line.split("`")[1] for line in lines if "passes with" in line] == advice
