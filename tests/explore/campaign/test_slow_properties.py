"""A property that takes much of a search's time is named, and its verdict stays the same."""

import sys

from killpoint import Call, Scenario, Schedule, operation
from killpoint.explore.campaign.check_timeout import CheckTimer, monitor_checks
from killpoint.explore.campaign.profiler import Sampler
from killpoint.properties import Status, Verdict, graph_property
from killpoint.sim.session import run


async def echo(host):
    while True:
        (await host.receive()).reply("pong")


def run_with(*checked):
    class Echo(Scenario):
        hosts = {"n1": echo}  # noqa: RUF012
        properties = checked

        @operation()
        async def ping(self, client):
            return await client.request("n1", "ping", timeout=1.0)

    return run(Schedule("any", 0, (Call(0.1, "c1", "ping"),)), Echo)


def test_only_a_property_with_a_large_share_of_the_time_is_named():
    seconds = [0.0]
    slow = graph_property(lambda _graph: seconds.append(4.0), name="slow")
    quick = graph_property(lambda _graph: seconds.append(0.5), name="quick")
    timer = CheckTimer(lambda _line: None, clock=lambda: sum(seconds))
    with monitor_checks(timer):
        records = [run_with(slow, quick) for _ in range(2)]
    assert timer.describe_slow(10.0) == ["the property slow took 8.0 s of 10.0 s, and up to 4.0 s for one run"]
    assert timer.describe_slow(100.0) == []
    assert [record.status for record in records] == [Status.VALID] * 2


def test_the_profiler_charges_a_property_during_the_run_and_at_its_end():
    sampler = Sampler()

    class Eager:
        name = "eager"

        def start(self):
            return self

        def feed(self, _event):
            sampler.record_sample(sys._getframe())

        def finish(self):
            return Verdict(self.name, Status.VALID, "nothing to find")

    run_with(Eager(), graph_property(lambda _graph: sampler.record_sample(sys._getframe()), name="late"))
    assert set(sampler.found) == {"the property eager", "the property late"}
