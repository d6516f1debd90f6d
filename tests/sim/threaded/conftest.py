"""Run each test with both ways of carrying simulated threads."""

import pytest

from killpoint.sim.injecting.targeting import ArmedFault
from killpoint.sim.world import World


@pytest.fixture(params=["greenlet", "real"])
def carrier(request, monkeypatch):
    monkeypatch.setenv("KILLPOINT_THREADS", request.param)
    return request.param


@pytest.fixture
def simulate(carrier):
    """Return a function that runs programs as n1, n2, ... and returns the world.  `fault` is a (method of World, injection point) for
    n1."""

    def run(*programs, fault=None, seconds=10.0, crashes=False, loop="trio"):
        world = World({f"n{number}": program for number, program in enumerate(programs, 1)}, trace=True, loop=loop)
        world.boot()
        if fault is not None:
            first = world.machines["n1"]
            first.arm(ArmedFault(0, fault[1], None, "", 1, lambda: getattr(world, fault[0])(first)))
        world.advance(seconds)
        world.crashes = [event.detail for event in world.event_log.trace if event.kind == "crash"]
        assert bool(world.crashes) == crashes, world.crashes
        return world

    return run
