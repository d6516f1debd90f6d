"""The real machine's file system, umask, limits and kernel never decide the result of a process host."""

import ctypes
import errno
import os
import resource
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from process_runs import REAL_LIBC, play, printed

from killpoint.sim.apps import process_app
from killpoint.sim.processes.errors import ServerError

pytestmark = pytest.mark.medium

LISTINGS = """
    import ctypes, os
    libc = ctypes.CDLL(None)
    os.mkdir("log")
    for number in {numbers}:
        open(f"log/{{number}}", "w").close()

    def read_raw(folder):
        buffer = ctypes.create_string_buffer(100)
        while size := libc.syscall(217 if os.uname().machine == "x86_64" else 61, folder, buffer, 100):
            yield from [buffer.raw[place + 19 :].partition(b"\\0")[0].decode() for place in range(0, size, 24)]

    names = os.listdir("log")
    entries = ctypes.POINTER(ctypes.c_void_p)()
    count = libc.scandir(b"log", ctypes.byref(entries), None, None)
    assert [ctypes.string_at(entry + 19).decode() for entry in entries[2:count]] == names
    folder = os.open("log", os.O_RDONLY)
    assert os.listdir(folder) == os.listdir(folder) == names
    assert list(read_raw(folder)) == [".", "..", *names]
    os.lseek(folder, 0, os.SEEK_SET)
    for name in read_raw(folder):
        if name.isdigit():
            os.remove(f"log/{{name}}")
    os.rmdir("log")
    print(*names, sep="\\n")
"""
UNDER_LIMIT = """
import sys
from process_runs import play
from killpoint import app
record = play({"a": app("python", args=["-c", sys.argv[1]], process=True, preload=False)})
print(record.status, *(verdict.reason for verdict in record.verdicts))
"""
FAR_WRITE = "os.pwrite(os.open('data', os.O_CREAT | os.O_WRONLY), b'x', 1 << 31)"
THREADS = "import threading; [threading.Timer(9, print).start() for _ in range(50)]"
MORE_FILES = "resource.setrlimit(resource.RLIMIT_NOFILE, (5000, 5000))"


def test_the_order_of_names_follows_the_seed_and_not_their_creation(script):
    rising = {"a": script(LISTINGS.format(numbers=range(40)), preload=False)}
    falling = {"a": script(LISTINGS.format(numbers=range(39, -1, -1)), "other.py", preload=False)}
    names = printed(play(rising))
    assert sorted(map(int, names)) == list(range(40))
    assert printed(play(falling)) == names
    assert printed(play(rising, seed=1)) != names


def test_the_umask_the_limits_and_the_release_are_fixed(script):
    source = """
        import os, resource
        print(oct(os.umask(0)), oct(os.stat("given").st_mode), *resource.getrlimit(resource.RLIMIT_NOFILE), os.sysconf("SC_OPEN_MAX"))
        print(*open("/proc/self/limits").readlines()[8].split(), open("/proc/sys/kernel/osrelease").read(), end="")
        try:
            while last := os.dup(1): pass
        except OSError:
            print(last)
    """
    umask, limits = os.umask(0o077), resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (900, limits[1]))
    try:
        record = play({"a": script(source, preload=False, files={"given": b""})})
    finally:
        os.umask(umask)
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert printed(record) == ["0o22 0o100644 1024 524288 1024", "Max open files 1024 524288 files 6.1.0", "1023"]


@pytest.mark.slow
@pytest.mark.smoke("write")
@pytest.mark.parametrize(
    ("limit", "source"),
    [
        pytest.param("-f 1000000", FAR_WRITE, id="write"),
        pytest.param("-f 1000000", f"signal.signal(signal.SIGXFSZ, signal.SIG_DFL); {FAR_WRITE}", id="signal"),
        pytest.param("-n 1100", f"{MORE_FILES}; [os.pipe() for _ in range(1000)]", id="host"),
        pytest.param("-f 4000", "assert os.write(os.open('data', os.O_CREAT | os.O_WRONLY), bytes(1 << 23)) == 1 << 23", id="short-write"),
        pytest.param("-n 1024", f"{THREADS}; [os.dup(1) for _ in range(950)]", id="threads"),
        pytest.param("-f 1024", "import threading; [threading.Thread().start() for _ in range(3000)]", id="shared-memory"),
        pytest.param("-s 512", "os.execvp('bash', ['bash', '-c', 'f() { f; }; f'])", id="stack"),
        pytest.param("-Sn 100", "[socket.socket() for _ in range(200)]", id="simulator"),
    ],
)
def test_a_real_limit_is_unknown_and_has_a_remedy(limit, source):
    program = [sys.executable, "-c", UNDER_LIMIT, f"import os, resource, signal, socket; {source}"]
    command = ["sh", "-c", f'ulimit {limit}; exec "$@"', "sh", *program]
    output = subprocess.check_output(command, cwd=Path(__file__).parent, text=True)
    assert output.startswith("unknown")
    assert "raise `ulimit" in output


def test_a_limit_that_the_program_has_set_is_its_own_crash(script):
    source = f"import os, resource; resource.setrlimit(resource.RLIMIT_FSIZE, (10, 10)); {FAR_WRITE}"
    record = play({"a": script(source, preload=False)})
    assert record.status == "invalid"
    assert "crashed with OSError" in record.verdicts[0].reason


@pytest.mark.parametrize(
    ("source", "status"),
    [
        ("assert libc.mq_open(b'/jobs', 0) >= 0", "unknown"),
        ("assert libc.semctl(0, 0, 3, ctypes.create_string_buffer(64)) >= 0", "unknown"),
        ("libc.syscall(425, 1, None); raise OSError(ctypes.get_errno(), 'no ring')", "unknown"),
        ("libc.syscall(425, 1, None); libc.perror(b'ring'); libc.exit(1)", "unknown"),
        ("libc.syscall(425, 1, None); raise KeyError('a bug after a probe')", "invalid"),
    ],
)
def test_an_unsupported_call_is_not_a_crash(script, source, status):
    record = play({"a": script(f"import ctypes; libc = ctypes.CDLL(None, use_errno=True); {source}", preload=False)})
    assert record.status == status
    assert any("is not simulated" in verdict.reason for verdict in record.verdicts) == (status == "unknown")


WATCHDOG = """
import ctypes, time
libc, timer, Setting = ctypes.CDLL(None), ctypes.c_void_p(), ctypes.c_long * 4
assert libc.timer_create(time.CLOCK_THREAD_CPUTIME_ID, None, ctypes.byref(timer)) == 0
assert libc.timer_settime(timer, 0, Setting(7, 0, 5, 0), None) == 0
setting = Setting()
assert libc.timer_gettime(timer, setting) == 0
raise KeyError(setting[0], libc.timer_getoverrun(timer), libc.timer_delete(timer), libc.timer_delete(timer))
"""


def test_a_timer_for_processor_time_does_not_hide_a_later_bug(script):
    real = subprocess.run([sys.executable, "-c", WATCHDOG], capture_output=True, text=True, check=False)
    record = play({"a": script(WATCHDOG, preload=False)})
    assert record.status == "invalid"
    assert "(7, 0, 0, -1)" in real.stderr
    assert "(7, 0, 0, -1)" in str(record.verdicts[0].evidence)


def test_a_full_disk_before_the_run_is_an_error_with_a_remedy(script, monkeypatch):
    def fill(*_args):
        raise OSError(errno.ENOSPC, "full")

    monkeypatch.setattr(process_app, "start_zygote", fill)
    with pytest.raises(ServerError, match=r"a could not be prepared.*set TMPDIR"):
        play({"a": script("", preload=False)})


@pytest.mark.smoke
def test_a_host_does_not_get_the_real_machines_semaphores(script):
    libc, name = ctypes.CDLL(None), f"/killpoint-test-{os.getpid()}".encode()
    libc.sem_open(name, os.O_CREAT, 0o600, 5)
    number = libc.semget(0, 1, 0o600)
    source = f"""
        libc, value, GETVAL = ctypes.CDLL(None), ctypes.c_int(), 12
        libc.sem_open.restype = ctypes.c_void_p
        print(libc.semctl({number}, 0, GETVAL), real("semctl")({number}, 0, GETVAL), libc.sem_open({name}, 0))
        libc.sem_getvalue(ctypes.c_void_p(libc.sem_open({name}, os.O_CREAT, 0o600, 2)), ctypes.byref(value))
        print(value.value, libc.sem_unlink({name}))
    """
    try:
        record = play({"a": script(REAL_LIBC + textwrap.dedent(source), preload=False)})
    finally:
        removals = libc.sem_unlink(name), libc.semctl(number, 0, 0)
    assert removals == (0, 0)
    assert [line.text for line in record.logs if line.level == "print"] == ["-1 -1 None", "2 0"]
