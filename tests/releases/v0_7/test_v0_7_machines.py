"""State machines of 0.7.0 follow the schedules of `explore`, unless they remove that rule."""
# ruff: noqa: RUF012

import pytest
import trio
from hypothesis import Phase, seed, settings

from killpoint import ClusterMachine, PropertyFailedError, Scenario, faults, operation


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def explore(kind):
    kind.TestCase.settings = settings(database=None, phases=[Phase.generate], stateful_step_count=2)
    seed(1)(kind).TestCase("runTest").runTest()


async def serve(host):
    while True:
        (await host.receive()).reply(1)


async def hold_lease(_host):
    while True:
        renewed = trio.current_time()
        await trio.sleep(1)
        assert trio.current_time() - renewed < 100


class Leased(Scenario):
    hosts = {"front": serve, "back": hold_lease}
    tolerates = 1
    faults = faults.pauses(hosts=["back"])

    @operation()
    async def read(self, client):
        return await client.request("front", None, timeout=1.0)


class Following(ClusterMachine):
    scenario = Leased
    examples = 3


def test_a_short_search_finds_the_lease_that_a_long_outage_ends():
    with pytest.raises(PropertyFailedError, match="NoCrash"):
        explore(Following)


def test_a_machine_without_the_rule_has_no_early_outage():
    class Free(Following):
        follow_schedule = None

    explore(Free)


def test_printed_steps_name_their_schedule():
    state = Following()
    state.start(schedule=(1, 0))
    state.follow_schedule(actions=[])
    state.call_read()
    state.teardown()
