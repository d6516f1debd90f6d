"""Failures behind thresholds shrink to the thresholds, in few runs."""

# ruff: noqa: RUF012

import pytest
import trio

from killpoint import Call, Inject, Load, Scenario, Schedule, faults, operation, unique
from killpoint.explore.shrink import shrink
from killpoint.sim.faults import Pause
from killpoint.sim.session import run


async def serve(host):
    """Crash once the number of writes and the longest pause have both reached their settings."""
    writes, longest = 0, 0.0
    while True:
        began = trio.current_time()
        with trio.move_on_after(2.0):
            message = await host.receive()
            writes += message.body == "write"
            message.reply(None)
        longest = max(longest, trio.current_time() - began)
        assert writes < host.settings["writes"] or longest < host.settings["pause"]


def shrink_threshold(*actions, writes, pause):
    class Limits(Scenario):
        hosts = {"db": serve}
        tolerates = 1
        faults = faults.pauses()
        settings = {"writes": [writes], "pause": [pause]}

        @operation(item=unique)
        async def write(self, client, item):
            await client.request("db", "write", timeout=1.0)

        @operation()
        async def read(self, client):
            await client.request("db", "read", timeout=1.0)

    return shrink(Limits, run(Schedule("limits", 1, actions), Limits), budget=80).schedule


def load(at, count):
    return Load.repeat(at, [Call(0.0, "c2", "read"), Call(0.0, "c1", "write", {"item": 1})], count, gap=0.0137)


def pause(at, seconds):
    return Inject(at, Pause(target="db", duration=seconds))


@pytest.mark.medium
def test_several_loads_become_one_with_the_count_of_the_threshold():
    [action] = shrink_threshold(pause(0.1, 0.2), load(1.0, 50), load(5.0, 50), load(9.0, 50), writes=70, pause=0).actions
    assert (action.operation, action.count, action.others) == ("write", 70, ())


@pytest.mark.medium
def test_many_small_loads_that_pass_a_threshold_together_become_one():
    [action] = shrink_threshold(*(load(float(at), 4) for at in range(30)), writes=60, pause=0).actions
    assert action.count == 60


@pytest.mark.medium
def test_a_load_of_which_few_calls_matter_becomes_single_calls():
    assert [type(action) for action in shrink_threshold(load(1.0, 3000), writes=2, pause=0).actions] == [Call, Call]


@pytest.mark.medium
def test_an_outage_shrinks_to_its_threshold_without_the_calls_after_it():
    schedule = shrink_threshold(load(1.0, 100), pause(4.0, 487.3), load(500.0, 10), writes=0, pause=30)
    [action] = schedule.actions
    assert 28 <= schedule.calm_at - action.at <= 31


@pytest.mark.smoke
@pytest.mark.slow
def test_a_count_and_an_outage_shrink_together():
    schedule = shrink_threshold(load(1.0, 400), pause(10.0, 200.0), pause(220.0, 0.2), writes=50, pause=30)
    calls, outage = schedule.actions
    assert calls.count == 50
    assert 28 <= schedule.calm_at - outage.at <= 31
