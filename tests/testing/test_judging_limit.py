"""`KILLPOINT_JUDGING` ends a property that never returns, wherever a run is checked."""

import os
import signal
from typing import ClassVar

import pytest
from hypothesis import Phase, settings

from killpoint import Cluster, Scenario, machine, operation
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.testing.errors import UndecidedError

pytestmark = pytest.mark.slow


async def echo(host):
    while True:
        (await host.receive()).reply(None)


class Endless:
    name = "Endless"

    def start(self):
        return self

    def feed(self, _event):
        return None

    def finish(self):
        while True:
            os.getpid()


class Judged(Scenario):
    hosts: ClassVar = {"a": echo}
    properties = (Endless(),)

    @operation()
    async def ping(self, client):
        await client.request("a", None, timeout=1.0)


@pytest.fixture(autouse=True, params=["free", "taken"])
def alarm(request, monkeypatch, tmp_path):
    """Leave SIGALRM free, or give it a handler as pytest-timeout does."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KILLPOINT_JUDGING", "0.01")
    before = signal.getsignal(signal.SIGALRM)
    if request.param == "taken" and before is signal.SIG_DFL:
        signal.signal(signal.SIGALRM, lambda *_: pytest.fail("the alarm of another tool has rung"))
    yield
    signal.signal(signal.SIGALRM, before)


@pytest.mark.parametrize("jobs", [1, 2])
def test_a_machine_leaves_the_property_undecided(jobs):
    kind = machine(Judged)
    kind.TestCase.settings = settings(database=None, deadline=None, phases=[Phase.generate])
    with use(ExploreOptions(seed=1, examples=2, jobs=jobs)), pytest.raises(UndecidedError, match="not decided within"):
        kind.TestCase().runTest()
    assert kind.tally.properties["Endless"] == {"unknown": 2}


def test_a_cluster_leaves_the_property_undecided():
    cluster = Cluster(Judged, check=False)
    cluster.call("ping")
    [verdict] = [each for each in cluster.finish().record.verdicts if each.name == "Endless"]
    assert verdict.status.value == "unknown"
