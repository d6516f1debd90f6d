"""A single fault that misses the system's work is tried in another way, or else reported briefly."""

import pytest
import trio

from killpoint import Scenario, faults, nemeses, operation
from killpoint.explore.generate import generate_named
from killpoint.report.campaigns.single_faults import SingleFaultCounts
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


async def serve(host):
    while True:
        (await host.receive()).reply(None)


async def work_briefly(_host):
    await trio.sleep(0.5)


class Shards(Scenario):
    hosts = dict.fromkeys("ab", serve)
    faults = faults.partitions()

    @operation(timeout=5)
    async def put(self, client):
        await trio.sleep(1)
        for name in "ab":
            await client.request(name, None, timeout=0.5)


class SlowCalls(Shards):
    faults = faults.kills()
    run_for = 3


class EarlyReturn(Scenario):
    hosts = dict.fromkeys("a", work_briefly)
    faults = faults.kills()
    run_for = 200


@pytest.mark.parametrize("scenario", [Shards, SlowCalls, EarlyReturn])
@pytest.mark.parametrize("number", [0, 1])
def test_the_first_single_faults_have_an_effect(scenario, number):
    generated = generate_named(scenario, 0, number)
    assert [strike.struck and strike.effective for strike in generated.record.strikes] == [True]
    assert run(generated.schedule, scenario).digest == generated.record.digest


def test_a_scenario_whose_own_nemesis_includes_the_default_has_no_list():
    class Own(Shards):
        nemesis = nemeses.first_of(nemeses.DEFAULT)

    assert "single-faults" not in generate_named(Own, 0, 0).nemeses


def test_many_shortfalls_with_one_reason_are_counted():
    counts = SingleFaultCounts(shortfalls={f"reset {number}": "it could not be injected" for number in range(40)})
    assert counts.describe() == "single faults: 0 tried; reset 0: it could not be injected, like 39 others"
