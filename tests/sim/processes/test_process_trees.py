"""Forks, programs, signals, threads and locks of process hosts, in virtual time."""

import textwrap

import pytest
from process_runs import play, printed

from killpoint import Inject, app, faults

pytestmark = pytest.mark.slow

PRELUDE = """
import asyncio, fcntl, multiprocessing, os, select, signal, socket, subprocess, sys, threading, time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
began = time.monotonic()
def show(*values):
    print(round(time.monotonic() - began, 1), *values)
def double(number):
    time.sleep(1)
    return 2 * number
def main():
{}
if __name__ == "__main__":
    main()
"""

CASES = {
    "fork and wait": (
        """
        parent = os.getpid()
        if (child := os.fork()) == 0:
            time.sleep(1)
            os._exit(7 if os.getppid() == parent else 1)
        show(os.waitpid(child, 0) == (child, 7 << 8))
        """,
        ["1.0 True"],
    ),
    "a pipe that fills": (
        """
        reading, writing = os.pipe()
        if os.fork() == 0:
            os._exit(os.write(writing, bytes(1_000_000)) != 1_000_000)
        os.close(writing)
        time.sleep(1)
        show(len(open(reading, "rb").read()), os.wait()[1])
        """,
        ["1.0 1000000 0"],
    ),
    "subprocesses": (
        """
        show(subprocess.run("sleep 1; echo a | tr a b", shell=True, capture_output=True, text=True).stdout.strip())
        show(subprocess.run(["/bin/sleep", "1"], close_fds=False).returncode, os.system("exit 3") >> 8)
        try:
            subprocess.run([sys.executable, "-c", "import time; time.sleep(100)"], timeout=1)
        except subprocess.TimeoutExpired:
            show("timeout")
        """,
        ["1.0 b", "2.0 0 3", "3.0 timeout"],
    ),
    "a subprocess of asyncio": (
        """
        async def wait():
            child = await asyncio.create_subprocess_exec("sh", "-c", "sleep 1; cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            show((await child.communicate(b"x"))[0], child.returncode)
        asyncio.run(wait())
        """,
        ["1.0 b'x' 0"],
    ),
    "each start method": (
        """
        for method in ("fork", "spawn", "forkserver"):
            with ProcessPoolExecutor(2, multiprocessing.get_context(method)) as pool:
                results = list(pool.map(double, [1, 2]))
            show(results)
        """,
        ["1.0 [2, 4]", "2.0 [2, 4]", "3.0 [2, 4]"],
    ),
    "threads": (
        """
        with ThreadPoolExecutor(3) as pool:
            show(sum(pool.map(double, range(6))))
        show(threading.Event().wait(0.5))
        """,
        ["2.0 30", "2.5 False"],
    ),
    "signals": (
        """
        signal.signal(signal.SIGALRM, lambda *_: show("alarm"))
        signal.alarm(1)
        signal.pause()
        if (child := os.fork()) == 0:
            os.setsid()
            time.sleep(100)
        time.sleep(1)
        os.killpg(child, signal.SIGTERM)
        show(os.waitpid(child, 0)[1])
        """,
        ["1.0 alarm", "2.0 15"],
    ),
    "a lock on a file": (
        """
        child = os.fork()
        with open("lock", "w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            print(int(time.monotonic() - began))
            time.sleep(1)
        os.wait() if child else os._exit(0)
        """,
        ["0", "1"],
    ),
    "libraries that look at the machine": (
        """
        import ctypes.util, uuid
        os.symlink("/run/target", "link")
        show(ctypes.util.find_library("c"), uuid.uuid1() != uuid.uuid1(), os.readlink("link"), os.path.realpath("."))
        """,
        ["0.0 libc.so.6 True /run/target /srv/host"],
    ),
    "a busy poll": (
        """
        while time.monotonic() < began + 0.01:
            select.select([], [], [], 0)
        os.closerange(3, 100_000)
        time.sleep(1)
        show(os.cpu_count(), socket.gethostname(), os.environ["HOSTNAME"], time.gmtime().tm_year)
        """,
        ["1.0 2 a a 2026"],
    ),
}


@pytest.mark.smoke("fork and wait")
@pytest.mark.parametrize("name", CASES)
def test_a_program_runs_in_virtual_time_and_repeats(script, name):
    body, expected = CASES[name]
    hosts = {"a": script(PRELUDE.format(textwrap.indent(textwrap.dedent(body), "    ")))}
    record = play(hosts)
    assert (printed(record), record.errors) == (expected, ())
    assert play(hosts).digest == record.digest


def test_each_start_has_its_own_entropy_and_clock_even_in_an_installed_module(script, tmp_path, monkeypatch):
    packages = tmp_path / "site-packages"
    packages.mkdir()
    (packages / "identity.py").write_text("import os, time, pure\nTOKEN, TIME = os.urandom(8).hex(), round(time.time() % 100)")
    (packages / "uses_identity.py").write_text("from identity import *")
    (packages / "configured.py").write_text("import os\nMODE = os.environ.get('MODE')")
    (packages / "pure.py").write_text("")
    monkeypatch.syspath_prepend(packages)
    source = """
        import os, random, sys, time
        before = [name for name in ("pure", "identity", "uses_identity", "configured") if name in sys.modules]
        os.environ["MODE"] = "set"
        import configured, uses_identity
        print(uses_identity.TOKEN, random.random(), uses_identity.TIME, configured.MODE, *before)
        time.sleep(100)
    """
    program = script(source)
    rows = [line.split() for line in printed(play({"a": program, "b": program}, Inject(1.0, faults.Kill(target="a", duration=1.0))))]
    assert len({row[0] for row in rows}) == len({row[1] for row in rows}) == 3
    assert [row[2:] for row in rows] == [[second, "set", "pure"] for second in "002"]


def test_an_edited_module_is_used_by_the_next_run(script, tmp_path):
    hosts = {"a": script("import helper")}
    for text in ("first", "other"):
        (tmp_path / "project/helper.py").write_text(f"print({text!r})")
        assert printed(play(hosts)) == [text]


def test_an_executable_on_the_path_can_be_the_target():
    assert printed(play({"a": app("date", args=["+%Y %Z"], process=True)})) == ["2026 UTC"]


def test_a_shell_script_and_a_console_script_can_be_the_target(script):
    assert printed(play({"a": script('sleep 1; exec python -c "print(1, $1)"', "start.sh", args=["2"])})) == ["1 2"]
    pytest.importorskip("django")
    (line,) = printed(play({"a": app("django-admin", args=["--version"], process=True)}))
    assert line[0].isdecimal()


ORPHAN = """
import ctypes, os, sys, time
def look(pid):
    seen = [os.path.exists(f"/proc/{pid}"), str(pid) in os.listdir("/proc")]
    for send in (os.kill, os.killpg):
        try:
            seen.append(send(pid, 0) is None)
        except ProcessLookupError:
            seen.append(False)
    return set(seen)
def start_family():
    if os.fork() == 0:
        os.setsid()
        time.sleep(1)
        os._exit(7)
    time.sleep(float(sys.argv[1]))
    os._exit(0)
if "subreaper" in sys.argv:
    ctypes.CDLL(None).prctl(36, 1)
grandchild = (os.fork() or start_family()) + 1
for pause in (0.7, 1, 1):
    time.sleep(pause)
    print(*look(grandchild))
if "subreaper" in sys.argv:
    print(os.waitpid(grandchild, 0)[1] >> 8)
"""


@pytest.mark.parametrize(
    ("args", "expected"),
    [(["0"], "True False False"), (["2"], "True True False"), (["0", "subreaper"], "True True True 7")],
    ids=["a daemon", "a zombie whose parent ends", "an adopted zombie"],
)
def test_an_orphan_is_gone_once_it_ends_unless_a_process_of_the_host_has_adopted_it(script, args, expected):
    assert printed(play({"a": script(ORPHAN, args=args)})) == expected.split()


SUPERVISOR = """
import os, signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: (print("stops"), sys.exit(0)))
while True:
    if os.fork() == 0:
        time.sleep(100)
    print("child ended with", os.wait()[1], "at", round(time.time() % 100))
"""


def test_a_fault_kills_one_child_and_a_graceful_stop_reaches_the_parent(script):
    actions = Inject(1.0, faults.KillChild(target="a")), Inject(2.0, faults.GracefulStop(target="a"))
    assert printed(play({"a": script(SUPERVISOR)}, *actions)) == ["child ended with 9 at 1", "stops"]


def test_a_host_without_children_is_not_hit(script):
    record = play({"a": script("import time; time.sleep(100)")}, Inject(1.0, faults.KillChild(target="a")))
    assert [strike.effect for strike in record.strikes] == ["nothing"]


def test_pauses_and_clock_faults_apply(script):
    program = script("import time\nfor _ in range(2): time.sleep(1); print(round(time.time() % 3600))")
    actions = Inject(0.5, faults.Pause(target="a", duration=1.5)), Inject(2.5, faults.ClockJump(target="a", seconds=100.0))
    assert printed(play({"a": program}, *actions)) == ["2", "103"]
