"""A failover that is dropped during a cool-down fails, and a crash during a transfer of state does not."""

from math import inf

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, faults, operation
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

EXCUSED, FAILED, PASSED = ("valid", ["no-recovery"]), ("invalid", []), ("valid", [])


def play(*times, cool_down=0, drops=False, copying=0, resets_after=inf):
    """Kill two replicas in turn.  A router promotes a replica that has the data, or any replica after `resets_after` seconds."""

    async def ask(host, peer, body):
        with trio.move_on_after(0.1):
            return await host.request(peer, body, timeout=1)

    async def replica(host):
        has_data, is_primary = host.incarnation == 1, False
        if not has_data:
            await trio.sleep(copying)
            has_data = await ask(host, "b" if host.name == "a" else "a", "copy")
        while True:
            message = await host.receive()
            has_data = has_data or message.body == "reset"
            is_primary = is_primary or (has_data and message.body in ("promote", "reset"))
            message.reply(has_data if message.body == "copy" else is_primary)

    async def router(host):
        names, allowed = ["a", "b"], -inf
        await ask(host, "a", "promote")
        while True:
            seen = trio.current_time()
            with trio.move_on_after(1):
                message = await host.receive()
                if await ask(host, names[0], "read"):
                    message.reply("data")
            if await ask(host, names[0], "read"):
                continue
            if trio.current_time() < allowed:
                await trio.sleep_until(inf if drops else allowed)
            names.reverse()
            while not await ask(host, names[0], "reset" if trio.current_time() > seen + resets_after else "promote"):  # noqa: ASYNC110
                await trio.sleep(1)
            allowed = trio.current_time() + cool_down

    class Pair(Scenario):
        hosts = dict.fromkeys("ab", replica)
        outsiders = dict.fromkeys(["router"], router)
        tolerates = clients = 1
        recovery_time = 60

        @operation()
        async def read(self, client):
            return await client.request("router", "read", timeout=0.5)

    kills = [Inject(time, faults.Kill(target="ab"[number % 2], duration=0.1)) for number, time in enumerate(times)]
    return run(Schedule("Pair", 0, (Call(0.5, "c1", "read"), *kills), budget="unlimited"), Pair)


def summarize(record):
    return record.status, [doubt.code for doubt in record.doubts]


@pytest.mark.parametrize("times", [(1, 11), (1, 11, 12), (1, 50, 60)])
def test_a_failover_must_follow_the_cool_down(times):
    record = play(*times, cool_down=30, drops=True)
    assert summarize(record) == FAILED
    assert "it recovers if the other hosts notice the crash" in str(record.failure)
    assert summarize(play(*times, cool_down=30)) == PASSED


@pytest.mark.parametrize("cool_down", [0, 30])
@pytest.mark.parametrize("resets_after", [inf, 100])
def test_a_replica_that_is_still_copying_is_excused(cool_down, resets_after):
    assert summarize(play(1, 11, copying=20, cool_down=cool_down, resets_after=resets_after)) == EXCUSED


def test_crashes_within_calm_keep_the_warning():
    assert summarize(play(1, 2.5, cool_down=30, drops=True)) == EXCUSED
