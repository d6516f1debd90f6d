"""A host has the part of `/proc` that psutil reads."""

import errno
import os
import resource
import socket
import threading
import time
from pathlib import Path

import pytest

from killpoint.sim.world import World


def run_in_host(function, *, repeatable=True):
    results = []
    world = World({"a": lambda host: results.append(function())}, trace=True, repeatable=repeatable)
    world.boot()
    world.advance(10)
    assert [event.detail for event in world.event_log.trace if event.kind == "crash"] == []
    return results[0], world


def test_psutil_describes_the_simulated_process():
    psutil = pytest.importorskip("psutil")

    def describe():
        began = time.time()
        time.sleep(3)
        process = psutil.Process()
        threading.Thread(target=time.sleep, args=(1,)).start()
        with Path("/data").open("w"), socket.socket():
            assert [(file.path, file.mode) for file in process.open_files()] == [("/data", "w")]
            assert process.num_fds() == 3 + 2  # the standard streams, the file and the socket
        assert process.create_time() == pytest.approx(began, abs=1)
        assert (process.cwd(), process.cmdline(), process.uids().real, process.is_running()) == ("/", ["python"], 0, True)
        assert psutil.pids() == [os.getpid()]
        assert (process.cpu_percent(), psutil.cpu_percent(), psutil.net_io_counters().bytes_sent, psutil.swap_memory().used) == (0, 0, 0, 0)
        return process.num_threads(), process.memory_info().rss, process.memory_full_info().uss, psutil.virtual_memory().total

    assert run_in_host(describe)[0] == (2, 64 << 20, 64 << 20, 8 << 30)


def test_psutil_changes_the_simulated_process_and_no_real_one():
    psutil = pytest.importorskip("psutil")

    def change():
        process = psutil.Process()
        os.nice(2)
        assert process.nice() == 2  # before any change, so that a failure cannot reach a real process
        process.nice(5)
        time.sleep(1)
        return os.nice(0)

    assert run_in_host(change)[0] == 5
    assert psutil.Process().nice() == os.nice(0)


def test_the_load_and_the_usage_do_not_depend_on_the_real_machine():
    (load, usage), _ = run_in_host(lambda: (os.getloadavg(), resource.getrusage(resource.RUSAGE_SELF)))
    assert (load, usage.ru_utime, usage.ru_minflt, usage.ru_maxrss) == ((0, 0, 0), 0, 0, 64 << 10)
    assert resource.getrusage(resource.RUSAGE_SELF).ru_utime > 0


def test_the_times_of_the_process_follow_the_hosts_clocks():
    (first, _), (second, _) = run_in_host(lambda: os.times()), run_in_host(lambda: os.times())  # noqa: PLW0108  # looked up in the host
    assert first == second
    assert first.elapsed != os.times().elapsed


def test_reading_is_not_a_disk_operation():
    result, world = run_in_host(lambda: (Path("/proc/self/comm").read_text(), [path.name for path in Path("/proc/self/fd").iterdir()]))
    assert result == ("python\n", ["0", "1", "2"])
    assert [event for event in world.event_log.trace if event.kind == "disk"] == []


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (lambda: Path("/proc/meminfo").write_text(""), errno.EACCES),
        (lambda: Path("/proc/new").write_text(""), errno.ENOENT),
        (lambda: Path("/proc/new").mkdir(), errno.ENOENT),
        (lambda: Path("/proc/self").unlink(), errno.EBUSY),
        (lambda: Path("/proc/self/fdinfo").rmdir(), errno.EBUSY),
        (lambda: Path("/proc/stat").rename("/moved"), errno.EBUSY),
        (lambda: Path("/proc/stat").chmod(0o600), errno.EPERM),
        (lambda: os.link("/proc/stat", "/linked"), errno.EXDEV),
    ],
)
def test_nothing_can_be_changed(change, error):
    def attempt():
        with pytest.raises(OSError, match="Errno") as caught:
            change()
        return caught.value.errno

    assert run_in_host(attempt)[0] == error


def test_schedules_of_earlier_releases_have_no_proc():
    assert run_in_host(Path("/proc/self").exists)[0]
    assert not run_in_host(Path("/proc/self").exists, repeatable=False)[0]
