"""The commands work under an imitation of macOS.  On Windows and on an unknown Python, each works or says why not."""

import os
import re
import shutil
import subprocess
import sys
import tomllib

import pytest

pytest.importorskip("mypy")

from project_files import ROOT
from typeshed_names import list_missing_names

from killpoint.sim.base.platform import PYTHON

SYSTEM_MODULES = "errno fcntl mmap os posix resource select selectors signal socket _socket termios time"

MISSING = {module: list_missing_names(module, "darwin") for module in SYSTEM_MODULES.split()}

# Each is a sitecustomize module, so that child processes are changed too.
MACOS = f"""
from macos_imitation import hide, imitate
imitate({MISSING!r})
"""
WINDOWS = f"""{MACOS}
import sys, trio  # which has its own back end there
sys.modules["fcntl"] = sys.modules["resource"] = None
hide("select", *{list_missing_names("select", "win32")})
hide("os", "fork", "forkpty", "O_ACCMODE")
hide("signal", "SIGKILL", "SIGSTOP", "SIGALRM", "setitimer")
"""
NEWER = """
import sys, trio, msgspec  # these choose their code by the real version
sys.version_info = (3, 99, 0, "final", 0)
"""
UNKNOWN_PYTHONS = {
    "Python 3.99": NEWER,
    "pypy": "import sys, trio; sys.implementation.name = 'pypy'",
    "a free-threaded build": "import sysconfig; sysconfig.get_config_vars()['Py_GIL_DISABLED'] = 1",
    "a 32-bit build": "import sys; sys.maxsize = 2**31 - 1",
}
IMPORT_EACH = """
import ctypes, importlib, sys
from killpoint.sim.base.platform import UnsupportedPlatformError

def fail_on_access(event, arguments):
    if event in ("ctypes.cdata", "ctypes.dlsym", "gc.get_referents"):
        sys.exit(f"{name} caused {event} before it checked the interpreter")

sys.addaudithook(fail_on_access)
for name in sys.argv[1:]:
    try:
        importlib.import_module(name)
    except UnsupportedPlatformError:
        continue
    sys.exit(f"{name} does not check the interpreter")
"""
HISTORY = "{:process 0, :type :invoke, :f :read, :value nil}\n{:process 0, :type :ok, :f :read, :value 1}\n"
SOCKETS = """
import selectors, socket, trio
from killpoint import Scenario, faults, operation

async def serve(host):
    async def echo(stream):
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        with selectors.DefaultSelector() as selector:
            selector.register(stream.socket.fileno(), selectors.EVENT_WRITE)
            assert selector.select(0)
        await stream.send_all(b"x")
    await trio.serve_tcp(echo, 7000)

class Echo(Scenario):
    hosts = {"n1": serve}

    @operation()
    async def ask(self, client):
        await trio.sleep(0.01)
        return await (await trio.open_tcp_stream("n1", 7000)).receive_some()
"""
MARKED = """
import asyncio, pytest

@pytest.mark.killpoint(examples=2)
def test_streams():
    async def main():
        async with await asyncio.start_server(lambda reader, writer: writer.close(), "127.0.0.1", 7000):
            reader, writer = await asyncio.open_connection("127.0.0.1", 7000)
            assert await reader.read() == await asyncio.to_thread(bytes)
            writer.close()
    asyncio.run(main())
"""
PARALLEL = """
import killpoint
from echo import Echo

TestEcho = killpoint.machine(Echo).TestCase

def test_sweep():
    killpoint.check_crashes("script.py", jobs=2)

def test_sample():
    assert len(killpoint.sample(Echo, runs=2, jobs=2).runs) == 2
"""
SCRIPT = """
import os, shutil, signal, sqlite3, tempfile

def main():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    signal.raise_signal(signal.SIGUSR1)
    assert signal.sigwait([signal.SIGUSR1]) == signal.SIGUSR1
    with tempfile.NamedTemporaryFile(dir=".") as file:
        os.fsync(file.fileno())
        shutil.copy2(file.name, "copy")
    sqlite3.connect("copy").execute("create table item (n)")

def check():
    sqlite3.connect("copy").execute("select * from sqlite_master")
"""


@pytest.fixture
def run_on(tmp_path):
    (tmp_path / "history.edn").write_text(HISTORY)
    (tmp_path / "echo.py").write_text(SOCKETS)
    (tmp_path / "test_marked.py").write_text(MARKED)
    (tmp_path / "script.py").write_text(SCRIPT)
    shutil.copy(ROOT / "tests/project/macos_imitation.py", tmp_path)

    def run(system, line):
        (tmp_path / "sitecustomize.py").write_text(system)
        environment = os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, [str(tmp_path), os.environ.get("PYTHONPATH")]))}
        command, *arguments = line.split()
        program = [sys.executable, "-c", LAUNCH.format(command=command)]
        return subprocess.run([*program, *arguments], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    return run


LAUNCH = """
import sys
from importlib.metadata import entry_points
sys.exit(entry_points(group="console_scripts")[{command!r}].load()())
"""


@pytest.mark.smoke
@pytest.mark.slow
def test_every_export_and_the_first_example_work_without_the_names_that_only_linux_has(run_on, tmp_path):
    example = re.search(r"```python\n(.*?)```", (ROOT / "README.md").read_text(encoding="utf-8"), re.DOTALL)[1]
    (tmp_path / "test_readme.py").write_text(f"from killpoint import *\n{example}")
    done = run_on(MACOS, "pytest test_readme.py --killpoint-seed=1")
    assert "Linearizable(Register) fails" in done.stdout, done.stdout + done.stderr
    assert "confirmed in a fresh process" in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        "killpoint explore civictrust --examples 2 --seed 1",
        "killpoint explore shardex --examples 2 --seed 1",
        "killpoint explore echo.py:Echo --examples 2 --seed 1",
        "killpoint crashes script.py --jobs 1",
        "pytest test_marked.py --killpoint-seed=1",
    ],
)
def test_the_simulator_runs_without_the_names_that_only_linux_has(run_on, line):
    done = run_on(MACOS, line)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "note [guard-off]" in done.stdout


@pytest.mark.slow
def test_the_calls_that_only_macos_makes_work_or_are_refused(run_on, tmp_path):
    shutil.copy(ROOT / "tests/project/macos_programs.py", tmp_path)
    done = run_on(MACOS, "pytest macos_programs.py --killpoint-seed=1")
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "is_serial"),
    [
        pytest.param("killpoint explore echo.py:Echo --examples 4 --seed 1 --jobs 2", False, id="explore"),
        pytest.param("killpoint crashes script.py --jobs 2", True, id="crashes"),
        pytest.param("pytest test_parallel.py -k Echo --killpoint-jobs=2 --killpoint-examples=20", True, id="machine"),
        pytest.param("pytest test_parallel.py -k sweep", True, id="sweep"),
        pytest.param("pytest test_parallel.py -k sample", True, id="sample"),
    ],
)
def test_on_macos_parallel_work_is_not_forked(run_on, tmp_path, line, is_serial):
    (tmp_path / "test_parallel.py").write_text(PARALLEL)
    done = run_on(MACOS, line)
    assert done.returncode == 0, done.stdout + done.stderr
    assert not (tmp_path / "forks.log").exists()
    assert ("forking is safe only on Linux" in done.stdout + done.stderr) == is_serial


@pytest.mark.parametrize(
    ("module", "missing", "present"),
    [("os", "fdatasync", "fsync"), ("os", "O_DIRECT", "O_DIRECTORY"), ("select", "epoll", "poll"), ("socket", "AF_PACKET", "AF_UNIX")],
)
def test_typeshed_gives_the_functions_constants_classes_and_imports_that_macos_lacks(module, missing, present):
    names = list_missing_names(module, "darwin")
    assert missing in names
    assert present not in names


@pytest.mark.parametrize("line", ["killpoint explore civictrust", "killpoint replay x.json"])
def test_on_windows_a_command_that_cannot_work_says_so_in_one_sentence(run_on, line):
    done = run_on(WINDOWS, line)
    assert done.returncode == 3
    assert done.stderr.endswith("needs Linux or macOS; on Windows, run it under WSL\n")
    assert done.stderr.count("\n") == 1


@pytest.mark.medium
@pytest.mark.parametrize("line", ["civictrust status", "shardex verify index", "statehoused"])
def test_on_windows_the_bundled_systems_say_so_in_one_sentence(run_on, line):
    done = run_on(WINDOWS, line)
    assert (done.returncode, done.stderr.count("\n")) == (3, 1), done.stderr
    assert "WSL" in done.stderr


@pytest.mark.medium
@pytest.mark.parametrize(
    ("line", "code"),
    [("check history.edn --model register --html o.html", 1), ("convert history.edn o.jsonl --to jsonl", 0), ("check no --model kv", 3)],
)
def test_on_windows_recorded_histories_are_checked(run_on, line, code):
    done = run_on(WINDOWS, f"killpoint {line}")
    assert (done.returncode, "Traceback" in done.stderr, "WSL" in done.stderr) == (code, False, False), done.stderr


@pytest.mark.medium
@pytest.mark.parametrize("python", UNKNOWN_PYTHONS)
def test_an_unknown_python_is_refused_in_one_sentence(run_on, python):
    done = run_on(UNKNOWN_PYTHONS[python], "killpoint explore civictrust")
    assert (done.returncode, done.stderr.count("\n")) == (3, 1), done.stderr
    assert f"needs CPython 3.{PYTHON[1]} (64-bit, with the GIL), and this is {python}:" in done.stderr


@pytest.mark.medium
def test_on_an_unknown_python_recorded_histories_are_checked(run_on):
    done = run_on(NEWER, "killpoint check history.edn --model register --html o.html")
    assert (done.returncode, done.stderr) == (1, "")


def test_on_an_unknown_python_every_module_that_uses_interpreter_internals_refuses_before_it_touches_them():
    internals = re.compile(r"pythonapi|from_address|get_referents\(vars|modules\[._frozen_importlib")
    files = [path for folder in ("sim", "killpoint/explore", "killpoint/real") for path in sorted((ROOT / folder).rglob("*.py"))]
    users = [path.relative_to(ROOT).with_suffix("") for path in files if internals.search(path.read_text(encoding="utf-8"))]
    names = ["killpoint." + ".".join(path.parts).removeprefix("killpoint.") for path in users]
    assert len(names) > 10
    done = subprocess.run([sys.executable, "-c", NEWER + IMPORT_EACH, *names], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_the_accepted_python_is_the_one_that_the_package_claims():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    claimed = [each.rpartition(" ")[2] for each in project["classifiers"] if "Python :: 3." in each]
    assert claimed == [f"3.{PYTHON[1]}"] == (ROOT / ".python-version").read_text().split()
