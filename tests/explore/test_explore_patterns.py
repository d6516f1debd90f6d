"""Double crashes, and bursts of calls."""

from itertools import pairwise
from random import Random

import pytest
from explore_scenarios import OneServer

from killpoint import faults, operation, unique
from killpoint.explore.generate import find_turn, generate
from killpoint.explore.nemeses.bursts import add_burst_noise, group_calls
from killpoint.sim.faults import Kill, Pause, PowerLoss
from killpoint.sim.schedule import Call, Inject, Noise
from killpoint.sim.session import run

HOSTS = ("a", "b", "c")
OTHERS = (Call(0.1, "c1", "write"), Inject(0.2, Pause(target="a")), Inject(0.3, Kill(target="log")))


async def trusting(host):
    """Sync every write before responding, but do not sync the data found at startup."""
    disk = host.disk
    values = (await disk.read("log")).strip(b"\0").split() if await disk.exists("log") else []
    while True:
        message = await host.receive()
        if message.body[0] == "write" and (new := b"%d" % message.body[1]) not in values:
            values.append(new)
            await disk.append("log", new + b" ")
            await disk.fsync("log")
            await disk.fsync_directory()
        message.reply(int(values[-1].strip(b"\0")) if values and message.body[0] == "read" else None)


class Trusting(OneServer):
    hosts = {"n1": trusting}  # noqa: RUF012  # read only
    faults = faults.kills() | faults.power_losses()

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("n1", ("write", value), timeout=1.0)


@pytest.mark.medium
def test_double_crashes_often_expose_a_recovery_that_does_not_sync() -> None:
    rounds = [number for number in range(500) if find_turn(Trusting, 1, number).name == "double-crash"]
    failures = [run(generate(Trusting, 1, number), Trusting).failure for number in rounds]
    assert sum(failure is not None and failure.name == "Linearizable(Register)" for failure in failures) > len(rounds) / 10


@pytest.mark.medium
def test_double_crashes_need_both_kills_and_power_losses() -> None:
    rounds = [number for number in range(500) if find_turn(Trusting, 1, number).name == "double-crash"]
    outside = faults.FaultMix([("power-loss", lambda random, cast: PowerLoss(target="log"))])
    for mix in (faults.kills(), faults.kills() | outside):
        scenario = type("Spared", (Trusting,), {"faults": mix, "outsiders": {"log": trusting}})
        drawn = [action.fault for number in rounds for action in generate(scenario, 1, number).actions if isinstance(action, Inject)]
        assert {fault.target for fault in drawn if isinstance(fault, PowerLoss)} <= {"log"}


def test_bursts_keep_the_calls_and_their_order() -> None:
    calls = [Call(0.1 * number, "c1", "write", {"value": number}) for number in range(1, 25)]
    for number in range(20):
        changed = group_calls((*calls, OTHERS[1]), ("c1", "c2", "c3"), Random(number))
        assert OTHERS[1] in changed
        moved = sorted((action for action in changed if isinstance(action, Call)), key=lambda call: call.arguments["value"])
        assert [call.arguments for call in moved] == [call.arguments for call in calls]
        first = moved[:3]
        assert {call.client for call in first} == {"c1", "c2", "c3"}
        assert max(call.at for call in first) - min(call.at for call in first) < 0.001
        assert all(action.at <= later.at for action, later in pairwise(changed))


def test_bursts_usually_slow_the_disks_and_sometimes_duplicate_messages() -> None:
    noises = [add_burst_noise(Noise(latency=1.0), Random(number)) for number in range(200)]
    assert {noise.latency for noise in noises} == {1.0}
    assert 100 < sum(noise.disk >= 1.0 for noise in noises) < 180
    assert 30 < sum(noise.duplicate > 0.0 for noise in noises) < 90
