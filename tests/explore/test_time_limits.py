"""Default limits count CPU time up to a cap of wall time, and a nemesis that draws by running stops at its part of the time."""

from __future__ import annotations

import os
import sys
import time
from contextlib import suppress
from math import inf
from types import SimpleNamespace
from typing import ClassVar

import pytest

from killpoint import Scenario, faults, operation, unique
from killpoint.explore.campaign.check_timeout import make_check_timer
from killpoint.explore.campaign.loop import search
from killpoint.explore.campaign.search_state import SearchState
from killpoint.explore.campaign.suspicions import Suspicions
from killpoint.explore.generate import calibrate, generate
from killpoint.explore.support import shortening, time_limits
from killpoint.explore.support.shortening import Shortener
from killpoint.explore.support.time_limits import TimeLimit
from killpoint.explore.support.workers import Worker
from killpoint.properties import NoDuplicates
from killpoint.properties._support.interruption import Interrupted
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.session import run

CLOCKS = SimpleNamespace(cpu=0.0, wall=0.0)


@pytest.fixture
def clocks(monkeypatch):
    """Replace the clocks of all limits by `CLOCKS`."""
    CLOCKS.cpu = CLOCKS.wall = 0.0
    monkeypatch.setattr(time_limits, "time", SimpleNamespace(process_time=lambda: CLOCKS.cpu, monotonic=lambda: CLOCKS.wall))
    monkeypatch.setattr(time_limits, "running_workers", {})
    monkeypatch.setattr(time_limits, "_latest", time_limits._Reading(os.getpid(), 0.0, 0.0, {}, 0.0))
    return CLOCKS


def compute(seconds=0.125):
    CLOCKS.cpu += seconds
    CLOCKS.wall += seconds


async def slow_server(host):
    while True:
        message = await host.receive()
        compute()
        message.reply((message.body,))


class Slow(Scenario):
    hosts: ClassVar = {"db": slow_server}
    tolerates = 1
    faults = faults.kills()
    properties = (NoDuplicates("add", across=True),)

    @operation(item=unique)
    async def add(self, client, item):
        return await client.request("db", item, timeout=0.5)


@pytest.mark.parametrize(
    ("cpu", "wall", "spent", "is_capped"),
    [
        pytest.param(10, 10, 10, False, id="idle"),
        pytest.param(10, 40, 10, False, id="a quarter of a core"),
        pytest.param(10, 100, 20, True, id="a tenth of a core"),
        pytest.param(30, 10, 10, False, id="three threads"),
    ],
)
def test_a_default_limit_counts_cpu_time_within_bounds(clocks, cpu, wall, spent, is_capped):
    limit = TimeLimit.by_default(20, Slow)
    clocks.cpu, clocks.wall = cpu, wall
    assert (limit.spent, limit.is_reached(), bool(limit.describe_cap())) == (spent, spent >= 20, is_capped)


def test_a_given_limit_counts_wall_time(clocks):
    limit = TimeLimit(20)
    clocks.wall = 20
    assert limit.is_reached()
    assert not limit.describe_cap()


@pytest.mark.parametrize(("given", "wall"), [("", 40), ("10", 10)])
def test_only_a_given_limit_of_a_check_counts_the_wait_for_a_core(clocks, monkeypatch, given, wall):
    monkeypatch.setenv("KILLPOINT_JUDGING", given)
    timer = make_check_timer(lambda _line: None, 10)
    timer._clock = lambda: clocks.wall
    timer.on_check_started(str)
    with suppress(Interrupted):
        for _ in range(100):
            clocks.wall += 1
            clocks.cpu += 0.25
            timer.on_check_running()
    assert clocks.wall == wall


def test_process_hosts_count_wall_time(clocks, monkeypatch):
    monkeypatch.setattr(time_limits, "find_process_hosts", lambda _scenario: ["db"])
    limit = TimeLimit.by_default(20, Slow)
    clocks.wall = 7
    assert limit.spent == 7


def test_the_busiest_worker_counts_and_an_unreadable_one_counts_wall_time(clocks, monkeypatch):
    used = {1: 0.0, 2: 0.0}

    def read(pid):
        if pid not in used:
            raise FileNotFoundError
        return used[pid]

    monkeypatch.setattr(time_limits, "_read_cpu_seconds", read)
    time_limits.running_workers.update(dict.fromkeys(used, os.getpid()))
    limit = TimeLimit.by_default(60, Slow)
    clocks.cpu, clocks.wall, used[1], used[2] = 1, 20, 8, 9
    assert limit.spent == 9
    del used[2]
    clocks.wall += 5
    assert limit.spent == 14


@pytest.mark.medium
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows the CPU time of another process")
def test_the_cpu_time_of_a_real_worker_is_read():
    def work(parent):
        while time.process_time() < 0.2:
            pass
        parent.send(None)
        parent.recv()

    limit = TimeLimit.by_default(60, Slow)
    with Worker.fork(work) as worker:
        worker.receive()
        assert limit.spent >= 0.15


def search_once(tmp_path, seconds, nemesis, number=0):
    """Run one schedule of a search that has `seconds` left.  Return its record, the tally and the suspicions."""
    generate(Slow, 1, 0, nemesis="overlaps")  # the calibration must not use up the time
    suspicions = Suspicions(Slow, "file.py:Slow", tmp_path, "seed 1", print, limit=TimeLimit.by_default(seconds, Slow))
    state = SearchState[None](Slow, Tally(), 1, suspicions)
    records = []

    def count(number, record):
        records.append(record)
        state.count(number, record)

    search(Slow, seed=1, first=number, examples=number + 1, nemesis=nemesis, each=count, watch=suspicions.watch)
    return records[0], state.tally, suspicions


@pytest.mark.medium
@pytest.mark.usefixtures("clocks")
def test_a_long_run_stops_at_half_of_the_time_and_replays(tmp_path):
    _ = calibrate(Slow).usual_work
    record, tally, _ = search_once(tmp_path, 60, "long-runs", number=1)
    assert 100 < tally.longest_history < 260  # 240 calls take 30 seconds
    assert tally.describe_time_limits() == "1 run shortened by the time limit"
    assert tally.properties[Slow.properties[0].name] == {"valid": 1}
    assert run(record.schedule, Slow).digest == record.digest


@pytest.mark.medium
@pytest.mark.usefixtures("clocks")
def test_a_search_with_a_count_is_never_shortened(tmp_path):
    _, tally, _ = search_once(tmp_path, inf, "long-runs")
    assert tally.longest_history > 1000
    assert not tally.shortened


@pytest.mark.medium
@pytest.mark.usefixtures("clocks")
@pytest.mark.parametrize("nemesis", ["hand-overs", "overlaps", "late-writes", "single-faults"])
def test_every_live_nemesis_stops(tmp_path, monkeypatch, nemesis):
    monkeypatch.setattr(shortening, "LEAST_SECONDS", 0.2)
    record, tally, _ = search_once(tmp_path, 0, nemesis)
    assert tally.shortened == 1
    assert not tally.single_faults.tried
    assert run(record.schedule, Slow).digest == record.digest


@pytest.mark.medium
@pytest.mark.usefixtures("clocks")
def test_another_process_repeats_a_shortened_schedule_whatever_its_own_time():
    def draw(shortener):
        with shortener.draw(3):
            return generate(Slow, 1, 3, nemesis="long-runs")

    worker, parent = Shortener(TimeLimit.by_default(0, Slow)), Shortener(TimeLimit.by_default(1000, Slow))
    first = draw(worker)
    parent.stops.update(worker.stops)
    assert draw(parent) == first
    assert parent.take_shortened()


@pytest.mark.medium
@pytest.mark.usefixtures("clocks")
def test_no_measurement_is_shortened(monkeypatch):
    class Again(Slow):
        pass

    monkeypatch.setattr(shortening, "LEAST_SECONDS", 0.0)
    shortener = Shortener(TimeLimit.by_default(0, Again))
    with shortener.draw(0):
        assert calibrate(Again).directed_work
    assert shortener.stops == {0: ()}
