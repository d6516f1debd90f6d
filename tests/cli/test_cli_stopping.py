"""Commands stop promptly: at a signal, even in the middle of a run, and with `--fail-fast` at the first failure."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from cli_runs import Killpoint

from killpoint.sim import codec

SLOW = """
import itertools, time, trio
from killpoint import Scenario, operation

def announce():
    import ctypes
    ctypes.CDLL(None).write(2, b"under way\\n", 10)  # past the capture of a host's output

async def ticking(host):
    announce()
    while True:
        sum(range(100_000))
        await trio.sleep(0.0001)

def spinning(host):
    announce()
    while True:
        pass

async def fails_with_a_call(host):
    with trio.move_on_after(50):
        await host.receive()
        raise ValueError("planted")

class Ticking(Scenario):
    hosts = {"a": ticking}

    @operation()
    async def ping(self, client):
        await client.request("a", None, timeout=0.1)

class Spinning(Ticking):
    hosts = {"a": spinning}

def retrying(host):
    for attempt in itertools.count():
        try:
            if attempt == 0:
                announce()
            sum(range(10_000))
            time.sleep(0.00001)
        except BaseException:
            pass

class Retrying(Ticking):
    hosts = {"a": retrying}

RUNS = iter(range(10**9))  # runs cannot rewind it

async def slow_after_the_first_run(host):
    await (fails_with_a_call if next(RUNS) == 0 else ticking)(host)

class SlowToShrink(Ticking):
    hosts = {"a": slow_after_the_first_run}
"""

TORN = """
from pathlib import Path

def main():
    for number in range(2):
        Path("file").write_text(f"{number}!")

def check():
    assert not Path("file").exists() or Path("file").read_text().endswith("!"), "the file is torn"
"""

PROMPT = 5.0
"""Seconds from a signal to the exit.  That takes less than one, plus two for a story, and each of these runs takes ten or more."""


def interrupt(number: signal.Signals, *arguments: str, module: str = "killpoint") -> tuple[int, str, str]:
    """Send a signal to a command when a slow run has begun.  Return its exit code, its output, and its errors before the signal."""
    Path("slow.py").write_text(SLOW)
    command = [sys.executable, "-m", module, *arguments]
    environment = {**os.environ, "KILLPOINT_ESCAPES": "warn"}
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment) as process:
        try:
            before = ""
            while "under way" not in before:
                line = process.stderr.readline()
                assert line, before
                before += line
            sent = time.monotonic()
            process.send_signal(number)
            output, _ = process.communicate(timeout=30)
        finally:
            process.kill()
    assert time.monotonic() - sent < (2 * PROMPT if module == "pytest" else PROMPT)  # pytest formats a traceback first
    return process.returncode, output, before


@pytest.mark.smoke("2-Ticking-1")
@pytest.mark.slow
@pytest.mark.real_time
@pytest.mark.parametrize(
    ("number", "scenario", "jobs"), [(signal.SIGINT, "Ticking", "1"), (signal.SIGTERM, "Spinning", "1"), (signal.SIGTERM, "Ticking", "2")]
)
def test_a_signal_ends_a_slow_run(number: signal.Signals, scenario: str, jobs: str) -> None:
    code, output, _ = interrupt(number, "explore", f"slow.py:{scenario}", "--examples", "4", "--jobs", jobs)
    assert code == 130
    assert "Interrupted after 0 schedules" in output
    assert "--start 0" in output


@pytest.mark.slow
@pytest.mark.real_time
def test_a_failure_is_printed_before_shrinking_and_survives_a_signal() -> None:
    code, output, before = interrupt(signal.SIGTERM, "explore", "slow.py:SlowToShrink", "--examples", "4")
    assert "ValueError" in before
    assert code == 1
    assert "interrupted, continue with `killpoint shrink`" in output
    (path,) = Path(".killpoint").glob("*.json")
    assert codec.header(path).scenario.endswith("SlowToShrink")


@pytest.mark.slow
def test_fail_fast_stops_a_sweep_at_its_first_failure_and_can_resume(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    Path("torn.py").write_text(TORN)
    first = killpoint("crashes", "torn.py", "--kinds", "kill", "--fail-fast", "--json")
    assert first.code == 1
    assert first.document["failed_fast"]
    assert first.document["next"] < first.document["total"]
    assert [(each["count"], each["confirmed"]) for each in first.document["failures"]] == [(1, True)]
    rest = killpoint("crashes", "torn.py", "--kinds", "kill", "--resume", "--json")
    assert rest.document["next"] == rest.document["total"]
    assert rest.document["crashes"] > first.document["crashes"]


@pytest.mark.slow
@pytest.mark.real_time
def test_sigterm_to_the_process_group_interrupts_a_determinism_check() -> None:
    ends_group = "import ctypes, signal\n    ctypes.CDLL(None).killpg(0, signal.SIGTERM)"
    in_worker = f"def spinning(host):\n    if not IN_WORKER:\n        return\n    {ends_group}\n"
    header = "import os\nIN_WORKER = os.getpid() != os.getpgid(0)\n"
    Path("slow.py").write_text(header + SLOW.replace("def spinning(host):\n", in_worker))
    command = [sys.executable, "-m", "killpoint", "determinism", "slow.py:Spinning", "--seeds", "2"]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, start_new_session=True, check=False)
    assert ended.returncode == 130, ended.stderr
    assert "cannot run" not in ended.stderr


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.real_time
def test_a_host_that_catches_everything_cannot_swallow_ctrl_c() -> None:
    Path("test_slow.py").write_text("import killpoint, slow\nTestIt = killpoint.machine(slow.Retrying).TestCase")
    assert interrupt(signal.SIGINT, "run", "slow.py:Retrying")[0] == 130
    code, output, _ = interrupt(signal.SIGINT, "-s", "--killpoint-escapes=warn", "test_slow.py", module="pytest")
    assert code == pytest.ExitCode.INTERRUPTED
    assert "to repeat: --killpoint-seed=" in output


@pytest.mark.smoke
@pytest.mark.slow
def test_the_process_exits_if_a_stop_request_has_no_effect() -> None:
    code = "import time\nfrom killpoint.explore.campaign import abandon\nabandon.STUCK = 0.1\n"
    code += "with abandon.abandon_runs(lambda: True): time.sleep(60)"
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert ended.returncode == 130
    assert "could not be interrupted" in ended.stderr
