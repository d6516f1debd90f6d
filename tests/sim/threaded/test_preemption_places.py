"""Threads are preempted inside lines, installed packages and operations, and such runs shrink and replay exactly."""

import inspect
import subprocess
import sys
import threading
import time
from contextlib import nullcontext
from pathlib import Path
from types import ModuleType

import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.explore.shrink import Shrinker
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.codec import ScheduleError, decode, encode
from killpoint.sim.schedule import Call, Inject, Noise, PreemptNoise, Schedule
from killpoint.sim.session import run
from killpoint.sim.threaded.preemption import HAS_GIL

LIBRARY = """\
import array; _steps = array.array("b")  # as in a real package, runs do not undo it
def add(state):
    value = state["count"]
    value = abs(value)
    state["count"] = value + 1
def add_under_gil(state):
    value = state["count"]
    state["count"] = value + 1
def add_cached(state):
    if not _steps:
        add({"count": 0})
        _steps.append(1)
    add(state)
"""
FILE = "site-packages/tally/counts.py"
AFTER_CALL, WITHOUT_CALL = 5, 8
library = {}
exec(compile(LIBRARY, f"/env/lib/{FILE}", "exec"), library)


def list_unpreempted(tally):
    return [doubt.text for doubt in tally.doubts if doubt.code == "not-preempted"]


def add_in_place(state):
    state["count"] += 1


def add_around_call(state):
    state["count"] = abs(state["count"]) + 1


def pass_on(value):
    return value


def add_around_python_call(state):
    value = pass_on(state["count"])
    state["count"] = value + 1


def line_of(function, offset=1):
    return inspect.getsourcelines(function)[1] + offset


def count_in_two_threads(add, *, locked):
    state = {"count": 0}
    guard = threading.Lock() if locked else nullcontext()

    def work():
        for _ in range(3):
            time.sleep(0.002)
            with guard:
                add(state)

    threads = [threading.Thread(target=work) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert state["count"] == 6


def counter(add, *, locked=False, **options):
    def main(host):
        count_in_two_threads(add, locked=locked)
        threading.Event().wait()

    return type("Counter", (Scenario,), {"hosts": {"srv": main}, "idle": operation()(lambda self, client: None), **options})


def counting_client(*, locked):
    class CountingClient(Scenario):
        hosts = {"srv": lambda host: threading.Event().wait()}

        @operation()
        def count(self, client):
            count_in_two_threads(add_around_call, locked=locked)

    return CountingClient


Cached = counter(library["add_cached"])
NOISY = [Schedule("counter", seed, noise=Noise(tasks=0.05, threads=0.5)) for seed in range(20)]


def planned(line, *, thread=2, ordinal=0, **fields):
    return Schedule("counter", 0, overrides=(PreemptNoise("srv", 0, 0.0, FILE, line, ordinal, 0.01, thread, **fields),))


def forced(file, line, **fields):
    return Schedule("counter", 0, (Inject(0.0, faults.Preemption(target="srv", file=file, line=line, **fields)),))


def find_failure(schedules, scenario):
    return next(record for schedule in schedules if (record := run(schedule, scenario, keep_noise=True)).failure)


def shrink_to_fault(record, scenario):
    schedule = Shrinker(scenario, record, budget=150).shrink().schedule
    assert not schedule.noise
    assert not schedule.overrides
    (fault,) = [action.fault for action in schedule.actions if isinstance(action, Inject)]
    return fault


@pytest.mark.medium
@pytest.mark.parametrize(
    ("add", "call", "store", "free_threaded"), [(add_in_place, 0, 1, True), (add_around_call, 1, 0, False)], ids=["store", "call"]
)
def test_a_race_inside_a_line_shrinks_to_its_place(add, call, store, free_threaded):
    scenario = counter(add)
    fault = shrink_to_fault(find_failure(NOISY, scenario), scenario)
    assert (fault.line, fault.call, fault.store, fault.free_threaded) == (line_of(add), call, store, free_threaded)
    assert ("GIL" in fault.describe()) == free_threaded


@pytest.mark.medium
def test_shrinking_moves_a_preemption_to_where_the_gil_switches():
    scenario = counter(add_around_python_call)
    record = run(forced(Path(__file__).name, line_of(add_around_python_call, 2)), scenario)
    fault = shrink_to_fault(record, scenario)
    assert (fault.line, fault.free_threaded) == (line_of(pass_on), False)


@pytest.mark.medium
@pytest.mark.parametrize("add", [add_in_place, add_around_call])
def test_a_lock_prevents_the_race_inside_a_line(add):
    records = [run(schedule, counter(add, locked=True)) for schedule in NOISY]
    assert not any(record.failure for record in records)
    assert any(decision.call or decision.store for record in records for decision in record.noise)


@pytest.mark.medium
def test_without_the_threads_noise_no_line_is_split():
    scenario = counter(add_around_call)
    assert not any(run(schedule.replace(noise=Noise(tasks=0.5)), scenario).failure for schedule in NOISY)


@pytest.mark.medium
def test_a_noisy_run_equals_the_quiet_run_with_its_decisions():
    scenario = counter(add_around_call)
    for schedule in NOISY:
        noisy = run(schedule, scenario, keep_noise=True)
        explicit = decode(encode(schedule.replace(noise=Noise(), overrides=noisy.noise)).encode(), "file").schedule
        assert run(explicit, scenario).digest == noisy.digest


@pytest.mark.medium
def test_the_threads_of_an_operation_are_preempted():
    racy, locked = counting_client(locked=False), counting_client(locked=True)
    client = racy.client_names()[0]
    schedules = (NOISY[0].replace(seed=seed, actions=(Call(0.0, client, "count"),)) for seed in range(300))  # few seeds preempt clients
    failure = find_failure(schedules, racy)
    guarded = run(failure.schedule, locked)
    assert not guarded.failure
    fault = shrink_to_fault(failure, racy)
    assert (fault.target, fault.line, fault.call) == (client, line_of(add_around_call), 1)


@pytest.mark.medium
def test_a_race_in_a_package_shrinks_to_its_line():
    scenario = counter(library["add"])
    fault = shrink_to_fault(run(planned(AFTER_CALL), scenario), scenario)
    assert (fault.file, fault.line, fault.free_threaded) == (FILE, AFTER_CALL, False)
    assert not run(planned(AFTER_CALL), counter(library["add"], locked=True)).failure


@pytest.mark.skipif(not HAS_GIL, reason="a free-threaded build switches anywhere")
def test_a_package_may_rely_on_the_gil():
    scenario = counter(library["add_under_gil"])
    assert not run(planned(WITHOUT_CALL), scenario).failure
    assert not run(forced(FILE, WITHOUT_CALL), scenario).failure
    assert run(forced(FILE, WITHOUT_CALL, free_threaded=True), scenario).failure


@pytest.mark.parametrize(
    ("options", "fails"),
    [
        ({"preempt_packages": ["tally"]}, True),
        ({"preempt_packages": ["tally.counts"]}, True),
        ({"preempt_packages": ["tally.count"]}, False),
        ({"preempt_packages": []}, False),
        ({"preempt_exclude": ["tally.other"]}, True),
        ({"preempt_packages": ["tally"], "preempt_exclude": ["tally.counts"]}, False),
        ({"preemption": False}, False),
    ],
)
def test_a_scenario_chooses_the_packages(options, fails, monkeypatch):
    monkeypatch.setitem(sys.modules, "tally", ModuleType("tally"))
    assert bool(run(planned(AFTER_CALL), counter(library["add"], **options)).failure) == fails


@pytest.mark.parametrize(("thread", "hit", "fails"), [(2, 3, True), (2, 4, False), (0, 5, True), (1, 0, False)])
def test_the_fault_counts_the_hits_of_its_thread(thread, hit, fails):
    assert bool(run(forced(FILE, AFTER_CALL, thread=thread, hit=hit), counter(library["add"])).failure) == fails


@pytest.mark.smoke
@pytest.mark.slow
def test_a_fresh_process_replays_a_preemption_in_a_package_whose_cache_is_empty(tmp_path):
    run(Schedule("counter", 0), Cached)
    record = run(planned(AFTER_CALL), Cached)
    assert record.failure
    path = tmp_path / "schedule.json"
    path.write_text(encode(record.schedule))
    script = f"""
import pathlib, sys
sys.path.insert(0, {str(Path(__file__).parent)!r})
from {Path(__file__).stem} import Cached, decode, run
print(run(decode(pathlib.Path(sys.argv[1]).read_bytes(), "file").schedule, Cached).digest)
"""
    fresh = subprocess.run([sys.executable, "-c", script, path], capture_output=True, text=True, check=True)
    assert fresh.stdout.strip() == record.digest


@pytest.mark.medium
@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({}, "no run preempted it: tally."),
        ({"preempt_exclude": ["tally"]}, "leaves it out: tally."),
        ({"preemption": False}, "The threads of srv were not preempted"),
    ],
)
def test_the_summary_names_shared_code_that_was_not_preempted(options, words):
    tally, scenario = Tally(), counter(library["add"], locked=True, **options)
    for schedule in NOISY:
        tally.add(run(schedule, scenario))
    (line,) = list_unpreempted(tally)
    assert words in line


@pytest.mark.medium
def test_the_summary_omits_a_package_that_one_run_preempted():
    tally, other, scenario = Tally(), Tally(), counter(library["add"])
    for schedule in NOISY:
        tally.add(run(schedule, scenario))
    other.add(run(planned(3), scenario))
    assert list_unpreempted(tally)
    tally.merge(other)
    assert not tally.has_failed
    assert not list_unpreempted(tally)


def test_the_workers_of_trio_get_no_note():
    async def main(host):
        async with trio.open_nursery() as nursery:
            for _ in range(2):
                nursery.start_soon(trio.to_thread.run_sync, time.sleep, 0.01)
        await trio.sleep_forever()

    tally = Tally()
    tally.add(run(NOISY[0], counter(add_in_place, hosts={"srv": main})))
    assert not list_unpreempted(tally)


@pytest.mark.parametrize("fields", [{"thread": None}, {"thread": -1}, {"call": 1, "store": 1}, {"call": -1}])
def test_a_file_with_an_unreachable_preemption_is_refused(fields):
    with pytest.raises(ScheduleError, match="a preemption"):
        decode(encode(planned(AFTER_CALL, **fields)).encode(), "file")
