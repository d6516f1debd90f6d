"""The programs of `test_conformance.py`, and those that need processes, give the same results in a process host as on the real kernel."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

pytest.importorskip("psutil")


if sys.platform != "linux":
    pytest.skip("hosts imitate Linux", allow_module_level=True)

from both_kernels import DIFFERENT
from run_programs import PROGRAMS

from killpoint import Scenario, Session, app
from killpoint.report.campaigns.stats import Tally

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("preloaded_library")]

RUNNER = Path(__file__).with_name("run_programs.py")

NAMED = {"full_device": "writing /dev/full", "port_in_time_wait": "without SO_REUSEADDR"}
"""The programs whose results differ, each with the words of the summary."""
AS_SIMULATED = ("access_time", "time_of_a_computation")
"""The differences that both kinds of host have."""
BY_FILE_SYSTEM = DIFFERENT.keys() - {*NAMED, *AS_SIMULATED, "socket_wait_in_event_loop", "unix_socket", "permissions"}
"""The programs whose results depend on the real file system, which may be another one for a host."""


@pytest.mark.smoke
def test_programs_behave_as_on_linux_or_the_summary_names_the_difference():
    names = [name for name in PROGRAMS if name not in BY_FILE_SYSTEM]
    with tempfile.TemporaryDirectory() as folder:  # the path of `tmp_path` is too long for a Unix socket
        output = subprocess.check_output([sys.executable, RUNNER, *names], env={**os.environ, "TMPDIR": folder}, text=True)
    expected = dict(line.split(" ", 1) for line in output.splitlines())
    assert [name for name, result in expected.items() if not result.startswith("raised")] == names
    expected |= {name: ascii(DIFFERENT[name][1]) for name in AS_SIMULATED}

    session = Session(type("Programs", (Scenario,), {"hosts": {"a": app(RUNNER, args=names, process=True)}}))
    session.advance_to(60)
    record = session.finish()
    assert record.status == "valid"
    found = dict(line.text.split(" ", 1) for line in record.logs if line.level == "print")
    tally = Tally()
    tally.add(record)
    for name, words in NAMED.items():
        assert found.pop(name) != expected.pop(name)
        assert words in " ".join(tally.warnings)
    assert found == expected
    assert len(record.errors) == len(NAMED)


@pytest.mark.smoke
def test_threads_timers_and_signals_of_c_behave_as_on_linux(tmp_path):
    tool = tmp_path / "c_programs"
    subprocess.run(["cc", "-w", "-pthread", RUNNER.with_name("c_programs.c"), "-o", tool, "-lrt"], check=True)
    expected = subprocess.check_output([tool], text=True, timeout=60).splitlines()
    scenario = type("Programs", (Scenario,), {"hosts": {"a": app("sh", args=["-c", f"{tool} && sleep 1000"], process=True, preload=False)}})
    digests = set()
    for _ in range(2):
        session = Session(scenario)
        session.advance_to(10)
        record = session.finish()
        assert [line.text for line in record.logs if line.level == "print"] == expected
        assert record.status == "valid"
        assert ["scheduling policies" in repr(error) for error in record.errors] == [True]
        digests.add(record.digest)
    assert len(digests) == 1


@pytest.mark.smoke
def test_system_v_semaphores_and_queues_behave_as_on_linux(tmp_path):
    tool = tmp_path / "ipc_programs"
    subprocess.run(["cc", "-w", "-pthread", RUNNER.with_name("ipc_programs.c"), "-o", tool], check=True)
    expected = subprocess.check_output([tool], text=True, timeout=60).splitlines()
    scenario = type("Programs", (Scenario,), {"hosts": {"a": app("sh", args=["-c", f"{tool} && sleep 1000"], process=True, preload=False)}})
    digests = set()
    for _ in range(2):
        session = Session(scenario)
        session.advance_to(10)
        record = session.finish()
        assert [line.text for line in record.logs if line.level == "print"] == expected
        assert record.status == "valid"
        assert not record.errors
        digests.add(record.digest)
    assert len(digests) == 1


HARMLESS = """
import ctypes, os, select, signal, socket, struct, time
libc, timers = ctypes.CDLL(None), [ctypes.c_void_p(), ctypes.c_void_p()]
def arm(timer):
    libc.timer_settime(timer, 0, struct.pack("4q", 0, 0, 0, 1000), None)
    time.sleep(0.1)
def open_signals():
    return libc.signalfd(-1, struct.pack("q120x", 1 << signal.SIGALRM - 1), 0)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
file = open_signals()
for timer in timers:
    libc.timer_create(time.CLOCK_MONOTONIC, None, ctypes.byref(timer))
    arm(timer)
    os.read(file, 128)
listener = socket.create_server(("127.0.0.1", 80))
client = socket.create_connection(("127.0.0.1", 80))
server = listener.accept()[0]
client.send(b"x"), server.recv(1), open("/proc/net/tcp"), signal.sigpending()
"""


@pytest.mark.parametrize(
    ("step", "words"),
    [
        ("open_signals()", None),
        ("arm(timers[0]), arm(timers[1])", "can merge"),
        ("open_signals(), arm(timer), select.select([file], [], [])", "one signalfd"),
        ("arm(timer), select.select([file], [], []), signal.sigtimedwait([signal.SIGALRM], 0)", "one signalfd"),
        ("client.send(b'x'), time.sleep(0.1), open('/proc/net/tcp')", "queues"),
    ],
)
def test_a_difference_is_a_doubt_only_once_it_shows(tmp_path, step, words):
    (tmp_path / "main.py").write_text(HARMLESS + step)
    session = Session(type("Programs", (Scenario,), {"hosts": {"a": app(tmp_path / "main.py", process=True, preload=False)}}))
    session.advance_to(2)
    record = session.finish()
    assert record.status == "valid"
    assert len(record.errors) == bool(words)
    assert all(words in error.error for error in record.errors)
