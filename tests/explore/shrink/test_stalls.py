"""A stall is shrunk with glances, and its result fails under the full rule."""

import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.explore.shrink import Shrinker, runner, shrink
from killpoint.explore.shrink.passes.stalls import delete_after_last_success, keep_crashes_of_one_host
from killpoint.sim.base.run_options import BRIEF, FULL
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import execute, run


async def server(host):
    """Take 100 s for the first restart, and never finish the second."""
    starts = len(await host.disk.read("starts")) if await host.disk.exists("starts") else 0
    await host.disk.write("starts", b"x" * (starts + 1))
    await trio.sleep([0, 100, 10**6][min(starts, 2)])
    while True:
        (await host.receive()).reply("pong")


async def fragile(host):
    """Never finish a restart."""
    if await host.disk.exists("pid"):
        await trio.sleep_forever()
    await host.disk.write("pid", b"1")
    await server(host)


class Slow(Scenario):
    hosts = {"n1": server}  # noqa: RUF012  # read only
    tolerates = 1
    faults = faults.kills()

    @operation()
    async def ping(self, client):
        await client.request("n1", "ping", timeout=0.05)


class Fragile(Slow):
    hosts = {"n1": fragile}  # noqa: RUF012  # read only


def stall(scenario, *kills, calls=20):
    actions = [Call(round(0.1 * number, 1), "c1", "ping") for number in range(1, calls + 1)]
    actions += [Inject(at, faults.Kill("n1", duration=0.01)) for at in kills]
    record = run(Schedule("it", 1, tuple(sorted(actions, key=lambda action: action.at))), scenario)
    assert record.failure.signature == ("NoHang", "no-recovery")
    return record


@pytest.mark.medium
def test_everything_after_the_last_success_goes_first():
    shrinker = Shrinker(Fragile, stall(Fragile, 0.35, calls=200))
    delete_after_last_success(shrinker)
    assert [action.at for action in shrinker.schedule.actions] == [0.1, 0.2, 0.3, 0.35, 0.4]
    assert shrinker.runs == 2


@pytest.mark.medium
def test_a_stall_after_the_crashes_of_many_hosts_keeps_those_of_the_host_that_causes_it():
    async def idle(_host):
        await trio.sleep_forever()

    class Several(Fragile):
        hosts = {"n1": fragile, "n2": idle, "n3": idle}  # noqa: RUF012  # read only

    kills = [Inject(0.2 + 0.1 * place, faults.Kill(host, duration=0.01)) for place, host in enumerate(["n2", "n3", "n1", "n2"])]
    shrinker = Shrinker(Several, run(Schedule("it", 1, (Call(0.1, "c1", "ping"), *kills)), Several))
    keep_crashes_of_one_host(shrinker)
    assert shrinker.schedule.actions == (Call(0.1, "c1", "ping"), kills[2])
    assert shrinker.runs == 3


@pytest.mark.medium
def test_few_candidates_wait_for_the_deadline(monkeypatch):
    glances = []

    def note_glance(schedule, scenario, options=FULL):
        glances.append(options.brief)
        return execute(schedule, scenario, options)

    monkeypatch.setattr(runner, "execute", note_glance)
    shrunk = shrink(Fragile, stall(Fragile, 0.35))
    assert shrunk.actions == 1
    assert glances.count(False) == 1 < glances.count(True)
    assert shrunk.record.verdicts == run(shrunk.schedule, Fragile).verdicts


def test_a_glance_takes_a_slow_recovery_for_a_stall():
    slow = Schedule("it", 1, (Inject(0.35, faults.Kill("n1", duration=0.01)),))
    assert execute(slow, Slow, BRIEF).failure is not None
    assert run(slow, Slow).failure is None


@pytest.mark.smoke
@pytest.mark.parametrize("budget", [3, 6, 9, 60])
def test_a_misleading_glance_never_decides_the_result(budget):
    shrinker = Shrinker(Slow, stall(Slow, 0.35, 0.75), budget=budget)
    drafts = []
    shrinker.better = lambda: drafts.append(shrinker.best)
    shrunk = shrinker.shrink()
    for record in {each.digest: each for each in (*drafts, shrunk.record)}.values():
        assert record.failure == run(record.schedule, Slow).failure is not None
    assert shrunk.actions == 2 or budget < 60
