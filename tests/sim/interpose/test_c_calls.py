"""C code that reaches real files, sockets or processes crashes its host with an error at the user's line."""

import ctypes
import importlib
import shutil
import sqlite3
import subprocess
import sys
import sysconfig
import threading
import time
from contextlib import closing, suppress
from pathlib import Path

import cffi
import pytest
import trio

from killpoint.properties.history import Incident
from killpoint.sim.interpose.c_code import c_calls
from killpoint.sim.interpose.escapes import VARIABLE
from killpoint.sim.world import World

pytestmark = pytest.mark.skipif(not c_calls.HOOKS.enabled, reason="the hooks need Linux")

SOURCE = r"""
#include <Python.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/eventfd.h>
#include <sys/socket.h>

static int finish(int descriptor) { return descriptor < 0 ? errno : close(descriptor); }
int create(const char *path) { return finish(open(path, O_WRONLY | O_CREAT, 0640)); }
int look(const char *path) { return finish(open(path, O_RDONLY)); }
int append(const char *path) { FILE *file = fopen(path, "a"); return file ? fclose(file) : errno; }
int spawn(const char *path) { return system("exit 0"); }
int network(const char *path) { return finish(socket(AF_INET, SOCK_STREAM, 0)); }
int event_loop(const char *path) { if (finish(eventfd(0, 0))) abort(); return 0; }
int (*table[])(const char *, mode_t) = {mkdir};
int indirect(const char *path) { return table[0](path, 0755); }

static PyObject *save(PyObject *module, PyObject *path) { return PyLong_FromLong(create(PyBytes_AsString(path))); }
static PyMethodDef methods[] = {{"save", save, METH_O}, {0}};
static PyModuleDef definition = {PyModuleDef_HEAD_INIT, "native", 0, 0, methods};
PyMODINIT_FUNC PyInit_native(void) { return PyModuleDef_Init(&definition); }
"""

FFI = cffi.FFI()
FFI.cdef("int mkdir(const char *, int); int symlink(const char *, const char *); int creat(const char *, int); int create(const char *);")
LIBC = FFI.dlopen(None)
SYMLINK = LIBC.symlink


@pytest.fixture(scope="module", params=[["-Wl,-z,lazy"], ["-fno-plt", "-Wl,-z,relro,-z,now"]], ids=["lazy", "read-only"])
def built(request, tmp_path_factory):
    if not shutil.which("cc") or not Path(sysconfig.get_path("include"), "Python.h").exists():
        pytest.skip("needs a C compiler and Python's headers")
    path = tmp_path_factory.mktemp("native") / "native.so"
    command = ["cc", "-shared", "-fPIC", *request.param, "-I", sysconfig.get_path("include"), "-o", path, "-xc", "-"]
    subprocess.run(command, input=SOURCE, text=True, check=True)
    return path


@pytest.fixture
def unloaded(built, tmp_path_factory):
    path = tmp_path_factory.mktemp("copy") / built.name
    path.write_bytes(built.read_bytes())
    return path


@pytest.fixture(autouse=True)
def _default_policy(monkeypatch):
    monkeypatch.delenv(VARIABLE, raising=False)


def play(act, *, on_trio=False):
    """Call `act` in a host.  Return the details of the crashes and escapes, and the results of `act`."""
    results = []

    def plain(host):
        time.sleep(0.1)
        with suppress(Exception):  # as a web server does around a request
            results.append(act())
        time.sleep(10)

    async def asynchronous(host):
        await trio.sleep(0.1)
        with suppress(Exception):
            results.append(act())
        await trio.sleep(10)

    world = World({"n1": asynchronous if on_trio else plain})
    try:
        world.boot()
        world.advance(1)
        return [
            event.detail for event in world.event_log.history if isinstance(event, Incident) and event.kind in ("crash", "escape")
        ], results
    finally:
        world.tear_down()


def assert_stopped(act, call, **options):
    (crash,), results = play(act, **options)
    assert crash["error"] == "EscapeError"
    assert crash["message"].startswith(f"{call}(")
    assert crash["where"].startswith(f"{__file__}:{act.__code__.co_firstlineno} in ")
    assert results == []
    assert sys.getprofile() is None
    return crash["message"]


@pytest.mark.parametrize("on_trio", [False, True])
@pytest.mark.parametrize(
    ("function", "call"),
    {"create": "open", "append": "fopen", "spawn": "system", "network": "socket", "event_loop": "eventfd", "indirect": "mkdir"}.items(),
)
def test_a_call_of_a_shared_library_stops_the_host_and_has_no_effect(built, tmp_path, function, call, on_trio):
    native = getattr(ctypes.CDLL(built), function)
    message = assert_stopped(lambda: str(native(bytes(tmp_path / "x"))), f"native: {call}", on_trio=on_trio)
    assert "pure-Python alternative" in message
    assert "process=True" in message
    assert list(tmp_path.iterdir()) == []
    assert native(bytes(tmp_path / "x")) == 0


def test_an_extension_that_the_host_imports_is_hooked(unloaded, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(unloaded.parent)
    message = assert_stopped(lambda: importlib.import_module("native").save(bytes(tmp_path / "x")), "native: open")
    del sys.modules["native"]
    assert str(tmp_path / "x") in message


@pytest.mark.parametrize("load", [ctypes.CDLL, FFI.dlopen])
def test_a_library_that_the_host_loads_is_hooked(unloaded, tmp_path, load):
    assert_stopped(lambda: str(load(str(unloaded)).create(bytes(tmp_path / "x"))), "native: open")


def test_cffi_calls_of_the_c_library_are_hooked_whenever_they_were_looked_up(tmp_path):
    path = bytes(tmp_path / "x")
    assert_stopped(lambda: str(LIBC.mkdir(path, 0o755)), "cffi: mkdir")
    assert_stopped(lambda: str(SYMLINK(b"nothing", path)), "cffi: symlink")
    assert list(tmp_path.iterdir()) == []
    assert (LIBC.mkdir(path, 0o755), SYMLINK(b"nothing", path), FFI.errno) == (0, -1, 17)


def test_reading_is_an_escape_only_if_the_host_has_the_file(built, tmp_path):
    native = ctypes.CDLL(built)
    assert play(lambda: [native.look(__file__.encode()), native.look(b"/missing"), native.append(b"/dev/null")]) == ([], [[0, 2, 0]])
    assert_stopped(lambda: Path("/settings").write_text("x") and str(native.look(b"/settings")), "native: open")


def test_the_warn_policy_lets_the_call_through_with_all_its_arguments(built, tmp_path, monkeypatch):
    monkeypatch.setenv(VARIABLE, "warn")
    native = ctypes.CDLL(built)
    (escape,), results = play(lambda: [native.create(bytes(tmp_path / name)) for name in ("x", "missing/x")])
    assert (escape["what"], results) == ("native: open", [[0, 2]])
    assert native.create(bytes(tmp_path / "y")) == 0
    assert (tmp_path / "x").stat().st_mode == (tmp_path / "y").stat().st_mode


def test_other_threads_get_the_real_function_while_a_world_is_driven(built, tmp_path):
    native, world, results = ctypes.CDLL(built), World({}), []
    thread = threading.Thread(target=lambda: results.append(native.create(bytes(tmp_path / "x"))))
    with world.drive:
        thread.start()
        thread.join()
    assert (results, (tmp_path / "x").exists()) == ([0], True)


@pytest.mark.skipif("_sqlite3" in sys.builtin_module_names, reason="SQLite is part of the executable")
@pytest.mark.parametrize(("journal", "call"), [("delete", "open"), ("wal", "pwrite")])
def test_a_sqlite_connection_from_before_the_run_cannot_write(tmp_path, journal, call):
    with closing(sqlite3.connect(tmp_path / "x.db", isolation_level=None, check_same_thread=False)) as connection:
        connection.executescript(f"pragma journal_mode = {journal}; pragma synchronous = off; create table t (x)")
        (crash,), _ = play(lambda: connection.execute("insert into t values (1)"))
        assert f": {call}(" in crash["message"]
        assert "call `sqlite3.connect` inside the host's program" in crash["message"]
        assert connection.execute("select count(*) from t").fetchone() == (0,)
