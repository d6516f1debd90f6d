"""A fault is effective only if it changed something."""

import time
from contextlib import suppress

import msgspec
import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.sim.schedule import Inject, Schedule
from killpoint.sim.session import run

QUIET, BUSY = 0.1, 2.1
"""A time at which all hosts wait, and one at which they use everything that a fault can affect."""


async def work(host):
    await host.disk.write("file", b"x")
    await trio.sleep(2.0)
    for _ in range(20):
        for peer in host.peers:
            host.send(peer, (time.time(), host.memory_limit))
        for use_disk, *arguments in ((host.disk.read,), (host.disk.append, b"x" * 5000), (host.disk.fsync,)):
            with suppress(OSError):
                await use_disk("file", *arguments)
        await trio.sleep(0.05)
    await trio.sleep_forever()


class Workers(Scenario):
    hosts = dict.fromkeys(("n1", "n2", "n3"), work)

    @operation()
    async def idle(self, client):
        pass


def inject(at, fault):
    (strike,) = run(Schedule("test", 1, (Inject(at, fault),), calm_at=4.0), Workers).strikes
    assert strike.struck
    return strike


NETWORK = [faults.Partition, faults.Flap, faults.Delay, faults.Loss, faults.Duplicate, faults.Reorder, faults.Throttle, faults.Hold]
NETWORK += [faults.Corrupt, faults.PartialBroadcast]
DISK = [faults.SlowDisk, faults.DiskFull, faults.ReadError, faults.WriteError, faults.FsyncError, faults.LostFsync, faults.MisdirectedWrite]
HOST = [faults.Pause, faults.SlowCpu, faults.MemoryLimit, faults.ClockSkew, faults.ClockStrobe, faults.ClockFreeze]
LASTING = [*(kind(target="n1") for kind in (*NETWORK, *DISK, *HOST)), faults.Swizzle(targets=("n1",)), faults.Split(hosts=("n1",))]


@pytest.mark.parametrize("fault", LASTING, ids=lambda fault: fault.kind())
def test_a_fault_is_effective_only_if_something_meets_it_while_it_lasts(fault):
    brief = msgspec.structs.replace(fault, duration=0.5)
    assert not inject(QUIET, brief).effective
    assert inject(BUSY, brief).effective


def test_a_partition_of_unused_links_is_not_effective():
    assert not inject(BUSY, faults.Partition(target="n1", system=False, clients=True)).effective


def test_a_clock_jump_is_effective_only_if_the_clock_is_read_later():
    assert inject(QUIET, faults.ClockJump(target="n1")).effective
    assert not inject(3.5, faults.ClockJump(target="n1")).effective


def test_a_preemption_at_a_line_that_never_runs_is_not_effective():
    assert not inject(BUSY, faults.Preemption(target="n1", file="nowhere.py", line=1)).effective


def test_a_rolling_restart_is_effective_only_if_the_budget_lets_it_stop_a_host():
    class Fragile(Workers):
        tolerates = 0

    assert inject(QUIET, faults.RollingRestart()).effective
    assert not run(Schedule("test", 1, (Inject(QUIET, faults.RollingRestart()),)), Fragile).strikes[0].effective


def test_a_kill_and_a_kind_of_the_user_are_effective_when_they_strike():
    class _Nudge(faults.Fault, frozen=True):
        def strike(self, world):
            return faults.FaultOutcome("struck")

    assert inject(QUIET, faults.Kill(target="n1")).effective
    assert inject(QUIET, _Nudge()).effective
