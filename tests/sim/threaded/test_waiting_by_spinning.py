"""A thread that spins until another one has done something lets that thread run, in the same way in each run."""

import importlib
import itertools
import queue
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from killpoint import Scenario, Schedule
from killpoint.properties.verdict import Status
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.base.doubts import Severity
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.schedule import Noise
from killpoint.sim.session import run

pytestmark = [pytest.mark.medium, pytest.mark.usefixtures("carrier")]

NOISES = [Noise(), Noise(tasks=0.5), Noise(threads=0.5)]


def later(function, *arguments, seconds=0.0005):
    def act():
        time.sleep(seconds)
        function(*arguments)

    thread = threading.Thread(target=act)
    thread.start()
    return thread


def play(program, noise=NOISES[0], seed=0, **settings):
    scenario = type("Spins", (Scenario,), {"hosts": {"a": program}, **settings})
    return run(Schedule("Spins", seed, noise=noise), scenario, trace=True)


def check_ends(program, noise=NOISES[0], seed=0, **settings):
    first, second = (play(program, noise, seed, **settings) for _ in range(2))
    assert first.status is Status.VALID
    assert "exit" in [event.kind for event in first.trace]
    assert first.digest == second.digest


def list_checks():
    event, lock, fifo, simple = threading.Event(), threading.Lock(), queue.Queue(), queue.SimpleQueue()
    return {
        "event": lambda: later(event.set) and event.is_set,
        "lock": lambda: later(lock.acquire) and lock.locked,
        "queue": lambda: later(fifo.put, 1) and fifo.qsize,
        "simple queue": lambda: later(simple.put, 1) and simple.qsize,
        "future": lambda: ThreadPoolExecutor().submit(time.sleep, 0.002).done,
        "thread": lambda: (thread := later(int)) and (lambda: not thread.is_alive()),
    }


@pytest.mark.parametrize("kind", list_checks())
def test_a_loop_around_a_check_ends(kind):
    def program(host):
        is_done = list_checks()[kind]()
        time.sleep(0.0001)
        attempts = 0
        while not is_done():
            attempts += 1
        host.observe(attempts=attempts)

    check_ends(program)


def wait_for_new_thread(_host):
    state = SimpleNamespace(ready=False)
    later(setattr, state, "ready", True)
    while not state.ready:
        pass


def wait_in_one_line(_host):
    ready = []
    later(ready.append, True)
    while not ready: pass  # noqa: E701  # fmt: skip


def wait_for_starter(_host):
    def work():
        for _ in iter(int, 1):
            if go:
                break

    go = False
    threading.Thread(target=work).start()
    time.sleep(0.002)
    go = True


@pytest.mark.parametrize("noise", NOISES, ids=["quiet", "tasks", "threads"])
@pytest.mark.parametrize("program", [wait_for_new_thread, wait_in_one_line, wait_for_starter])
def test_a_loop_around_a_variable_ends(program, noise):
    check_ends(program, noise)


def test_a_loop_that_counts_its_attempts_lets_a_new_thread_begin():
    def program(host):
        ready, attempts = [], 0
        threading.Thread(target=ready.append, args=[True]).start()
        while not ready:
            attempts += 1
        counts.append(attempts)

    counts = []
    for seed in range(8):
        check_ends(program, Noise(tasks=1.0), seed, preemption=False)
    assert min(counts) == 0 < max(counts)


PACKAGE = """
import threading, time
class Service:
    ready = False
    def start(self):
        threading.Thread(target=self.run).start()
        while not self.ready:
            pass
    def run(self):
        time.sleep(0.002)
        self.ready = True
"""


@pytest.mark.parametrize("noise", NOISES, ids=["quiet", "tasks", "threads"])
def test_a_package_may_spin_for_its_new_thread(write, noise):
    write("site-packages/spinning_service.py", PACKAGE)
    service = importlib.import_module("spinning_service").Service
    check_ends(lambda _host: service().start(), noise)


def count_locally():
    for number in range(20_000):
        abs(number)


def drain_a_list():
    items = [0] * 20_000
    while items:
        items.pop()


def count_in_an_attribute():
    state = SimpleNamespace(done=0)
    while state.done < 20_000:
        state.done += 1


def count_in_a_cell():
    def step():
        nonlocal left
        left -= 1

    left = 20_000
    while left:
        step()


@pytest.mark.parametrize("compute", [count_locally, drain_a_list, count_in_an_attribute, count_in_a_cell])
def test_a_computation_beside_a_new_thread_takes_no_time(compute):
    def program(host):
        later(int)
        began = time.monotonic()
        compute()
        host.observe(seconds=time.monotonic() - began)

    assert {event.detail["seconds"] for event in play(program).trace if event.kind == "observe"} == {0.0}


def test_the_checks_of_a_batch_take_their_real_time():
    def program(host):
        stop, began = threading.Event(), time.monotonic()
        later(stop.set, seconds=10)
        for _ in range(500_000):
            stop.is_set()
        host.observe(seconds=time.monotonic() - began)

    [seconds] = [event.detail["seconds"] for event in play(program).trace if event.kind == "observe"]
    assert seconds == pytest.approx(0.031, abs=0.002)


def test_a_loop_that_only_waits_needs_few_checks_for_a_long_time(monkeypatch):
    def program(_host):
        ready = threading.Event()
        later(ready.set, seconds=0.2)
        time.sleep(0.0001)  # ends the watch for loops around a variable
        while not ready.is_set():
            pass

    checks = itertools.count()
    monkeypatch.setattr("killpoint.sim.interpose.threaded.polls.in_debugger", lambda: next(checks) < 0)  # each check asks that
    assert play(program).status is Status.VALID
    assert 400_000 < next(checks) < 1_000_000  # at their real time, it would need 3,200,000


def test_another_trace_function_still_gets_its_lines():
    def trace(frame, event, _argument):
        if frame.f_code is not wait_for_new_thread.__code__:
            return None
        events.append(event)
        return trace

    events, before = [], sys.gettrace()
    plain = play(wait_for_new_thread).digest
    sys.settrace(trace)
    threading.settrace(trace)
    try:
        assert play(wait_for_new_thread).digest == plain
        assert sys.gettrace() is trace
    finally:
        sys.settrace(before)
        threading.settrace(None)
    assert events[-1] == "return"


@pytest.mark.medium
def test_an_endless_loop_beside_a_sleeping_thread_keeps_a_search_from_passing(monkeypatch):
    def work(done):
        while not done:
            pass

    def program(_host):
        threading.Thread(target=work, args=([],)).start()
        time.sleep(1000)

    monkeypatch.setattr(watchdog, "limit", 0.1)
    monkeypatch.setattr("killpoint.sim.threaded.spinning._LEAST_ROUNDS", 10)
    tally = Tally()
    for each in (play(lambda _host: None), play(program)):
        tally.add(each)
    assert [doubt.severity for doubt in tally.decide().doubts if "while not done" in doubt.message] == [Severity.UNKNOWN]


def test_a_loop_that_keeps_a_ready_thread_from_running_is_unknown(monkeypatch):
    def program(_host):
        event, done = threading.Event(), []
        threading.Thread(target=lambda: done.append(event.wait())).start()
        time.sleep(1)
        event.set()
        while not done:
            pass

    monkeypatch.setattr(watchdog, "limit", 0.1)
    record = play(program)
    [verdict] = record.verdicts
    assert (verdict.name, verdict.status) == ("ThreadYields", Status.UNKNOWN)
    assert "in the loop `while not done`" in verdict.reason
    tally = Tally()
    for each in (play(lambda _host: None), record):
        tally.add(each)
    assert [doubt.severity for doubt in tally.decide().doubts if "while not done" in doubt.message] == [Severity.UNKNOWN]
