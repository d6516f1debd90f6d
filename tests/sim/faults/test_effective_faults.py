"""A fault is effective only if it changed something."""

import time
from contextlib import suppress

import msgspec
import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.report.campaigns.counts import Counts
from killpoint.report.campaigns.doubts import find_doubts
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


@pytest.mark.parametrize(
    ("changed", "tolerated", "is_injected"), [(["n1"], 0, False), (["job", "n1"], 0, False), (["job"], 0, True), (["job", "n1"], 1, True)]
)
def test_a_deployment_that_may_not_start_its_programs_is_over_budget(changed, tolerated, is_injected):
    async def job(_host):
        pass

    programs = {"job": job, "n1": work} if "job" in changed else {"n1": work}
    releases = {"v2": {name: programs[name] for name in changed}}

    class Release(Workers):
        hosts = programs
        versions = releases
        tolerates = tolerated

    deployment = Inject(QUIET, faults.RollingRestart(version="v2", gap=0.05))
    counts = Counts()
    counts.add(run(Schedule("test", 1, (deployment,), jobs=tuple(programs.keys() - {"n1"})), Release))
    assert bool(counts.struck["rolling-restart"]) == is_injected
    assert any(doubt.code == "fault-over-budget" for doubt in find_doubts(counts)) != is_injected


@pytest.mark.parametrize(("at", "refused", "expected"), [(QUIET, 1, ["advice"]), (QUIET, 5, ["warning"]), (BUSY, 5, [])])
def test_a_fault_without_effect_does_not_hide_those_over_budget(at, refused, expected):
    counts = Counts(liveness=["Progress"], idle={"partition": {"over-budget": refused}})
    counts.add(run(Schedule("test", 1, (Inject(at, faults.Partition(target="n1", duration=0.5)),)), Workers))
    assert [doubt.severity for doubt in find_doubts(counts) if doubt.code == "fault-over-budget"] == expected


def test_a_kind_that_was_effective_only_without_liveness_gets_advice():
    idle = {"loss": 5}
    counts = Counts(schedules=6, liveness=["Progress"], struck={"loss": {"": 6}}, unlimited={"loss": 1}, ineffective=idle)
    counts.merge(Counts(ineffective_in_budget=idle))
    assert [doubt.severity for doubt in find_doubts(counts) if doubt.code == "fault-ineffective"] == ["advice"]


def test_a_kill_and_a_kind_of_the_user_are_effective_when_they_strike():
    class _Nudge(faults.Fault, frozen=True):
        def strike(self, world):
            return faults.FaultOutcome("struck")

    assert inject(QUIET, faults.Kill(target="n1")).effective
    assert inject(QUIET, _Nudge()).effective
