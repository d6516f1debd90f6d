"""Default limits count CPU time up to a cap of wall time, and a nemesis that draws by running stops at its part of the time."""

import ctypes
import os
import sys
import threading
import time
from contextlib import contextmanager, suppress
from functools import partial
from math import inf
from types import SimpleNamespace
from typing import ClassVar

import pytest

from killpoint import Scenario, faults, operation, unique
from killpoint.explore.campaign.check_timeout import CheckTimer, make_check_timer
from killpoint.explore.campaign.loop import NumberedSchedules
from killpoint.explore.campaign.remote import Campaign
from killpoint.explore.campaign.search_state import SearchState
from killpoint.explore.campaign.suspicions import Suspicions
from killpoint.explore.campaign.tasks import Deferred, Task, answer_tasks, attempt
from killpoint.explore.generate import calibrate, generate, generate_named
from killpoint.explore.support import shortening, time_limits
from killpoint.explore.support.shortening import Shortener
from killpoint.explore.support.time_limits import TimeLimit, call_when_reached
from killpoint.explore.support.workers import Worker
from killpoint.properties import NoDuplicates
from killpoint.properties._support.interruption import Interrupted
from killpoint.report.campaigns.single_faults import SingleFaultCounts
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.record import HeldSteps
from killpoint.sim.recovery import AllowanceSpent, Suspicion, confirm_suspicions, report_suspicion
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run


class Clocks(ctypes.Structure):
    """Readings in C memory, whose changes runs do not undo."""

    _fields_ = (("cpu", ctypes.c_double), ("wall", ctypes.c_double))


CLOCKS = Clocks()
CLOCKS.on_compute = lambda: None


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
    CLOCKS.on_compute()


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


def test_a_signal_at_the_start_of_a_check_does_not_interrupt_it(monkeypatch):
    timer, signals = CheckTimer(lambda _line: None, limit=10, clock=lambda: 100.0), []
    start = TimeLimit.start_another

    def start_with_signal(limit, seconds):
        signals.append(timer.enforce_limit(sys._getframe()))
        return start(limit, seconds)

    monkeypatch.setattr(TimeLimit, "start_another", start_with_signal)
    timer.on_check_started(str)
    assert signals == [None]


def test_process_hosts_count_wall_time(clocks, monkeypatch):
    monkeypatch.setattr("killpoint.explore.support.time_limits.find_process_hosts", lambda _scenario: ["db"])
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


def open_suspicions(folder, seconds):
    return Suspicions(Slow, "file.py:Slow", folder, "seed 1", print, limit=TimeLimit.by_default(seconds, Slow))


def search_once(tmp_path, seconds, nemesis, number=0):
    """Run one schedule of a search that has `seconds` left.  Return its record, the tally and the suspicions."""
    generate(Slow, 1, 0, nemesis="overlaps")  # the calibration must not use up the time
    suspicions = open_suspicions(tmp_path, seconds)
    suspicions.shortener.stops[-1] = ()  # the first schedule of a search is exempt
    state = SearchState(Slow, Tally(), 1, suspicions)
    with suspicions.watch(number):
        record, _ = NumberedSchedules(Slow, 1, nemesis=nemesis).run(number)
    state.count(number, record)
    return record, state.tally, suspicions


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


class Paused(Slow):
    faults = faults.pauses()


@pytest.fixture
def watcher(monkeypatch, clocks):
    """Let the server, and not a thread, notice that a run has overrun."""

    @contextmanager
    def watch(limit, action):
        due = clocks.cpu + limit.seconds
        with monkeypatch.context() as patch:
            patch.setattr(clocks, "on_compute", lambda: clocks.cpu >= due and action())
            yield

    monkeypatch.setattr(shortening, "call_when_reached", watch)


@pytest.mark.medium
@pytest.mark.usefixtures("watcher")
@pytest.mark.parametrize("is_suspected", [False, True])
def test_a_long_run_with_a_costly_queue_is_drawn_again_unless_it_is_suspected(is_suspected):
    def draw(shortener):
        with shortener.draw(0):
            return generate_named(Paused, 1, 0, nemesis="long-runs")

    _ = calibrate(Paused).usual_work
    worker = Shortener(TimeLimit.by_default(60, Paused), lambda: is_suspected)
    first = draw(worker)
    assert (len(first.record.history.operations) > 1000) == is_suspected
    assert (worker.limit.spent > 100) == is_suspected  # the whole queue takes 125 seconds
    assert run(first.schedule, Paused).digest == first.record.digest
    assert worker.take_shortened()
    parent = Shortener(TimeLimit.by_default(0, Paused))
    parent.stops.update(worker.stops)
    assert draw(parent).schedule == first.schedule


@pytest.mark.real_time
def test_a_thread_acts_only_after_the_limit():
    called = threading.Event()
    with call_when_reached(TimeLimit(60), called.set):
        assert not called.wait(0.06)
    with call_when_reached(TimeLimit(0), called.set):
        assert called.wait(10)


@pytest.mark.medium
@pytest.mark.usefixtures("clocks")
def test_the_first_schedule_is_whole_even_without_any_time(monkeypatch):
    monkeypatch.setattr(shortening, "LEAST_SECONDS", 0.0)
    with Shortener(TimeLimit.by_default(0, Slow)).draw(0):
        first = generate(Slow, 1, 0)
    assert first == generate(Slow, 1, 0)


@pytest.mark.medium
@pytest.mark.usefixtures("clocks")
def test_a_deferred_schedule_takes_the_stops_of_its_runs_to_the_parent(tmp_path):
    def run_and_spend(task):
        Campaign("file.py:Slow", 1, nemesis="long-runs").run(state, task)
        raise AllowanceSpent

    state = SearchState(Slow, Tally(), 1, open_suspicions(tmp_path, 0))
    answer = answer_tasks(state, run_and_spend, [Task(1), Task(2)])
    assert answer.outcomes == {1: Deferred()}
    assert answer.stops[1] == state.suspicions.shortener.stops[1] != (inf,)


class Broken(Slow):
    @operation(final=True)
    async def read(self, client):
        raise ValueError("planted")


@pytest.mark.medium
@pytest.mark.usefixtures("clocks")
def test_the_parent_repeats_the_shortened_schedule_that_has_failed_in_a_worker(tmp_path):
    campaign = Campaign("file.py:Broken", 1, nemesis="long-runs")
    worker, parent = (SearchState(Broken, Tally(), 1, open_suspicions(tmp_path, seconds)) for seconds in (0, 1000))
    sent = answer_tasks(worker, partial(campaign.run, worker), [Task(1)])
    assert sent.outcomes[1].tally.shortened == 1
    parent.suspicions.shortener.stops.update(sent.stops)
    again = attempt(parent, partial(campaign.run, parent), Task(1))
    assert again.failing.statistics.events == sent.outcomes[1].tally.events


def test_all_last_turns_share_one_limit(tmp_path, clocks):
    suspicions, overdue = open_suspicions(tmp_path, 60), []
    for number in range(2):
        with suspicions.watch(number, is_last=True), confirm_suspicions():
            report_suspicion(Suspicion("NoHang", "a call timed out", Schedule("Slow", 0)))
            compute(70)
            overdue.append(suspicions.is_overdue())
    assert overdue == [False, True]


@pytest.mark.parametrize(("ending", "has_doubt"), [({}, True), ({"has_failed": True}, False), ({"is_interrupted": True}, False)])
def test_the_schedules_that_a_search_leaves_undecided_are_a_doubt(tmp_path, ending, has_doubt):
    state = SearchState(Slow, Tally(), 1, open_suspicions(tmp_path, 60))
    state.deferred[3] = None
    state.unfinished.update({4, 9})
    state.settle(4)
    state.close(**ending)
    expected = [("unfinished-run", "advice", "The time limit ended the search before it had decided schedule 3 of seed 1 and 1 other.")]
    assert [(doubt.code, doubt.severity, doubt.message) for doubt in state.tally.given_doubts] == (expected if has_doubt else [])


def test_a_summary_names_a_few_untried_faults_and_steps_and_counts_the_rest():
    names = tuple("abcdefgh")
    tally = Tally(single_faults=SingleFaultCounts(["a"], names=list(names)), held_steps=HeldSteps(names[:3]))
    assert tally.describe_untried() == "not tried: b; c; d; and 4 more  steps not held: a; b; c"
