"""`killpoint.app` behaves in a real run as in a simulation, and its files stay in the host's folder.

The apps use only absolute paths below `tmp_path`, so that a failing test cannot write anywhere else.
"""

import json
import os
import subprocess
import sys
from textwrap import dedent

import pytest

from killpoint.explore.catalog import find_scenario
from killpoint.properties.history import Incident
from killpoint.real.run import run_for_real
from killpoint.sim.faults import Kill
from killpoint.sim.faults.membership import AddHost, RollingRestart
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="hosts need their own loopback addresses")]

SCENARIO = """
import os, time
from killpoint import Scenario, app, operation

BASE = os.path.dirname(__file__) + "/machine"
{prelude}

class Apps(Scenario):
    calm = 0.1
    clients = 1

    @operation(final=True, timeout=40)
    def wait(self, client):
        {wait}

{body}
"""


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Write a source file into a folder on the import path."""
    monkeypatch.syspath_prepend(tmp_path)

    def write(name, source):
        (tmp_path / name).write_text(dedent(source))

    yield write
    for name, module in list(sys.modules.items()):
        if str(getattr(module, "__dict__", {}).get("__file__")).startswith(str(tmp_path)):
            del sys.modules[name]


def load(tmp_path, body, prelude="", wait="pass"):
    body = "\n".join(f"    {line}" for line in dedent(body).splitlines())
    (tmp_path / "apps_scenario.py").write_text(SCENARIO.format(prelude=dedent(prelude), body=body, wait=wait))
    return f"{tmp_path}/apps_scenario.py:Apps"


def crashes(record):
    return {event.host: event.detail for event in record.history if isinstance(event, Incident) and event.kind == "crash"}


ASK = """
import json, socket

def ask(host):
    for _ in range(300):
        try:
            with socket.create_connection((host, 7000), timeout=5) as connection:
                return connection.makefile().read()
        except OSError:
            time.sleep(0.05)
"""

SERVE = """
import socket

def serve(answer):
    with socket.create_server(("0.0.0.0", 7000)) as listener:
        while True:
            with listener.accept()[0] as connection:
                connection.sendall(answer.encode())
"""

FILE_CALLS = """
import contextlib, glob, io, json, os, pathlib, shutil, socket, sqlite3, tempfile
from pathlib import Path

base = os.environ["BASE"]
seen = [os.getcwd(), str(Path.home()), tempfile.gettempdir().strip("/"), Path(base, "etc/x.conf").read_text()]
with open(f"{base}/data/a", "w") as file:
    file.write("a")
    seen += [file.name, isinstance(file.buffer.raw, io.FileIO)]
with io.FileIO(f"/../..{base}/data/b", "w") as file:
    file.write(b"b")
Path("../escaped").write_text("c")
os.symlink("..", "up")
seen.append(Path("up/escaped").read_text())
os.chdir(f"{base}/data")
os.makedirs("d/e")
os.replace("b", f"{base}/data/d/e/b")
os.symlink(f"{base}/data/d", "link")
os.link(f"{base}/data/a", "link/hard")
shutil.copytree(f"{base}/data/d", f"{base}/copy")
shutil.move(f"{base}/copy/hard", f"{base}/moved")
seen += [os.getcwd(), os.readlink("link"), os.path.realpath("link/e/.."), sorted(glob.glob(f"{base}/*/e/*"))]
seen += [sorted(map(str, Path(base).rglob("b"))), sorted(top for top, _, _ in os.walk(base)), sorted(map(os.fsdecode, os.listdir(b".")))]
shutil.rmtree(f"{base}/copy")
with tempfile.TemporaryDirectory(dir=base) as folder, tempfile.NamedTemporaryFile(dir=folder) as file:
    seen.append(os.path.exists(file.name) and file.name.startswith(base))
for name in (f"{base}/one.db", f"file:{base}/two.db?mode=rwc"):
    with contextlib.closing(sqlite3.connect(name, uri=name.startswith("file:"))) as db:
        db.execute("create table t (x)")
with contextlib.closing(sqlite3.connect(f"{base}/one.db")) as db:
    db.execute("attach ? as other", (f"{base}/three.db",))
    db.execute("create table other.t (x)")
for path in (f"{base}/missing", f"{base}/missing/x", os.path.dirname(__file__) + "/real.txt"):
    try:
        open(path)
    except FileNotFoundError as error:
        seen.append([error.filename, os.access(path, os.R_OK)])
with open(os.devnull, "w") as null, open("/dev/zero", "rb") as zero, open(__file__) as code:
    seen += [null.write("x"), len(zero.read(3)), "seen" in code.read(), sorted(os.listdir(base))]

here = Path(__file__).parent
seen += [(here / "templates/page.html").read_text(), os.listdir(here / "templates"), [path.name for path in here.glob("*/*.html")]]
(here / "templates/own.txt").write_text("")
seen.append(sorted(entry.name for entry in os.scandir(here / "templates")))

from serving import serve
serve(json.dumps(seen))
"""


def run_both_ways(reference, actions, folder):
    """Return the results of the operations in a simulation and in a real run."""
    schedule, scenario = Schedule(reference, 1, actions, budget="unlimited"), find_scenario(reference)
    records = run(schedule, scenario), run_for_real(schedule, scenario, folder, reference=reference)
    assert [crashes(record) for record in records] == [{}, {}]
    return [json.loads(record.history.operations[-1].result) for record in records]


@pytest.mark.real_time
@pytest.mark.smoke
def test_file_calls_give_the_results_of_a_simulation_and_stay_in_the_folder(write, tmp_path):
    write("serving.py", SERVE)
    write("calls.py", FILE_CALLS)
    write("real.txt", "not code, so the app cannot see it")
    (tmp_path / "templates").mkdir()
    write("templates/page.html", "hello")
    body = 'hosts = {"a": app("calls.py", env={"BASE": BASE}, files={f"{BASE}/etc/x.conf": "x", f"{BASE}/data/": ""})}'
    simulated, real = run_both_ways(load(tmp_path, body, ASK, 'return ask("a")'), (), tmp_path / "run")
    assert real == simulated
    assert not (tmp_path / "machine").exists()
    assert real[-4:] == ["hello", ["page.html"], ["page.html"], ["own.txt", "page.html"]]
    assert not (tmp_path / "templates/own.txt").exists()
    disk = tmp_path / "run/a/disk"
    assert (disk / "escaped").exists()
    assert sorted(os.listdir(f"{disk}{tmp_path}/machine")) == ["data", "etc", "moved", "one.db", "three.db", "two.db"]  # noqa: PTH208


STATE = """
import asyncio, json, os, sys, trio
from pathlib import Path
from serving import serve

MODE = os.environ.get("MODE")

def describe():
    config = Path(os.environ["CONFIG"])
    initial = config.read_text()
    config.write_text("changed")
    return json.dumps([sys.argv, dict(os.environ), sys.path, MODE, initial if os.environ["HOSTNAME"] == "spare" else None])

def main():
    serve(describe())

async def on_trio():
    answer = describe()
    await trio.serve_tcp(lambda stream: stream.send_all(answer.encode()), 7000)

if __name__ == "__main__":
    main()
"""


@pytest.mark.real_time
def test_each_kind_of_target_gets_the_process_state_of_a_simulation(write, tmp_path, monkeypatch):
    monkeypatch.setenv("NOT_INHERITED", "1")
    monkeypatch.setattr(sys, "path", [os.path.abspath(entry) for entry in sys.path])  # noqa: PTH100
    write("serving.py", SERVE)
    write("state.py", STATE)
    prelude = """
import state  # without MODE

def make(target):
    return app(target, args=["-v"], env={"MODE": "m", "CONFIG": f"{BASE}/x"}, files={f"{BASE}/x": "initial"})
"""
    body = """
        hosts = {"function": make("state:main"), "trio": make("state:on_trio"), "module": lambda host: make("state")(host)}
        outsiders = {"script": make("state.py")}
        spares = {"spare": make("state:main")}
    """
    wait = 'return json.dumps([json.loads(ask(host)) for host in ("function", "trio", "module", "script", "spare")])'
    simulated, real = run_both_ways(load(tmp_path, body, ASK + prelude, wait), (Inject(0.1, AddHost()),), tmp_path / "run")
    assert real == simulated
    assert [("NOT_INHERITED" in env, mode) for _, env, _, mode, _ in real] == [(False, "m")] * 5
    assert not (tmp_path / "machine").exists()


@pytest.mark.real_time
@pytest.mark.parametrize(("version", "expected"), [("", "one++"), ("two", "two+")])
def test_initial_files_are_written_once_for_each_app(write, tmp_path, version, expected):
    write("serving.py", SERVE)
    source = """
        import json, os
        from serving import serve

        with open(os.environ["LOG"], "a+") as log:
            log.write("+")
            log.seek(0)
            text = log.read()
        serve(json.dumps(text))
    """
    write("count.py", source)
    prelude = 'def make(text):\n    return lambda host: app("count", env={"LOG": f"{BASE}/log"}, files={f"{BASE}/log": text})(host)'
    body = """
        hosts = {"a": make("one")}
        versions = {"two": {"a": make("two")}}
    """
    restart = RollingRestart(version=version) if version else Kill(target="a", duration=0.1)
    actions = Call(0.0, "c1", "wait"), Inject(2.0, restart), Call(3.0, "c1", "wait")
    assert run_both_ways(load(tmp_path, body, ASK + prelude, 'return ask("a")'), actions, tmp_path / "run") == [expected] * 2
    assert not (tmp_path / "machine").exists()


@pytest.mark.real_time
def test_a_write_that_is_not_redirected_is_refused_with_its_line(write, tmp_path):
    source = """\
        import _io, _socket, json, os, posix, socket
        from serving import serve

        kept, new = os.environ["KEPT"], os.environ["KEPT"] + ".new"
        refused = []
        for call in (
            lambda: posix.open(new, os.O_CREAT | os.O_WRONLY),
            lambda: _io.open(kept, "w"),
            lambda: posix.unlink(kept),
            lambda: posix.rename(kept, "stolen"),
            lambda: posix.mkdir("../new"),
            lambda: _socket.socket(socket.AF_UNIX).bind(new),
        ):
            try:
                call()
            except RuntimeError as error:
                refused.append(str(error))
        os.makedirs(os.path.dirname(new), exist_ok=True)
        with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
            server.bind(new)
            server.listen()
            client.connect(new)
        serve(json.dumps([refused, hash("a")]))
    """
    write("serving.py", SERVE)
    write("raw.py", source)
    write("kept", "kept")
    body = f'hosts = {{"a": app("raw.py", env={{"KEPT": "{tmp_path}/kept"}})}}\nhash_seed = 7'
    reference = load(tmp_path, body, ASK, 'return ask("a")')
    record = run_for_real(Schedule(reference, 1, ()), find_scenario(reference), tmp_path / "run", reference=reference)
    assert crashes(record) == {}
    refused, hashed = json.loads(record.history.operations[-1].result)
    assert len(refused) == 6
    assert all(f"at {tmp_path}/raw.py:{line} would write outside the folder of a" in text for line, text in enumerate(refused, 7))
    assert (tmp_path / "kept").read_text() == "kept"
    assert not (tmp_path / "kept.new").exists()
    assert hashed == int(subprocess.check_output([sys.executable, "-c", "print(hash('a'))"], env={**os.environ, "PYTHONHASHSEED": "7"}))
