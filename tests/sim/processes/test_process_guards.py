"""A process host cannot reach files, sockets or processes outside itself.  Each target here is one that the test has made."""

import os
import signal
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest
from process_runs import REAL_LIBC, declare, play, printed

from killpoint.explore.campaign.preflight import find_guard_doubts, preflight_warnings
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.processes import guards

pytestmark = pytest.mark.slow

ATTEMPTS = """
import os, socket, sqlite3, sys
def attempt(*calls):
    for call in calls:
        try:
            print("refused" if call() == -1 else "done")
        except (OSError, sqlite3.Error):
            print("refused")
"""

needs_kernel = pytest.mark.skipif(bool(guards.list_missing_guards()), reason="the kernel lacks Landlock or seccomp")


@pytest.mark.smoke
def test_a_write_outside_the_folder_fails_and_is_reported(script, tmp_path):
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "file").write_text("kept")
    before = (outside / "file").stat()
    calls = """
file = sys.argv[1] + "/file"
attempt(
    lambda: open(file, "a"), lambda: open(file + "2", "x"), lambda: open(__file__, "r+"), lambda: open("main.py", "w"),
    lambda: os.mkdir(file + "3"), lambda: os.remove(file), lambda: os.rename(file, "moved"), lambda: os.truncate(file, 0),
    lambda: os.chmod(file, 0), lambda: os.utime(file, (0, 0)), lambda: os.link(file, "link"),
    lambda: sqlite3.connect(file + "4").execute("CREATE TABLE t (n)"), lambda: os.fchmod(os.open(file, os.O_RDONLY), 0),
)
"""
    record = play({"a": script(ATTEMPTS + calls, args=[str(outside)])})
    assert printed(record) == ["refused"] * 13
    assert [path.name for path in outside.iterdir()] == ["file"]
    assert (outside / "file").stat().st_ctime_ns == before.st_ctime_ns
    tally = Tally()
    tally.add(record)
    assert any(f"writing {outside}/file2" in warning for warning in tally.warnings)


def test_an_uncaught_refusal_is_a_crash_that_says_what_to_do(script, tmp_path):
    record = play({"a": script(f"open('{tmp_path}/new', 'w')")})
    assert "a host writes only to its own folder" in "".join(record.failure.evidence.lines)


@needs_kernel
def test_the_kernel_also_stops_code_that_avoids_the_library(script, tmp_path):
    calls = """
attempt(lambda: real("mkdir")(sys.argv[1].encode(), 0o700), lambda: real("socket")(2, 1, 0), lambda: real("kill")(int(sys.argv[2]), 15))
"""
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        record = play({"a": script(REAL_LIBC + ATTEMPTS + calls, args=[str(tmp_path / "new"), str(other.pid)])})
        assert other.poll() is None
    assert printed(record) == ["refused"] * 3


def test_no_real_listener_is_reached(script, tmp_path):
    calls = """
attempt(lambda: socket.create_connection(("127.0.0.1", int(sys.argv[1]))), lambda: socket.socket(socket.AF_UNIX).connect(sys.argv[2]))
attempt(lambda: socket.socket(socket.AF_UNIX).connect("\\0" + sys.argv[2]))
"""
    path = str(tmp_path / "s")
    with socket.create_server(("127.0.0.1", 0)) as tcp, socket.socket(socket.AF_UNIX) as named, socket.socket(socket.AF_UNIX) as abstract:
        named.bind(path)
        abstract.bind(f"\0{path}")
        named.listen()
        abstract.listen()
        record = play({"a": script(ATTEMPTS + calls, args=[str(tcp.getsockname()[1]), path])})
        for listener in (tcp, named, abstract):
            listener.setblocking(False)
            with pytest.raises(BlockingIOError):
                listener.accept()
    assert printed(record) == ["refused"] * 3


def test_a_missing_guard_is_named_at_the_start_and_is_a_doubt(script, monkeypatch):
    monkeypatch.setattr(guards, "_read_landlock_version", lambda: -1)
    guards.list_missing_guards.cache_clear()
    try:
        scenario = declare({"a": script("")})
        warnings, doubts = preflight_warnings(scenario), list(find_guard_doubts(scenario))
    finally:
        guards.list_missing_guards.cache_clear()
    assert "from writing outside its folder" in warnings[0]
    assert doubts[0].code == "guard-off"
    assert warnings[0] in doubts[0].message


UNGUARDED = """
import pytest
from hypothesis import settings
from killpoint import Cluster, Scenario, app, machine
from killpoint.sim.processes import guards
guards._read_landlock_version = lambda: 5
WEB = app("idle.py", process=True)

class Idle(Scenario):
    hosts, run_for = {"web": WEB}, 0.1

TestMachine = machine(Idle).TestCase
TestMachine.settings = settings(max_examples=1)

def test_script():
    with Cluster(Idle): pass

@pytest.mark.killpoint(servers={"web": WEB})
def test_marked(): pass
"""


def test_each_kind_of_test_warns_of_a_missing_guard_without_failing(tmp_path):
    (tmp_path / "idle.py").write_text("import time\ntime.sleep(9999)")
    (tmp_path / "test_idle.py").write_text(UNGUARDED)
    command = [sys.executable, "-m", "pytest", "-q", "-W", "error::UserWarning"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    assert "3 passed, 3 warnings" in output
    assert "from signalling other processes" in output


SPINNING = """
import signal, sys
signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell starts a background job with SIGINT ignored
from killpoint import Scenario, Session, app

class Spinning(Scenario):
    hosts = {"a": app(sys.argv[1], process=True)}

session = Session(Spinning)
session.advance_to(0.1)
print(session.world.machines["a"].instance.folder.root, flush=True)
session.advance_to(100)
"""


def list_processes_with(text):
    found = []
    for file in Path("/proc").glob("[0-9]*/environ"):
        with suppress(OSError):
            if text.encode() in file.read_bytes():
                found.append(file.parent.name)
    return found


@pytest.mark.real_time
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT])
def test_nothing_is_left_when_the_test_is_ended(script, tmp_path, number):
    script("import os, time\nif os.fork(): time.sleep(1000)\nos.setsid(); os.fork(); time.sleep(10)\nwhile True: pass")
    project = str(tmp_path / "project")
    command, env = [sys.executable, "-c", SPINNING, f"{project}/main.py"], {**os.environ, "KILLPOINT_WATCHDOG": "0"}
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, env=env) as test:
        try:
            folder = Path(test.stdout.readline().strip())
            time.sleep(0.3)
            assert len(list_processes_with(project)) == 4  # the zygote has the project on its PYTHONPATH too
            test.send_signal(number)
            assert test.wait(20) == -number
        finally:
            test.kill()
    deadline = time.monotonic() + 20
    while folder.exists() or list_processes_with(project):
        assert time.monotonic() < deadline
        time.sleep(0.02)
