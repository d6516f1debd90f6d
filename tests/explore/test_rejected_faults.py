"""Nemeses and the shrinker skip the changes that a fault's own validation rejects."""

from random import Random

import pytest

from killpoint import Scenario, faults, operation
from killpoint.explore.generate import generate
from killpoint.explore.shrink.shrinker import Shrinker
from killpoint.explore.shrink.simplify import simpler_faults
from killpoint.sim.fault import Fault
from killpoint.sim.session import run


class FixedOutage(faults.Kill, frozen=True):
    """A kill with only one valid target and duration."""

    def __post_init__(self):
        if (self.target, self.duration) != ("a", 0.375):
            raise ValueError("only host a goes down, for 0.375 s")

    @classmethod
    def draw(cls, _random, _cast):
        return cls(target="a", duration=0.375)


def serve(host):
    assert host.incarnation < 3
    while True:
        host.receive().reply(None)


class Fragile(Scenario):
    hosts = dict.fromkeys("abc", serve)
    faults = FixedOutage.mix()

    @operation()
    async def ping(self, client):
        await client.request("a", "ping", timeout=0.1)


@pytest.mark.parametrize("rate", [0.99, 1.01, 1.1, 1.25])
def test_a_drift_is_not_rounded_to_the_normal_rate(rate):
    rates = {fault.rate for fault in simpler_faults(faults.ClockDrift(target="a", rate=rate, duration=1.0))}
    assert rate in rates
    assert 1.0 not in rates


def test_every_drawn_kind_can_be_simplified():
    cast, random = Fragile.cast(), Random(0)
    needs_more = ("compromise-key", "notice-theft", "preemption", "split")
    for name, kind in Fault.registry.items():
        if kind.__module__.startswith("killpoint.sim.faults.") and name not in needs_more:
            for _ in range(20):
                fault = kind.draw(random, cast)
                assert fault not in list(simpler_faults(fault))


@pytest.mark.smoke
@pytest.mark.slow
def test_a_fault_that_rejects_every_change_is_explored_and_shrunk():
    records = [run(generate(Fragile, 1, number), Fragile) for number in range(16)]
    shrinker = Shrinker(Fragile, next(record for record in records if record.failure))
    shrinker.shrink()
    assert len(shrinker.schedule.actions) == 2
