"""Servers under the command line: nothing outlives a test, and sweeps do not share a server."""

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

SPINNING = """
import signal
signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell starts a background job with SIGINT ignored
from killpoint import Scenario, Session, servers
from killpoint.sim.servers.postgres_protocol import run_sql

def spin(host):
    run_sql("db", 5432, "DO $$ BEGIN LOOP END LOOP; END $$")

class Spinning(Scenario):
    hosts = {"db": servers.postgres(), "app": spin}

session = Session(Spinning)
session.advance_to(0.0001)
print(session.world.machines["db"].instance.folder.path, flush=True)
session.finish()
"""


def list_processes_in(folder):
    found = []
    for link in Path("/proc").glob("[0-9]*/cwd"):
        with suppress(OSError):
            if str(link.readlink()).startswith(str(folder)):
                found.append(link.parent.name)
    return found


def await_true(condition):
    deadline = time.monotonic() + 20
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


@pytest.mark.smoke("9")
@pytest.mark.real_time
@pytest.mark.usefixtures("needs_postgres")
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT])
def test_nothing_is_left_when_the_test_is_ended_during_a_statement(number):
    command, env = [sys.executable, "-c", SPINNING], {**os.environ, "KILLPOINT_WATCHDOG": "0"}
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, env=env) as test:
        try:
            folder = Path(test.stdout.readline().strip())
            assert folder.is_absolute()
            time.sleep(0.3)
            server = list_processes_in(folder)
            assert len(server) > 1
            assert not set(server) & set(Path("/proc/sysvipc/shm").read_text().split()[4::16])  # the creators of segments
            test.send_signal(number)
            assert test.wait(20) == -number
        finally:
            test.kill()
    await_true(lambda: not folder.parent.exists() and not list_processes_in(folder))


@pytest.mark.usefixtures("needs_redis")
@pytest.mark.parametrize(("scenario", "status"), [("InMemory", 1), ("AppendOnly", 0)])
def test_a_crash_sweep_kills_the_server(scenario, status, tmp_path):
    pytest.importorskip("redis")
    reference = f"{Path(__file__).with_name('test_redis_host.py')}:{scenario}"
    command = [sys.executable, "-m", "killpoint", "crashes", reference, "--operations", "4", "--most", "8", "--jobs", "1"]
    result = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, check=False)
    assert result.returncode == status, result.stdout + result.stderr
