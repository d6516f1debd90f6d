"""State machines of 0.6.0 keep their own members, their removed rules and the limits of their mix."""
# ruff: noqa: RUF012

import pytest
import trio
from hypothesis import Phase, seed, settings
from hypothesis.stateful import initialize, invariant

import killpoint
from killpoint import ClusterMachine, Inject, PropertyFailedError, Scenario, faults, operation
from killpoint.properties import Converges


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def explore(kind, examples, steps=3):
    kind.examples = examples
    kind.TestCase.settings = settings(database=None, phases=[Phase.generate], stateful_step_count=steps)
    seed(1)(kind).TestCase("runTest").runTest()


async def serve(host):
    host.observe(version=1, owner=host.name)
    while True:
        (await host.receive()).reply(1)


async def hold_lease(_host):
    while True:
        renewed = trio.current_time()
        await trio.sleep(5)
        assert trio.current_time() - renewed < 100


class Pair(Scenario):
    hosts = {"front": serve, "back": serve}
    tolerates = 1
    faults = faults.pauses(hosts=["back"])
    properties = [Converges("version")]
    _count_tolerated = 3

    @operation()
    async def read(self, client):
        return await client.request("front", None, timeout=1.0)


class OwnNames(ClusterMachine):
    scenario = Pair
    _follower = "back"
    _plan_run = _has_long_steps = _followed_scenario = _start_following = "mine"

    @invariant()
    def keeps_its_members(self):
        assert (self._follower, self._followed_scenario) == ("back", "mine")


def test_a_machine_has_private_members():
    explore(OwnNames, 2)


def test_a_machine_with_private_members_reports_a_violation():
    with pytest.raises(PropertyFailedError, match="Converges"):
        explore(type("Failing", (OwnNames,), {"scenario": Disagreeing}), 2)


class Disagreeing(Pair):
    properties = [Converges("owner")]


def test_a_cluster_has_private_members():
    class Cluster(killpoint.Cluster):
        def _sought(self):
            return self.find(owner="back")

    with Cluster(Pair) as cluster:
        cluster.call("read")
        assert cluster._sought() == ("back",)


class Timetable:
    def follow_schedule(self):
        return "on time"


@pytest.mark.parametrize("bases", [(Timetable, ClusterMachine), (ClusterMachine, Timetable)], ids=["first", "last"])
def test_a_mixin_has_a_method_follow_schedule(bases):
    class Trains(*bases):
        scenario = Pair

        @invariant()
        def is_on_time(self):
            assert self.follow_schedule() == "on time"

    explore(Trains, 2)


class LongLease(Pair):
    hosts = {"front": serve, "back": hold_lease}


def test_a_machine_without_run_long_has_no_long_outage():
    class Brief(ClusterMachine):
        scenario = LongLease
        run_long = None

    explore(Brief, 3)


class Limited(Pair):
    faults = faults.pauses(hosts=["back"], longest=5.0)


def test_the_pause_of_a_rule_does_not_add_to_other_pauses():
    class Collecting(ClusterMachine):
        scenario = Limited

        @initialize()
        def collect_garbage(self):
            self.pause("back")
            self.advance(5.0)

        @invariant()
        def has_time_to_catch_up(self):
            injected = [action for action in self.cluster.schedule.actions if isinstance(action, Inject)]
            assert sum(isinstance(action.fault, faults.Pause) and action.at < 10.0 for action in injected) == 1

    explore(Collecting, 2, steps=7)
