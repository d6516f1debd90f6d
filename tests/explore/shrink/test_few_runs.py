"""Shrinking makes few runs, each only as long as the failure needs, and keeps to its time limit."""

from contextlib import nullcontext
from typing import ClassVar

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, faults, operation, unique
from killpoint.explore.determinism.confirm import INTERRUPTED, confirm_meanwhile
from killpoint.explore.explain import failure
from killpoint.explore.findings import finding
from killpoint.explore.shrink import Shrinker, runner, shrink
from killpoint.explore.support.time_limits import TimeLimit
from killpoint.properties import Durable
from killpoint.sim.recovery import judge
from killpoint.sim.recovery.caller import Caller
from killpoint.sim.session import run


async def keeper(host):
    """Hide the items for 100 s after the first restart, and for good after the second."""
    await host.disk.append("items", b"")
    while True:
        message = await host.receive()
        if message.body is not None:
            assert message.body != 99 or host.incarnation == 1, "an unlucky item"
            await host.disk.append("items", b"%d " % message.body)
        is_hidden = host.incarnation > 2 or (host.incarnation == 2 and trio.current_time() < 100)
        message.reply(() if is_hidden else tuple(map(int, (await host.disk.read("items")).split())))


async def ticker(_host):
    for _ in range(10**7):
        await trio.sleep(10)


class Shelf(Scenario):
    hosts: ClassVar = {"a": keeper, "b": ticker}
    tolerates = 2
    faults = faults.kills() | faults.pauses()
    properties: ClassVar = [Durable("add", "view")]

    @operation(item=unique)
    async def add(self, client, item):
        await client.request("a", item, timeout=0.05)

    @operation(final=True)
    async def view(self, client):
        return await client.request("a", None, timeout=0.05)


ADDS = [Call(number / 10, "c1", "add", {"item": number}) for number in range(1, 41)]
UNLUCKY = Call(5.0, "c1", "add", {"item": 99})


def kill(at):
    return Inject(at, faults.Kill("a", duration=0.01))


def fail(*actions, catch_up=False):
    record = run(Schedule("Shelf", 1, tuple(sorted(actions, key=lambda action: action.at)), catch_up=catch_up), Shelf)
    assert record.failure is not None
    return record


@pytest.fixture(autouse=True)
def expensive(monkeypatch):
    monkeypatch.setattr("killpoint.explore.shrink.passes.table.is_expensive", lambda _scenario: True)


@pytest.fixture
def waits(monkeypatch):
    seen, wait = [], Caller.wait
    monkeypatch.setattr(Caller, "wait", lambda self, seconds, work=None: seen.append(seconds) or wait(self, seconds, work))
    return seen


@pytest.mark.medium
@pytest.mark.parametrize("at", [0.15, 1.55, 3.85])
def test_one_fault_among_thirty_is_isolated_in_twenty_runs(at):
    pauses = [Inject(number / 8, faults.Pause("b", duration=0.01)) for number in range(1, 30)]
    assert shrink(Shelf, fail(*ADDS, *pauses, kill(at), UNLUCKY), budget=20).actions == 2


def test_the_candidates_of_a_crash_are_not_probed_for_hangs(monkeypatch):
    monkeypatch.setattr(judge, "_open_case", lambda *_: pytest.fail("a candidate was probed"))
    assert shrink(Shelf, fail(*ADDS[:3], kill(0.25), UNLUCKY)).actions == 2


@pytest.mark.medium
def test_a_failure_before_the_recovery_phase_never_waits_to_catch_up(waits):
    shrunk = shrink(Shelf, fail(*ADDS[:3], kill(0.25), UNLUCKY, catch_up=True))
    assert shrunk.actions == 2
    assert shrunk.schedule.catch_up
    assert not waits


@pytest.mark.parametrize("budget", [5, 15, pytest.param(300, marks=pytest.mark.medium)])
def test_a_short_time_to_catch_up_never_decides_the_result(budget, waits):
    shrunk = shrink(Shelf, fail(*ADDS[:8], kill(0.25), kill(0.55), catch_up=True), budget=budget)
    assert 2 * sum(seconds > 100 for seconds in waits) < shrunk.runs
    again = run(shrunk.schedule, Shelf)
    assert (again.digest, again.failure) == (shrunk.record.digest, shrunk.record.failure)
    assert shrunk.actions == 3 or shrunk.spent


@pytest.mark.medium
def test_the_time_limit_ends_the_runs_in_progress(tmp_path, monkeypatch):
    record, finished = fail(*ADDS[:3], kill(0.25)), []

    def run_for_ages(*_given, **_named):
        finished.append(run(record.schedule.replace(calm_at=1e8), Shelf))

    monkeypatch.setenv("KILLPOINT_SHRINKING", "0.3")
    monkeypatch.setattr(runner, "execute", run_for_ages)
    monkeypatch.setattr(failure, "build_story", run_for_ages)
    monkeypatch.setattr(failure, "_LEAST", 0.0)
    monkeypatch.setattr(failure, "SPARE", 0.0)
    monkeypatch.setattr(finding, "SPARE", 0.0)
    monkeypatch.setattr(finding, "confirm_meanwhile", lambda *_: nullcontext(lambda: INTERRUPTED))
    found = finding.shrink_and_save(Shelf, Shrinker(Shelf, record), folder=tmp_path, name="Shelf")
    assert not finished
    assert found.shrunk.late
    assert " ".join(found.report.warnings).count(" story") == 1
    assert run(found.record.schedule, Shelf).digest == record.digest


@pytest.mark.medium
def test_the_time_limit_ends_the_wait_for_a_fresh_process(tmp_path):
    with confirm_meanwhile(tmp_path / "it.json", fail(ADDS[0], kill(0.25)), limit=TimeLimit(0)) as wait:
        assert wait().words.endswith("within the time limit")
