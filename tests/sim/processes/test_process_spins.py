"""A process that spins is reported with its loop and its last output."""

import os
import subprocess
import time

import pytest
from process_runs import play

from killpoint import app
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.processes.errors import SpinError
from killpoint.sim.processes.stuck import PATIENCE, ProgressWatch, TurnWatch, read_state

pytestmark = pytest.mark.slow

PYTHON = """import os, threading, time
def step():
    {}
def spin():
    print("waiting for the flag", end="", flush=True)
    while not flag:
        step()
flag, file = False, os.open("f", os.O_CREAT | os.O_RDWR)
time.sleep(7)
threading.Thread(target=spin).start()
while True:
    time.sleep(1)
"""

NATIVE = """
#include <stdio.h>
#include <sys/time.h>
static volatile int flag;
static void await_flag(void) { struct timeval now; while (!flag) { %s; } }
int main(void) { await_flag(); }
"""


def find_reason(program, monkeypatch):
    program.prepare_among("a", {"a": program}, "asyncio")
    monkeypatch.setattr(watchdog, "limit", 0.5)
    record = play({"a": program}, seconds=8.0)
    assert record.status == "unknown", record.verdicts
    return record.verdicts[0].reason


@pytest.mark.real_time
@pytest.mark.smoke("pass")
@pytest.mark.parametrize("step", ["pass", "os.pwrite(file, b'x', 0)", "time.time()", "os.stat('f')"])
def test_a_python_thread_shows_its_loop_and_last_output(script, monkeypatch, tmp_path, step):
    reason = find_reason(script(PYTHON.format(step), preload=False), monkeypatch)
    assert "still computing after 1.5 s of real time, so it probably spins" in reason
    assert f"in the loop `while not flag` at {tmp_path}/project/main.py:6 in spin; at main.py:" in reason
    assert "while True" not in reason
    assert "its last output: waiting for the flag;" in reason
    assert "raise KILLPOINT_WATCHDOG" in reason


@pytest.mark.real_time
@pytest.mark.parametrize(
    ("step", "text"),
    [
        ("", "`spinner` runs in await_flag of spinner"),
        ("gettimeofday(&now, 0)", "the wall clock"),
        ('puts("still waiting")', "output: still waiting"),
    ],
)
def test_another_program_shows_its_function_or_call(monkeypatch, tmp_path, step, text):
    subprocess.run(["cc", "-xc", "-", "-o", tmp_path / "spinner"], input=NATIVE % step, text=True, check=True)
    assert text in find_reason(app(tmp_path / "spinner", process=True, preload=False), monkeypatch)


@pytest.mark.real_time
def test_a_loop_that_starts_processes_has_a_time_limit(script, monkeypatch):
    monkeypatch.setattr("killpoint.sim.processes.engine._STARTS_PATIENCE", 3.0)
    monkeypatch.setattr("killpoint.sim.processes.engine._MANY_STARTS", 10)
    program = script("import os\nwhile os.fork(): os.wait()\nos._exit(0)", preload=False)
    assert "in the loop `while os.fork()`" in find_reason(program, monkeypatch)


@pytest.mark.real_time
@pytest.mark.smoke
def test_processes_that_wake_each_other_at_one_instant_show_both_loops(script, monkeypatch):
    source = """
    import os
    ping, pong = os.pipe(), os.pipe()
    if os.fork():
        while os.write(ping[1], b"x"):
            os.read(pong[0], 1)
    while os.read(ping[0], 1):
        os.write(pong[1], b"x")
    """
    monkeypatch.setattr("killpoint.sim.processes.engine._MAX_BATCHES", 200)
    evidence = play({"a": script(source, preload=False)}).failure.evidence
    assert evidence.kind == "crash:LivelockError"
    assert "in the loop `while os.write(ping[1], b'x')`" in "".join(evidence.lines)
    assert "in the loop `while os.read(ping[0], 1)`" in "".join(evidence.lines)


@pytest.mark.real_time
def test_a_flood_of_short_sleeps_shows_its_loop(script, monkeypatch):
    monkeypatch.setattr("killpoint.sim.world.MAX_EVENTS", 5000)
    evidence = play({"a": script("import time\nwhile True: time.sleep(1e-6)", preload=False)}).failure.evidence
    assert evidence.kind == "crash:Flood"
    assert "in the loop `while True`" in "".join(evidence.lines)


@pytest.mark.real_time
@pytest.mark.smoke
def test_a_spin_in_prepare_makes_runs_unknown_until_it_is_fixed(script, monkeypatch, tmp_path):
    script("print('step 1', flush=True)\nwhile True: pass", name="init.py")
    hosts = {"a": script("pass", prepare=[tmp_path / "project/init.py"], preload=False)}
    with monkeypatch.context() as patch:
        patch.setattr(watchdog, "limit", 0.3)
        patch.setattr("killpoint.sim.apps.process_app.TracedApp.patience", 6.0)
        [verdict] = play(hosts).verdicts
    assert verdict.status == "unknown"
    for text in ("`prepare` command", "1.8 s of real time", "`while True`", "output: step 1", "raise KILLPOINT_WATCHDOG"):
        assert text in verdict.reason
    script("pass", name="init.py")
    assert play(hosts).status == "valid"


@pytest.mark.real_time
@pytest.mark.parametrize("progress", ["print(end='.', flush=True)", "open('data', 'a').write('x')"])
def test_a_long_prepare_that_makes_progress_ends(script, monkeypatch, tmp_path, capfd, progress):
    monkeypatch.setattr("killpoint.sim.apps.process_app.TracedApp.patience_without_progress", 0.05)
    script(f"for _ in range(100):\n    sum(range(1_000_000))\n    {progress}", name="init.py")
    assert play({"a": script("pass", prepare=[tmp_path / "project/init.py"], preload=False)}).status == "valid"
    assert "may spin" not in capfd.readouterr().err


@pytest.mark.real_time
def test_a_long_silent_prepare_gets_one_warning_and_ends(script, monkeypatch, tmp_path, capfd):
    monkeypatch.setattr("killpoint.sim.apps.process_app.TracedApp.patience_without_progress", 0.01)
    script(f"sum(range(100_000_000))  # {tmp_path} has no cached result", name="init.py")
    record = play({"a": script("pass", prepare=[tmp_path / "project/init.py"], preload=False)})
    assert record.status == "valid"
    assert capfd.readouterr().err.count("warning: a `prepare` command has computed") == 1


@pytest.mark.real_time
def test_time_off_the_processor_does_not_count_against_prepare():
    watch = ProgressWatch(0.1, lambda: 0, pytest.fail)
    watch.check(os.getpid(), "")
    time.sleep(0.2)
    watch.check(os.getpid(), "")


@pytest.mark.smoke
def test_a_turn_is_charged_processor_time_while_it_computes_and_real_time_while_it_waits():
    watch = TurnWatch(10 * PATIENCE, lambda: None, lambda: None, None)
    for looks in range(1, 50):
        watch.check(os.getpid(), looks)  # this process runs, and uses almost no time between two looks
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as waiting:
        while read_state(f"/proc/{waiting.pid}") != b"S":
            time.sleep(0.001)
        with pytest.raises(SpinError):  # noqa: PT012
            for looks in range(1, 12):
                watch.check(waiting.pid, looks)
