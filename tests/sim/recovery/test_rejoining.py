"""A correct pair is excused if one host crashes before the other has copied its state."""

from functools import partial

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, faults, operation
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


async def mirror(host, *, copies):
    if host.incarnation > 1:
        await trio.sleep(0.4 if copies else 1e6)
        while True:
            with trio.move_on_after(0.3):
                await host.request(host.peers[0], "state", timeout=5)
                break
    while True:
        (await host.receive()).reply("state")


def crash_both(gap, *others, copies=True):
    """Kill the second host `gap` seconds after the restart of the first."""

    class Pair(Scenario):
        hosts = dict.fromkeys("ab", partial(mirror, copies=copies))
        tolerates = 1
        recovery_time = 5

        @operation()
        async def read(self, client):
            return await client.request("a", "state", timeout=1)

    kills = [Inject(at, faults.Kill(target=name, duration=1)) for at, name in [(1, "a"), (2 + gap, "b")]]
    record = run(Schedule("Pair", 0, (Call(0.1, "c1", "read"), kills[0], *others, kills[1]), budget="unlimited"), Pair)
    return record.status, [doubt.code for doubt in record.doubts]


@pytest.mark.parametrize("gap", [0.001, 0.3, 0.6, 2])
def test_a_correct_pair_never_fails_and_warns_if_its_state_is_gone(gap):
    assert crash_both(gap) == ("valid", ["no-recovery"] if gap < 0.4 else [])


@pytest.mark.parametrize("fault", [faults.Pause(target="a", duration=5), faults.Partition(target="a", shape="isolate", duration=5)])
def test_a_host_cannot_rejoin_while_it_is_paused_or_cut_off(fault):
    assert crash_both(4, Inject(2.1, fault)) == ("valid", ["no-recovery"])
    assert crash_both(7, Inject(2.1, fault), copies=False)[0] == "invalid"


def test_a_host_that_had_its_time_and_did_not_rejoin_fails():
    assert crash_both(1.1, copies=False)[0] == "invalid"
