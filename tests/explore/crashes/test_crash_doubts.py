"""A crash sweep claims to be complete, so it tries every host with files, and each crash without a verdict voids it."""

import pytest
import trio

from killpoint import Call, Scenario, Schedule, operation
from killpoint.explore.campaign.sweep_doubts import find_sweep_doubts, find_workload_doubts
from killpoint.explore.campaign.sweep_jobs import SweepStarted
from killpoint.explore.crash_points.points import Crash, CrashOutcome, Point
from killpoint.explore.crashes.results import SweepTally
from killpoint.explore.crashes.sweep import CrashSweep, make_crash_outcome, schedule_with
from killpoint.properties import Status
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.base.doubts import Doubt, Severity
from killpoint.sim.session import run


async def store(host):
    if host.incarnation > 1:
        host.observe(phase="recovery")
        host.send("archive", "hello")
        host.send("archive", "again")
        await host.disk.truncate("log", 0)
        host.observe(phase="serving")
    while True:
        message = await host.receive()
        await host.disk.append("log", b"x")
        message.reply("done")


async def archive(host):
    await trio.sleep(0.05)
    await host.disk.write("copy", b"x")
    await trio.sleep_forever()


class Store(Scenario):
    hosts = {"db": store}  # noqa: RUF012
    outsiders = {"archive": archive}  # noqa: RUF012

    @operation()
    async def put(self, client):
        await client.request("db", "put", timeout=0.2)


WORKLOAD = Schedule("Store", 0, (Call(0.1, "c1", "put"),), budget="unlimited")
CRASH = Crash(Point("db", "send", 1, 0.1), "kill")
WARNING = Doubt("thread-died", Severity.WARNING, "A thread died.", "")


@pytest.mark.medium
def test_outsiders_crash_too_and_second_crashes_last_through_a_phase_of_recovery():
    sweep = CrashSweep(Store, WORKLOAD, again=True, exhaustive=True, kinds=["kill"])
    crashes = sweep.plan().crashes
    assert {crash.point.host for crash in crashes} == {"db", "archive"}
    number = next(number for number, crash in enumerate(crashes) if (crash.point.host, crash.point.event) == ("db", "send"))
    outcomes = []
    sweep.carry_out(outcomes.extend, [number])
    assert "disk:truncate" in [outcome.crashes[1].point.event for outcome in outcomes[1:]]


@pytest.mark.parametrize(("ordinal", "verdict"), [(2, "valid"), (999, "unknown")])
def test_a_run_has_a_verdict_only_if_both_of_its_crashes_happen(ordinal, verdict):
    crashes = CRASH, Crash(Point("db", "disk:append", ordinal, 0.3), "kill")
    calls = WORKLOAD.replace(actions=(*WORKLOAD.actions, Call(1.0, "c1", "put")))
    outcome = make_crash_outcome(0, crashes, 2, run(schedule_with(calls, crashes, 2), Store))
    assert (outcome.verdict, outcome.reached) == (verdict, verdict == "valid")


@pytest.mark.parametrize(
    ("baseline", "second", "doubts"),
    [
        ("valid", {}, []),
        ("unknown", {}, [("undecided", "unknown")]),
        ("valid", {"verdict": "unknown"}, [("undecided", "unknown")]),
        ("valid", {"verdict": "unknown", "reached": False}, [("crash-not-reached", "unknown")]),
        ("valid", {"doubts": (WARNING,)}, [("thread-died", "warning")]),
    ],
)
def test_the_doubt_of_one_run_among_passing_ones_reaches_the_sweep(baseline, second, doubts):
    tally = SweepTally(total=3)
    for number, fields in enumerate([{}, second, {}]):
        tally.add([CrashOutcome(number, (CRASH,), 1, **fields)])
    found = find_sweep_doubts(Store, SweepStarted((), 3, 0, Status(baseline)), tally)
    assert [(doubt.code, doubt.severity) for doubt in found if doubt.code != "guard-off"] == doubts


@pytest.mark.parametrize(("deletes", "severities"), [(0, ["unknown", "unknown"]), (1, [])])
def test_a_workload_without_any_successful_write_is_void(deletes, severities):
    operations = {"put": {"fail": 2}, "delete": {"ok": deletes, "fail": 1}, "get": {"ok": 1}}
    baseline = Tally(schedules=1, operations=operations, writers=["put", "delete"])
    assert [doubt.severity for doubt in find_workload_doubts(baseline)] == severities


@pytest.mark.parametrize("left_out", [0, 7])
def test_a_sweep_without_any_crash_is_void(left_out):
    found = find_sweep_doubts(Store, SweepStarted((), 0, left_out, Status.VALID), SweepTally(left_out=left_out))
    assert [doubt.code for doubt in found if doubt.severity == "unknown"] == ["no-crashes"]
