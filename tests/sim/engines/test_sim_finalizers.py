"""The finalizers of a dead program's objects never affect the real system, however and whenever the objects are freed."""

import gc
import logging
import os
import shutil
import subprocess
import sys
import tempfile
import warnings
import weakref
from contextvars import ContextVar
from pathlib import Path
from typing import ClassVar

import pytest
import trio
from sim_worlds import open_world
from trio._core._parking_lot import GLOBAL_PARKING_LOT_BREAKER

from killpoint.sim.faults import Kill
from killpoint.sim.scenario import Scenario, operation
from killpoint.sim.schedule import Boundary, Inject, Schedule
from killpoint.sim.session import run
from killpoint.sim.world import World

KEPT: list[object] = []
"""A service's global, which outlives the run."""
VARIABLE: ContextVar[object] = ContextVar("VARIABLE")
TRIED: list[str] = []


def reach_out(folder, what):
    """Try every side effect that a finalizer could have."""
    TRIED.append(what)
    for act in (
        lambda: print("leaked", what),
        lambda: sys.__stderr__.write("leaked"),
        lambda: os.write(1, b"leaked"),
        lambda: logging.getLogger("service").error("leaked %s", what),
        lambda: warnings.warn(f"leaked {what}", stacklevel=1),
        (folder / what).touch,
        (folder / f"folder-{what}").mkdir,
        lambda: shutil.copy(__file__, folder / f"copy-{what}"),
        lambda: subprocess.run(["touch", folder / f"process-{what}"], check=False),
        lambda: os.environ.__setitem__("KILLPOINT_LEAKED", what),
    ):
        try:
            act()
        except Exception:
            continue


class Closing:
    """Cleans up when it is freed, and may be part of a cycle."""

    def __init__(self, folder, what, *, cycle=False):
        self.folder, self.what = folder, what
        self.me = self if cycle else None

    def __del__(self):
        reach_out(self.folder, self.what)


def cleaning(folder, what):
    try:
        yield
    finally:
        reach_out(folder, what)


def leaving(folder):
    """Return a program that creates one object of each kind that has a finalizer."""

    async def program(host):
        VARIABLE.set(Closing(folder, "variable"))
        plain, cycle = Closing(folder, "plain"), Closing(folder, "cycle", cycle=True)
        begun, kept, ring = cleaning(folder, "generator"), cleaning(folder, "kept-generator"), [cleaning(folder, "ring")]
        ring.append(ring)
        for generator in (begun, kept, ring[0]):
            next(generator)
        KEPT.extend([Closing(folder, "global"), Closing(folder, "global-cycle", cycle=True), kept])
        weakref.finalize(plain, reach_out, folder, "call")
        weakref.finalize(KEPT[-2], reach_out, folder, "global-call")
        temporary = tempfile.TemporaryDirectory(), tempfile.NamedTemporaryFile()  # noqa: SIM115  # this tests its finalizer
        await trio.to_thread.run_sync(lambda: KEPT.append(Closing(folder, "thread")))
        Closing(folder, "garbage", cycle=True)
        del ring
        async with trio.open_nursery() as nursery:
            nursery.ballast = plain, cycle, temporary
            await trio.sleep_forever()

    return program


def scenario(folder):
    class Leaving(Scenario):
        hosts: ClassVar = {"n1": leaving(folder)}
        calm = 0.1

        @operation()
        async def nothing(self, client):
            pass

    return Leaving


@pytest.fixture(autouse=True)
def nothing_kept():
    yield
    KEPT.clear()
    TRIED.clear()


def test_no_finalizer_of_a_killed_or_a_living_host_leaves_the_simulation(tmp_path, capfd):
    run(Schedule("x", 1, (Inject(0.1, Kill(target="n1", duration=0.1)),)), scenario(tmp_path))
    assert {"variable", "plain", "cycle", "generator", "ring", "garbage"} <= set(TRIED)
    tried = len(TRIED)
    KEPT.clear()  # frees the objects long after the run
    gc.collect()
    assert len(TRIED) == tried
    assert list(tmp_path.iterdir()) == []
    assert "KILLPOINT_LEAKED" not in os.environ
    assert capfd.readouterr() == ("", "")


AT_EXIT = """
import sys, test_sim_finalizers as tests
from pathlib import Path
folder = Path(sys.argv[1])
if sys.argv[2] == "run":
    tests.run(tests.Schedule("x", 1), tests.scenario(folder))
else:
    world = tests.World({"n1": tests.leaving(folder)})
    world.boot()
    world.advance(1.0)
"""


@pytest.mark.medium
@pytest.mark.parametrize("what", ["run", "open world"])
def test_no_finalizer_escapes_at_interpreter_exit(tmp_path, what):
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(map(str, Path(__file__).parents[:2]))}
    command = [sys.executable, "-c", AT_EXIT, str(tmp_path), what]
    ended = subprocess.run(command, capture_output=True, text=True, env=environment, check=True)
    assert (ended.stdout, ended.stderr) == ("", "")
    assert list(tmp_path.iterdir()) == []


def test_no_finalizer_escapes_from_a_dropped_world(tmp_path, capfd):
    world = World({"n1": leaving(tmp_path)})
    world.boot()
    world.advance(1.0)
    del world
    gc.collect()
    assert list(tmp_path.iterdir()) == []
    assert capfd.readouterr() == ("", "")


def test_finalizers_outside_hosts_run_normally(tmp_path, capfd):
    mine, called = Closing(tmp_path, "mine"), Closing(tmp_path, "called")
    generator = cleaning(tmp_path, "my-generator")
    next(generator)
    weakref.finalize(called, print, "called")
    run(Schedule("x", 1), scenario(tmp_path))
    with open_world(leaving(tmp_path)) as world:
        world.advance(1.0)
        between = Closing(tmp_path, "between")
    TRIED.clear()
    assert list(tmp_path.iterdir()) == []
    del mine, called, between, generator
    assert sorted(TRIED) == ["between", "called", "mine", "my-generator"]
    assert {path.name for path in tmp_path.iterdir()} >= {"between", "called", "mine", "my-generator"}
    assert "called\n" in capfd.readouterr().out
    os.environ.pop("KILLPOINT_LEAKED")


def test_a_host_that_dies_with_a_lock_is_freed():
    async def holds(host):
        await trio.Lock().acquire()
        await trio.sleep_forever()

    before = len(GLOBAL_PARKING_LOT_BREAKER)
    with open_world(holds, holds) as world:
        world.advance(0.1)
        world.kill(world.machines["n1"])
        assert len(GLOBAL_PARKING_LOT_BREAKER) == before + 2
    assert len(GLOBAL_PARKING_LOT_BREAKER) == before


def test_a_class_that_a_program_has_made_does_not_keep_its_world():
    async def makes_a_class(host):
        told = type("Told", (), {"tell": host.observe})()
        await trio.sleep_forever()
        told.tell(state="off")

    with open_world(makes_a_class) as world:
        world.advance(0.1)
        seen = weakref.ref(world)
    del world
    gc.collect()
    assert seen() is None


async def forgets_a_file(host):
    for number in range(3):
        # The buffer is flushed when the last reference to the file is dropped.
        open("notes", "a").write(str(number))  # noqa: SIM115, PTH123, ASYNC230
        await trio.sleep(0.1)
    await trio.sleep_forever()


class Forgetful(Scenario):
    hosts: ClassVar = {"n1": forgets_a_file}
    tolerates = 1

    @operation()
    async def nothing(self, client): ...


def test_a_kill_during_a_file_finalizer_reports_no_error(capfd):
    for ordinal in (1, 2, 3):
        kill = Inject(0.0, Kill(target="n1"), Boundary("n1", "disk:append", ordinal))
        record = run(Schedule("forgetful", 1, (kill,)), Forgetful)
        assert [strike.effect for strike in record.strikes] == ["struck"]
    gc.collect()
    assert capfd.readouterr() == ("", "")
