"""A call that escapes to the real system raises an error at its line, or is counted."""

import ctypes
import fcntl
import importlib
import os
import posix
import sqlite3
import sys

import pytest
import trio
from sim_worlds import gossip, open_world

from killpoint.properties.history import Incident
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.interpose.escapes import VARIABLE
from killpoint.sim.scenario import Scenario, operation
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run

LIBC = ctypes.CDLL(None)
MAKES_DIRECTORY = LIBC.mkdir
PROTOTYPES = {"mkfifo": ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_char_p, ctypes.c_uint)(("mkfifo", LIBC))}


def creates(*arguments):
    return sys.modules["_io"].FileIO(*arguments)  # C code that is not interposed


def play(act, *, seconds=1.0):
    async def program(host):
        await trio.sleep(0.1)
        act()
        host.observe(went_on=True)
        await trio.sleep_forever()

    with open_world(gossip, program) as world:
        world.advance(seconds)
        incidents = [event for event in world.event_log.history if isinstance(event, Incident) and event.kind in ("crash", "escape")]
        return incidents, world.machines["n2"].observed.get("went_on"), world.event_log.digest.hexdigest()


ESCAPES = {
    "sqlite3.connect": lambda folder: sqlite3.Connection(folder / "x.db").close(),
    "open": lambda folder: creates(str(folder / "x"), "w").close(),
    "os.truncate": lambda folder: posix.ftruncate(-1, 0),
    "ctypes: symlink": lambda folder: ctypes.CDLL(None).symlink(b"nothing", bytes(folder / "x")),
    "ctypes: mkdir": lambda folder: MAKES_DIRECTORY(bytes(folder / "x"), 0o755),
    "ctypes: mkfifo": lambda folder: PROTOTYPES["mkfifo"](bytes(folder / "x"), 0o600),
    "ctypes: creat": lambda folder: ctypes.cast(LIBC.creat, ctypes.CFUNCTYPE(ctypes.c_long, ctypes.c_char_p, ctypes.c_short))(
        bytes(folder / "x"), 0
    ),
    "os.putenv": lambda folder: os.putenv("KILLPOINT_TEST", "x"),
    "fcntl.flock": lambda folder: fcntl.flock(0, fcntl.LOCK_UN),
}


@pytest.mark.parametrize("event", ESCAPES)
def test_an_escape_is_an_error_at_its_line_and_does_not_happen(event, tmp_path, monkeypatch):
    monkeypatch.delenv(VARIABLE, raising=False)
    before = os.getcwd(), os.environ.get("KILLPOINT_TEST")
    (crash,), went_on, digest = play(lambda: ESCAPES[event](tmp_path))
    assert crash.detail["error"] == "EscapeError"
    assert crash.detail["message"].startswith(f"{event}(")
    assert "this call escapes from the simulated host n2" in crash.detail["message"]
    assert ("call `sqlite3.connect`" in crash.detail["message"]) is (event == "sqlite3.connect")
    assert "test_sim_escapes.py" in crash.detail["where"]
    assert not went_on
    assert list(tmp_path.iterdir()) == []
    assert (os.getcwd(), os.environ.get("KILLPOINT_TEST")) == before
    assert play(lambda: ESCAPES[event](tmp_path))[2] == digest


def test_the_warn_policy_allows_an_escape_and_records_it_once_per_line(tmp_path, monkeypatch):
    monkeypatch.setenv(VARIABLE, "warn")
    (escape,), went_on, _ = play(lambda: [sqlite3.Connection(tmp_path / "x.db").close() for _ in range(3)])
    assert went_on
    assert (tmp_path / "x.db").exists()
    assert (escape.kind, escape.host, escape.detail["what"]) == ("escape", "n2", "sqlite3.connect")
    assert "test_sim_escapes.py" in escape.detail["where"]


@pytest.mark.parametrize(
    "act",
    [
        lambda: sqlite3.connect(":memory:").close(),
        lambda: importlib.import_module("wave"),
        lambda: creates(__file__).close(),
        lambda: ctypes.CDLL(None).rename and LIBC.strlen(b"abc"),
        lambda: ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_char_p)(("strlen", LIBC))(b"abc"),
        lambda: os.listdir(os.path.dirname(os.__file__)),
    ],
)
def test_reading_code_imports_and_in_memory_databases_are_not_escapes(act, monkeypatch):
    monkeypatch.delenv(VARIABLE, raising=False)
    sys.modules.pop("wave", None)
    incidents, went_on, _ = play(act)
    assert (incidents, went_on) == ([], True)


@pytest.mark.parametrize("elsewhere", [False, True])
def test_writing_bytecode_caches_is_not_an_escape(elsewhere, tmp_path, monkeypatch):
    monkeypatch.delenv(VARIABLE, raising=False)
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    monkeypatch.setattr(sys, "pycache_prefix", str(tmp_path / "compiled") if elsewhere else None)
    (tmp_path / "imported_late.py").write_text("")
    monkeypatch.syspath_prepend(tmp_path)
    incidents, went_on, _ = play(lambda: importlib.import_module("imported_late"))
    del sys.modules["imported_late"]
    assert (incidents, went_on) == ([], True)
    (kept,) = tmp_path.rglob("imported_late.*.pyc")
    assert (kept.parent.name == "__pycache__") is not elsewhere


def test_outside_of_hosts_nothing_is_an_escape(tmp_path):
    play(lambda: None)
    sqlite3.connect(tmp_path / "x.db").close()
    assert (tmp_path / "x.db").exists()


def test_escapes_are_counted_in_the_summary(tmp_path, monkeypatch):
    monkeypatch.setenv(VARIABLE, "warn")

    async def program(host):
        sqlite3.Connection(tmp_path / "x.db").close()
        await trio.sleep_forever()

    class Escaping(Scenario):
        """A scenario whose host escapes to the real system."""

        hosts = {"n1": program}
        calm = 0.1

        @operation()
        async def nothing(self, client):
            pass

    tally = Tally()
    for seed in range(3):
        tally.add(run(Schedule(scenario="x", seed=seed), Escaping))
    assert list(tally.escapes.values()) == [3]
    assert any("Hosts reached the real world in 3 of 3 runs: sqlite3.connect at" in warning for warning in tally.warnings)


@pytest.mark.parametrize(
    ("folder", "source", "escapes"),
    [
        ("site-packages", "os.environ['KILLPOINT_TEST'] = 'x'\nos.environ.pop('KILLPOINT_TEST')", False),
        ("site-packages", "(lambda: os.putenv('KILLPOINT_TEST', 'x'))()", True),
        ("project", "os.putenv('KILLPOINT_TEST', 'x')", True),
    ],
)
def test_only_the_body_of_an_installed_module_may_set_environment_variables(folder, source, escapes, tmp_path, monkeypatch):
    monkeypatch.delenv(VARIABLE, raising=False)
    (tmp_path / folder).mkdir()
    (tmp_path / folder / "sets_variable.py").write_text(f"import os\n{source}\n")
    monkeypatch.syspath_prepend(tmp_path / folder)
    incidents, _, _ = play(lambda: importlib.import_module("sets_variable"))
    sys.modules.pop("sets_variable", None)
    assert [incident.detail["error"] for incident in incidents] == ["EscapeError"] * escapes
