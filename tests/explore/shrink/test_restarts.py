"""Random restarts: short, new schedules that reach a failure in another way."""

from random import Random

import pytest
import trio

from killpoint import Scenario, faults, operation, unique
from killpoint.explore.catalog import with_faults
from killpoint.explore.shrink.evolve import Population
from killpoint.explore.shrink.ordering import READABLE, has_noise
from killpoint.explore.shrink.restarts import quick_failovers
from killpoint.properties import Linearizable, Register
from killpoint.sim.fault import AT_ONCE
from killpoint.sim.faults import Kill, Pause
from killpoint.sim.schedule import Boundary, Call, Inject, Noise, Schedule
from killpoint.sim.session import run


async def database(host):
    """A register, and a lease that passes on when its holder has been silent for 0.2 s."""
    value, holder, heard = None, None, 0.0
    while True:
        message = await host.receive()
        kind, new = message.body
        if kind == "lease" and (holder in (None, message.sender) or trio.current_time() - heard > 0.2):
            holder, heard = message.sender, trio.current_time()
        value = new if kind == "write" else value
        message.reply(holder if kind == "lease" else value)


async def gateway(host):
    """Forward calls while holding the lease.  Forwarded writes are tracked only in memory, so a successor repeats them."""
    leads, passed = False, set()
    while True:
        with trio.move_on_after(0.05):
            leads = await host.request("db", ("lease", None), timeout=1.0) == host.name
            host.observe(role="leader" if leads else "standby")
            while True:
                message = await host.receive()
                if leads:
                    body = ("read", None) if message.body in passed else message.body
                    passed.add(body)
                    with trio.move_on_after(0.05) as scope:
                        scope.shield = True
                        value = await host.request("db", body, timeout=1.0)
                        await host.killpoint("passed-on")
                        message.reply(value)


class Gateways(Scenario):
    hosts = dict.fromkeys(("g1", "g2"), gateway) | {"db": database}
    roles = ("leader", "standby")
    killpoints = ("passed-on",)
    faults = faults.kills() | faults.pauses()
    properties = (Linearizable(Register()),)

    async def ask(self, client, body):
        while True:
            for name in ("g1", "g2"):
                client.send(name, body)
            with trio.move_on_after(0.6):
                return (await client.receive()).body

    @operation(value=unique, timeout=3.0)
    async def write(self, client, value):
        await self.ask(client, ("write", value))

    @operation(timeout=3.0)
    async def read(self, client):
        return await self.ask(client, ("read", None))


@pytest.fixture(scope="module")
def failure():
    """Return a failure in which the leader pauses during a write, and the client repeats that write after another one."""
    actions = (
        Inject(1.0, Pause(target="leader", duration=3.0), Boundary("leader", "passed-on")),
        Call(1.01, "c1", "write", {"value": 1}),
        Call(1.4, "c2", "read", {}),
        Call(1.45, "c2", "write", {"value": 2}),
        Call(2.0, "c3", "read", {}),
    )
    record = run(Schedule(Gateways.label(), 1, actions, noise=Noise(latency=0.5)), Gateways)
    assert record.failure.name == "Linearizable(Register)"
    return record


def restarts_only(schedule):
    return {action.fault for action in schedule.actions if isinstance(action, Inject)} == {Kill(target="leader", duration=AT_ONCE)}


@pytest.mark.medium
def test_quick_failovers_are_readable_and_keep_the_calls_that_the_evidence_names(failure):
    for number in range(50):
        candidate = quick_failovers(failure, Gateways, (), Random(number))
        calls = [action for action in candidate.actions if isinstance(action, Call)]
        assert len(candidate.actions) == READABLE
        assert not has_noise(candidate)
        assert restarts_only(candidate)
        assert sorted(call.arguments["value"] for call in calls if call.arguments) == [1, 2]
        assert calls[0].client not in {call.client for call in calls[1:]}


@pytest.mark.medium
def test_a_write_that_is_repeated_after_a_failover_is_found_again_with_restarts_alone(failure):
    records = (run(quick_failovers(failure, Gateways, (), Random(number)), Gateways) for number in range(100))
    assert any(record.failure is not None and record.failure.signature == failure.failure.signature for record in records)


@pytest.mark.medium
def test_the_evolutionary_search_tries_quick_failovers(failure):
    population = Population(failure, Gateways, (), 0)
    candidates = [population.propose()[1] for _ in range(100)]
    assert sum(restarts_only(one) and len(one.actions) == READABLE for one in candidates) >= 5


def test_no_leader_is_restarted_where_the_chosen_faults_have_no_crash(failure):
    paused = with_faults(Gateways, "pause")
    actions = [action for number in range(30) for action in quick_failovers(failure, paused, (), Random(number)).actions]
    assert {type(action.fault) for action in actions if isinstance(action, Inject)} == {Pause}
