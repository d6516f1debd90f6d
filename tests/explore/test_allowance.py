"""In a default search, the checks of one schedule's recovery share an allowance of work."""

from __future__ import annotations

from typing import ClassVar

import pytest
import trio
from hypothesis import Phase, settings
from hypothesis.stateful import invariant

from killpoint import ClusterMachine, Scenario, faults, machine, operation
from killpoint.explore.campaign.loop import search
from killpoint.explore.support.catch_up import repeat_with_catch_up
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Converges
from killpoint.sim.base.marks import RECOVERY
from killpoint.sim.recording.digest import BLOCK
from killpoint.sim.recovery import SPENT, allowance, grant_allowance
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run
from killpoint.testing.machines import config

pytestmark = pytest.mark.medium

SMALL = 5_000
BEATS = [0]


@pytest.fixture(autouse=True)
def small_allowance(monkeypatch, tmp_path):
    monkeypatch.setattr(allowance, "ALLOWANCE", SMALL)
    monkeypatch.chdir(tmp_path)


async def serve(host):
    host.observe(count=1)
    while True:
        (await host.receive()).reply(None)


async def hang_after_restart(host):
    if host.incarnation > 1:
        await trio.sleep_forever()
    await serve(host)


def make_heart(period):
    async def beat(host):
        host.observe(count=0)
        while True:
            await trio.sleep(period)
            BEATS[0] += 1

    return beat


class Hangs(Scenario):
    hosts: ClassVar = {"a": hang_after_restart, "heart": make_heart(5.0)}
    faults = faults.kills().limit(hosts=["a"])
    tolerates = 1
    waive = ("shared-state",)

    @operation()
    async def ping(self, client):
        await client.request("a", None, timeout=1.0)


class CostlyHang(Hangs):
    hosts: ClassVar = {"a": hang_after_restart, "heart": make_heart(0.03)}


class NeverCatchesUp(Hangs):
    hosts: ClassVar = {"a": serve, "heart": make_heart(0.03)}
    properties = (Converges("count"),)


class Healthy(Hangs):
    hosts: ClassVar = {"a": serve, "heart": make_heart(0.03)}


KILL = Schedule("Hangs", 0, (Call(0.1, "c1", "ping", {}), Inject(0.2, faults.Kill(target="a", duration=0.1))))


def count_beats(function):
    before = BEATS[0]
    return function(), BEATS[0] - before


def test_costly_probes_end_as_unknown_and_the_replay_gives_the_verdict():
    with grant_allowance():
        record, beats = count_beats(lambda: run(KILL, CostlyHang))
    assert (record.failure, record.doubts, record.marks[RECOVERY].status) == (None, (SPENT,), "unknown")
    assert beats < SMALL + 2 * BLOCK + record.ended / 0.03
    replay = run(record.schedule, CostlyHang)
    assert (replay.failure.name, replay.digest) == ("NoHang", record.digest)


def test_an_endless_catch_up_ends_as_unknown():
    with grant_allowance():
        hurried = run(KILL, NeverCatchesUp)
        record, beats = count_beats(lambda: repeat_with_catch_up(hurried, lambda each: run(each, NeverCatchesUp), is_long=True))
    assert (record.status, record.doubts) == ("unknown", (SPENT,))
    assert all(mark.status == "unknown" for mark in record.marks.values())
    assert beats < SMALL + 2 * BLOCK + hurried.ended / 0.03
    assert run(record.schedule, NeverCatchesUp).failure.name == hurried.failure.name


def test_the_runs_of_a_schedule_share_one_allowance():
    with grant_allowance():
        records = [run(KILL, Hangs) for _ in range(8)]
    assert records[0].failure.name == "NoHang"
    assert records[-1].doubts == (SPENT,)


def test_a_search_continues_after_a_costly_schedule_and_renews_the_allowance():
    records = []
    assert search(CostlyHang, seed=0, examples=5, each=lambda _number, record: records.append(record), limits_work=True) is None
    killed = [record for record in records if any(strike.struck for strike in record.strikes)]
    assert len(records) == 5
    assert killed
    assert all(SPENT in record.doubts for record in killed)


@pytest.mark.parametrize(("scenario", "limits_work"), [(Hangs, True), (CostlyHang, False)])
def test_a_planted_hang_is_found(scenario, limits_work):
    assert search(scenario, seed=0, examples=5, limits_work=limits_work).failure.name == "NoHang"


def test_a_healthy_system_gets_no_doubt():
    records = []
    search(Healthy, seed=0, examples=5, each=lambda _number, record: records.append(record), limits_work=True)
    assert all(SPENT not in record.doubts for record in records)


class WithInvariant(ClusterMachine):
    scenario = CostlyHang

    @invariant()
    def holds(self):
        pass


@pytest.mark.parametrize("kind", [machine(CostlyHang), WithInvariant])
def test_a_default_test_names_the_limit(monkeypatch, kind):
    monkeypatch.setitem(config.PROFILES, "default", 5)
    monkeypatch.setattr(config, "DEFAULT_MOST", 5)
    monkeypatch.setattr(config, "_count", lambda *_arguments, **_keywords: None)
    monkeypatch.setattr(kind.TestCase, "settings", settings(database=None, deadline=None, phases=[Phase.generate]))
    with use(ExploreOptions(seed=0)), pytest.raises(Exception, match="more work than a default search allows"):
        kind.TestCase().runTest()
