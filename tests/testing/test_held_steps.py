"""A machine whose own rules make the calls gets held messages too."""

from contextlib import suppress
from types import SimpleNamespace

import pytest
import trio
from hypothesis import Phase, seed, settings
from hypothesis.stateful import rule, run_state_machine_as_test

from killpoint import ClusterMachine, Scenario, Unknown, faults, operation, unique
from killpoint.explore.generate import generate_named
from killpoint.properties import Linearizable, Register
from killpoint.testing.errors import PropertyFailedError
from killpoint.testing.machines.aiming import hold_survey
from killpoint.testing.machines.runs.following import Follower

pytestmark = pytest.mark.medium


async def store(host):
    value, seen = None, set()
    while True:
        message = await host.receive()
        if message.body is not None and not (host.world.scenario.remembers and message.body in seen):
            value = message.body
            seen.add(value)
        message.reply(value)


class Retrying(Scenario):
    """A write is sent again after a second, which is longer than any drawn delay.  Its first copy may still land."""

    hosts = dict.fromkeys(["db"], store)
    faults = faults.delays()
    message_noise = ()
    properties = (Linearizable(Register()),)
    remembers = False

    @operation(value=unique, timeout=5)
    async def write(self, client, value):
        for _ in range(2):
            with suppress(trio.TooSlowError):
                await client.request("db", value, timeout=1)
                return
        raise Unknown("no reply")

    @operation(final=True, weight=1)
    async def read(self, client):
        return await client.request("db", None, timeout=2)


class Remembering(Retrying):
    remembers = True


def search(system):
    @seed(1)
    class Writer(ClusterMachine):
        scenario = system
        call_write = call_read = None

        @rule()
        def write_twice(self):
            with suppress(Unknown):
                self.cluster.call("write")
                self.cluster.call("write")

    run_state_machine_as_test(Writer, settings=settings(max_examples=20, database=None, phases=[Phase.generate]))


def test_a_held_request_of_a_rule_lands_after_later_calls():
    with pytest.raises(PropertyFailedError, match=r"(?s)Linearizable.*delay .* just before .* send"):
        search(Retrying)


def test_only_the_hold_finds_that(monkeypatch):
    monkeypatch.setattr(hold_survey, "draw_delay", lambda *_: None)
    search(Retrying)


def test_a_store_that_ignores_the_late_copy_passes():
    search(Remembering)


def test_no_rule_comes_between_a_held_step_and_its_calls():
    cluster = SimpleNamespace(_kp_unique=0)
    drawn = [generate_named(Retrying, 1, number) for number in range(25)]
    held = [each for each in drawn if each.held_steps.listed]
    assert held
    assert not any(Follower(cluster, each, interleaves=True).interleaves for each in held)
