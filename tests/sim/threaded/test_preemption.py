"""Threads are preempted between the lines of the user's files, repeatably, and shrinking names the line that matters."""

import inspect
import sys
import threading
import time

import pytest

from killpoint import Scenario, faults, operation
from killpoint.explore.shrink import Shrinker
from killpoint.report.text import run_lines
from killpoint.sim.codec import decode, encode
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.schedule import Inject, Noise, PreemptNoise, Schedule
from killpoint.sim.session import run


def increment(state):
    value = state["count"]
    state["count"] = value + 1


WRITE = inspect.getsourcelines(increment)[1] + 2


def counter(make_lock):
    def main(host):
        state, lock = {"count": 0}, make_lock()

        def work():
            for _ in range(5):
                time.sleep(0.002)
                with lock:
                    increment(state)

        threads = [threading.Thread(target=work) for _ in range(2)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert state["count"] == 10
        threading.Event().wait()

    class Counter(Scenario):
        hosts = {"srv": main}

        @operation()
        def idle(self, client):
            return None

    return Counter


Racy, Locked = counter(lambda: threading.Semaphore(2)), counter(threading.Lock)
NOISY = [Schedule("counter", seed, noise=Noise(tasks=0.3)) for seed in range(10)]


@pytest.fixture
def failure():
    return next(record for schedule in NOISY if (record := run(schedule, Racy, keep_noise=True)).failure)


@pytest.mark.medium
def test_a_lock_prevents_the_lost_update():
    records = [run(schedule, Locked) for schedule in NOISY]
    assert not any(record.failure for record in records)
    assert any(record.noise for record in records)


def test_a_scenario_can_turn_preemption_off():
    class Unpreempted(Racy):
        preemption = False

    assert not any(run(schedule, Unpreempted).failure for schedule in NOISY)


def test_saved_overrides_repeat_the_run(failure):
    explicit = failure.schedule.replace(noise=Noise(), overrides=failure.noise)
    assert any(isinstance(override, PreemptNoise) for override in explicit.overrides)
    again = run(decode(encode(explicit).encode(), "file").schedule, Racy)
    assert again.digest == failure.digest
    assert "before test_preemption.py:" in "\n".join(run_lines(again))


def test_real_threads_are_preempted_at_the_same_points(failure, monkeypatch):
    monkeypatch.setenv("KILLPOINT_THREADS", "real")
    assert run(failure.schedule, Racy).digest == failure.digest


@pytest.mark.medium
def test_shrinking_names_the_line(failure):
    shrunk = Shrinker(Racy, failure, budget=60).shrink()
    assert not shrunk.schedule.noise
    assert len(shrunk.schedule.actions) == 1
    assert f"before test_preemption.py:{WRITE}" in "\n".join(run_lines(shrunk.record))


@pytest.mark.parametrize(("line", "hit", "fails"), [(WRITE, 0, True), (WRITE, 3, True), (WRITE, 11, False), (WRITE - 1, 0, False)])
def test_the_fault_preempts_only_its_line(line, hit, fails):
    fault = faults.Preemption(target="srv", file="test_preemption.py", line=line, hit=hit)
    assert bool(run(Schedule("counter", 0, (Inject(0.0, fault),)), Racy).failure) == fails


def test_another_tracer_sees_every_line_and_does_not_change_the_run(failure, monkeypatch):
    monkeypatch.setenv("KILLPOINT_THREADS", "")  # a real thread would not inherit the tracer
    lines = []

    def tracer(frame, event, _argument):
        if event == "line":
            lines.append(frame.f_lineno)
        return tracer if frame.f_code is increment.__code__ else None

    before = sys.gettrace()
    sys.settrace(tracer)
    try:
        digest = run(failure.schedule, Racy).digest
        assert sys.gettrace() is tracer
    finally:
        sys.settrace(before)
    assert digest == failure.digest
    assert lines.count(WRITE) == 10


def test_a_world_that_is_run_from_a_debuggers_prompt_is_preempted_too(failure):
    digests, before = [], sys.gettrace()
    sys.settrace(lambda *_: digests.append(run(failure.schedule, Racy).digest))
    try:
        increment({"count": 0})
    finally:
        sys.settrace(before)
    assert digests == [failure.digest]


@pytest.mark.medium
def test_the_watchdog_interrupts_an_endless_loop_whose_lines_are_traced(monkeypatch):
    def main(host):
        threading.Thread(target=threading.Event().wait).start()
        count = 0
        while True:
            count += 1

    class Spinning(Racy):
        hosts = {"srv": main}

    monkeypatch.setattr(watchdog, "limit", 0.2)
    assert "NeverYields" in run(NOISY[0], Spinning).failure.reason
