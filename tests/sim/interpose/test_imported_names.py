"""Names that a module imported from the standard library are simulated in a host, and are the originals between steps."""

import importlib
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest
import trio

from killpoint.sim.world import World

SOURCE = """
from _thread import start_new_thread
from os import pipe, read, rename, write
from socket import socket, socketpair

class Store:
    class Backend:
        move = rename

def use():
    reader, writer = pipe()
    start_new_thread(write, (writer, b"piped"))
    left, right = socketpair()
    left.send(b"paired")
    with socket() as server:
        server.bind(("127.0.0.1", 80))
        assert isinstance(server, socket)
    open("a", "w").close()
    Store.Backend().move("a", "b")
    return read(reader, 9), right.recv(9)
"""


@pytest.fixture
def library(tmp_path, monkeypatch):
    (tmp_path / "by_name.py").write_text(SOURCE)
    monkeypatch.syspath_prepend(tmp_path)
    yield "by_name"
    del sys.modules["by_name"]


def run(program):
    world = World({"n1": program}, trace=True)
    world.boot()
    world.advance(1)
    return [event.detail for event in world.event_log.trace if event.kind == "crash"]


@pytest.mark.parametrize("imported", ["before the run", "by the host"])
def test_imported_names_work_in_each_run_and_are_restored_after_it(library, imported):
    if imported == "before the run":
        importlib.import_module(library)
    results = []
    for _ in range(2):
        assert run(lambda host: results.append(importlib.import_module(library).use())) == []
        module = sys.modules[library]
        assert module.rename is os.rename
        assert vars(module.Store.Backend)["move"] is os.rename
        assert module.pipe is os.pipe
        assert module.socket is sys.modules["socket"].socket
    assert results == [(b"piped", b"paired")] * 2


def snapshot():
    found = {}
    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] in sys.stdlib_module_names:
            for key, value in vars(module).items():
                if callable(value):
                    found[name, key] = value
                if isinstance(value, type):
                    found.update({(name, key, member): each for member, each in vars(value).items() if callable(each)})
    return found


def test_a_run_leaves_every_function_of_the_standard_library_as_it_was():
    before = snapshot()
    assert run(lambda host: time.sleep(0.1)) == []
    after = snapshot()
    assert [key for key, value in before.items() if after[key] is not value] == []


def test_a_wrapper_that_calls_trio_too_early_runs_once_and_gets_advice():
    starts = []

    def program(host):
        starts.append(Path("x").write_text("x"))
        return trio.sleep_until(trio.current_time() + 1)

    (crash,) = run(program)
    assert starts == [1]
    assert "make the program an `async def`" in str(crash)


FINALIZED_AT_EXIT = """
from os import write
from killpoint.sim.world import World
message = b"closed"
class Resource:
    def __del__(self):
        write(1, message)
resource = Resource()
world = World({"n1": lambda host: None})
world.boot()
world.advance(1.0)
"""


@pytest.mark.medium
def test_a_finalizer_at_exit_still_sees_the_globals_of_its_module():
    done = subprocess.run([sys.executable, "-c", FINALIZED_AT_EXIT], capture_output=True, text=True, check=True)
    assert (done.stdout, done.stderr) == ("closed", "")
