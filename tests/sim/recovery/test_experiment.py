"""Reruns judge a stall after too many crashes.  The systems are generated, and their right verdicts are known."""

import os
from random import Random

import pytest
import trio
from hypothesis.stateful import rule

from killpoint import Boundary, Call, Cluster, ClusterMachine, Inject, Scenario, Schedule, Unknown, faults, operation
from killpoint.explore.shrink import shrink
from killpoint.sim import codec
from killpoint.sim.recovery import caller
from killpoint.sim.schedule import Step
from killpoint.sim.session import Session, run
from killpoint.testing.machines.replays.source import MachineSource

EXCUSED, FAILED, PASSED = ("valid", ["no-recovery"]), ("invalid", []), ("valid", [])


def build(bug="", *, size=2, copying=0.2, **members):
    """Return replicas that keep a value in memory, and need `copying` seconds and a peer after a restart.  One replica is enough."""

    async def fetch(host):
        with trio.move_on_after(0.2):
            await host.disk.write("scratch", b"x")
            await host.disk.fsync("scratch")
            await host.disk.read("scratch")
            if host.memory_limit is None:
                return await host.request(host.random.choice([name for name in hosts if name != host.name]), "copy", timeout=1)
        return None

    async def replica(host):
        value = "value" if host.incarnation == 1 else None
        if value is None:
            if bug == "never rejoins" or (bug == "stale lock" and await host.disk.exists("lock")):
                await trio.sleep_forever()
            await trio.sleep(copying)
        while value != "value":
            try:
                value = await fetch(host)
            except OSError:
                value = None
            if value is None and bug == "gives up":
                await trio.sleep_forever()
            await trio.sleep(0.05)
        while True:
            message = await host.receive()
            if message.body == "work":
                await host.disk.write("lock", b"x")
                await trio.sleep(0.05)
                await host.disk.remove("lock")
            message.reply(value)

    async def read(self, client):
        for server in client.servers:
            with trio.move_on_after(0.1):
                return await client.request(server, "work", timeout=1)
        raise Unknown("no replica answers")

    hosts = dict.fromkeys("abc"[:size], replica)
    defaults = {"hosts": hosts, "tolerates": size - 1, "clients": 1, "recovery_time": 12, "faults": faults.kills()}
    return type("Replicas", (Scenario,), {**defaults, "versions": {"v2": hosts}, "read": operation()(read), **members})


def play(scenario, *actions):
    ordered = sorted([Call(0.1, "c1", "read"), *actions], key=lambda action: action.at)
    return run(Schedule("Replicas", 0, tuple(ordered), budget="unlimited"), scenario)


def summarize(record):
    return record.status, [doubt.code for doubt in record.doubts]


def kill(at, host, boundary=None):
    return Inject(at, faults.Kill(target=host, duration=0.01), boundary)


OBSTACLES = [
    faults.Hold(target="b", duration=5),
    faults.Pause(target="b", duration=5),
    faults.Partition(target="b", duration=5),
    faults.Flap(target="b", period=20, duration=5),
    faults.Swizzle(targets=("b",), duration=5),
    faults.Loss(target="b", rate=1.0, duration=5),
    faults.Corrupt(target="b", rate=1.0, duration=5),
    faults.Delay(target="b", seconds=4, duration=5),
    faults.Reorder(target="b", rate=1.0, seconds=50, duration=5),
    faults.Throttle(target="b", bytes_per_second=1, duration=5),
    faults.SlowCpu(target="a", seconds=4, duration=5),
    faults.SlowDisk(target="a", seconds=2, duration=5),
    faults.MemoryLimit(target="a", duration=5),
    faults.DiskFull(target="a", duration=5),
    faults.ReadError(target="a", duration=5),
    faults.WriteError(target="a", duration=5),
    faults.FsyncError(target="a", duration=5),
]
OUTAGES = [
    faults.Kill(target="all", duration=0.1),
    faults.PowerLoss(target="all"),
    faults.GracefulStop(target="all", duration=0.1),
    faults.OutOfMemory(target="all"),
    faults.RollingRestart(gap=0.05, downtime=0.01),
    faults.RollingRestart(gap=0.05, grace=0),
    faults.RollingRestart(version="v2", gap=0.05, downtime=0.01, duration=0.5),
]
both_systems = pytest.mark.parametrize(("bug", "expected"), [("", EXCUSED), ("never rejoins", FAILED)], ids=["correct", "broken"])


@both_systems
@pytest.mark.parametrize("fault", OBSTACLES, ids=lambda fault: fault.kind())
@pytest.mark.slow
@pytest.mark.smoke("hold-correct")
def test_a_stopped_transfer_excuses_only_a_correct_system(fault, bug, expected):
    assert summarize(play(build(bug), Inject(0.9, fault), kill(1, "a"), kill(4, "b"))) == expected


@both_systems
@pytest.mark.parametrize("fault", OUTAGES, ids=lambda fault: fault.kind())
@pytest.mark.slow
@pytest.mark.smoke("rolling-restart2-correct")
def test_the_crashes_of_one_fault_are_spaced(fault, bug, expected):
    assert summarize(play(build(bug, size=3, tolerates=1), Inject(1, fault))) == expected


@pytest.mark.parametrize("seed", range(60 if os.environ.get("MORE_CASES") else 10))
@pytest.mark.slow
@pytest.mark.smoke("0")
def test_a_generated_system_fails_exactly_if_it_is_broken(seed):
    random = Random(seed)
    size = random.randint(2, 3)
    shape = {"size": size, "tolerates": random.randrange(size), "copying": random.choice([0, 0.5, 2, 7]), "calm": random.choice([1, 3])}
    actions = [Inject(random.uniform(0.5, 6), fault) for fault in random.sample(OBSTACLES + OUTAGES, 2)]
    for host in "abc"[:size]:
        kind = random.choice([faults.Kill, faults.PowerLoss, faults.GracefulStop])
        actions.append(Inject(random.uniform(0.5, 6), kind(target=host, duration=random.choice([0, 0.01, 1]))))
    assert summarize(play(build(**shape), *actions)) in (EXCUSED, PASSED)
    broken = play(build("never rejoins", **shape), *actions)
    is_damaged = any(strike.struck and strike.fault == "fsync-error" for strike in broken.strikes)
    if is_damaged and not shape["tolerates"]:  # such a run owes no recovery
        assert "NoHang" not in broken.judged
    else:
        assert summarize(broken) == FAILED


@pytest.mark.parametrize("is_down", [False, True])
@pytest.mark.medium
def test_a_run_that_owes_no_recovery_counts_as_checked_only_if_it_recovers(is_down):
    kills = [kill(1, "a"), kill(1, "b")] if is_down else []
    record = play(build("never rejoins", tolerates=0), Inject(2, faults.FsyncError(target="a", duration=1)), *kills)
    assert ("NoHang" in record.judged) is not is_down


@both_systems
@pytest.mark.medium
def test_a_lost_disk_is_a_crash(bug, expected):
    assert summarize(play(build(bug), kill(1, "a"), Inject(1.1, faults.DiskLoss(target="b", duration=0.1)))) == expected


@pytest.mark.medium
def test_a_host_that_gives_up_after_a_disturbed_restart_is_not_excused():
    cut = Inject(0.9, faults.Partition(target="b", duration=1))
    assert summarize(play(build("gives up"), cut, kill(1, "a"), kill(4, "b"))) == FAILED


@pytest.mark.medium
def test_a_removed_host_never_recovers():
    assert summarize(play(build(), Inject(1, faults.RemoveHost(target="a")), kill(9, "b"))) == EXCUSED


@pytest.mark.medium
def test_a_transfer_may_outlast_calm():
    assert summarize(play(build(copying=9), kill(1, "a"), kill(8, "b"))) == EXCUSED


@pytest.mark.medium
def test_a_system_that_survives_outages_has_no_excuse():
    assert summarize(play(build(survives_outages=True), kill(1, "all"))) == FAILED


@pytest.mark.parametrize(
    "kills", [[kill(1.03, "a"), kill(2.13, "b")], [kill(0.9, host, Boundary(host, "disk:remove")) for host in "ab"]], ids=["timed", "armed"]
)
@pytest.mark.medium
def test_a_spaced_crash_interrupts_the_same_call(kills):
    failure = play(build("stale lock"), Call(1, "c1", "read"), Call(2, "c1", "read"), *kills).failure
    assert "it also stalls with 12 s to recover between the crashes" in failure.evidence.lines


@pytest.mark.medium
def test_a_tolerated_part_of_an_outage_can_cause_the_stall():
    async def read(self, client):
        return await client.request("b", "work", timeout=0.1)

    failure = play(build("stale lock", read=operation()(read)), Call(1, "c1", "read"), kill(1.03, "all")).failure
    assert "it also stalls after only the crashes of b" in failure.evidence.lines


@pytest.mark.medium
def test_a_recovery_that_is_cut_short_decides_nothing(monkeypatch):
    async def tick(_host):
        while True:  # noqa: ASYNC110
            await trio.sleep(0.1)

    scenario = build(copying=9)
    scenario.hosts = {**scenario.hosts, "ticker": tick}
    monkeypatch.setattr(caller, "MOST_WORK", 10)
    record = play(scenario, kill(1, "a"), kill(1, "b"))
    assert record.failure is None
    assert [doubt.code for doubt in record.doubts] == ["recovery-unconfirmed"]


@pytest.mark.medium
def test_a_run_that_recovers_is_not_rerun(monkeypatch):
    monkeypatch.delattr(Session, "_open_rerun")
    assert summarize(play(build(), kill(1, "a"), kill(1.5, "b"))) == PASSED


@pytest.mark.slow
@pytest.mark.smoke
def test_a_shrunk_stall_replays():
    scenario = build("never rejoins")
    small = shrink(scenario, play(scenario, kill(1, "a"), kill(1.5, "b"), kill(2, "a"))).schedule
    assert len(small.actions) <= 3
    assert summarize(run(codec.decode(codec.encode(small).encode(), "file").schedule, scenario)) == FAILED


def restart_both(cluster):
    cluster.call("read")
    for host in "ab":
        cluster.kill(host)
        cluster.restart(host)
        cluster.advance(0.1)


@both_systems
@pytest.mark.medium
def test_a_cluster_has_the_same_rule(bug, expected):
    cluster = Cluster(build(bug), check=False)
    restart_both(cluster)
    assert summarize(cluster.finish().record) == expected


@both_systems
@pytest.mark.medium
def test_the_crashes_of_a_rule_are_spaced(bug, expected):
    class Machine(ClusterMachine):
        scenario = build(bug)

        @rule()
        def bounce(self):
            restart_both(self.cluster)

    schedule = Schedule("Replicas", 0, budget="unlimited", machine=MachineSource(Machine, Machine).register("bounce"))
    assert summarize(run(schedule.with_steps([Step(0.0, "bounce")]), Machine.scenario)) == expected
