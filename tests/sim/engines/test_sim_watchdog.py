"""A host that spins, floods or swallows interrupts gets a verdict that names the host and the line."""

import ctypes
import datetime as dt
import gc
import hashlib
import inspect
import os
import random
import signal
import subprocess
import sys
import threading
import time
import uuid
from typing import ClassVar

import pytest
import trio
from sim_worlds import gossip, idle, open_world

import killpoint.sim.world as world_module
from killpoint.properties.history import Incident
from killpoint.properties.verdict import Status
from killpoint.sim.engines import slice_clock
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.scenario import Scenario, operation
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run


@pytest.fixture
def impatient():
    before, watchdog.limit = watchdog.limit, 0.1
    yield
    watchdog.limit = before


def line_of(function, text):
    lines, first = inspect.getsourcelines(function)
    return f"test_sim_watchdog.py:{first + next(number for number, line in enumerate(lines) if text in line)} "


def crash_of(world):
    crashes = [event for event in world.event_log.history if isinstance(event, Incident) and event.kind == "crash"]
    assert len(crashes) == 1, crashes
    return crashes[0].host, crashes[0].detail["error"], crashes[0].detail["where"]


async def computes(host):
    await trio.sleep(0.1)
    while True:
        pass


async def computes_in_many_calls(host):
    def work(number):
        return number + 1

    number = 0
    while True:
        number = work(number)


async def swallows(host):
    """Catch every interrupt and continue."""
    number = 0
    while True:
        try:
            number = int(str(number)) + 1
        except BaseException:
            number = 0


async def computes_in_cleanup(host):
    try:
        await trio.sleep(0.1)
        host.send("nobody", "x")
    finally:
        while True:
            pass


@pytest.mark.smoke("computes")
@pytest.mark.slow
@pytest.mark.parametrize("program", [computes, computes_in_many_calls, swallows, computes_in_cleanup])
def test_a_host_that_never_yields_is_named_with_its_line(impatient, program):
    with open_world(idle, program) as world:
        world.advance(1)
        host, error, where = crash_of(world)
        assert (host, error) == ("n2", "NeverYields")
        name, line = where.split(":")[-2:]
        _, first = inspect.getsourcelines(program)
        assert name.endswith("test_sim_watchdog.py")
        assert first < int(line.split()[0]) < first + 12
        assert world.stopped
        world.advance(1)
    with open_world(gossip, gossip) as world:
        world.advance(0.5)
        assert world.machines["n1"].observed["heard"] > 10


@pytest.mark.medium
def test_the_watchdog_message_names_the_limit_and_its_variable(impatient):
    with open_world(computes) as world:
        world.advance(1)
        (crash,) = [event for event in world.event_log.history if isinstance(event, Incident) and event.kind == "crash"]
    assert crash.detail["message"] == (
        "the host computed for 0.1 s of real time without yielding: "
        "it spins in a loop that never waits, or that awaits only things that are ready; "
        "the environment variable KILLPOINT_WATCHDOG sets another limit in seconds, 0 none"
    )


@pytest.mark.medium
def test_the_line_of_an_endless_loop(impatient):
    with open_world(computes) as world:
        world.advance(1)
        _, _, where = crash_of(world)
    assert line_of(computes, "while True") in where or line_of(computes, "pass") in where
    assert where.endswith("in computes")


@pytest.mark.medium
def test_a_host_that_computes_for_ever_in_a_task_of_trio(impatient):
    """The exception may break the host's trio loop, but the world must survive."""

    async def spins(host):
        while True:
            await trio.lowlevel.checkpoint()

    import killpoint.sim.trio_engine.engine as driver

    ticks, driver._MAX_TICKS = driver._MAX_TICKS, 10**9
    try:
        for _ in range(3):
            with open_world(spins, gossip) as world:
                world.advance(1)
                host, error, where = crash_of(world)
                assert (host, error) == ("n1", "NeverYields")
                assert "test_sim_watchdog.py" in where
    finally:
        driver._MAX_TICKS = ticks
    with open_world(gossip, gossip) as world:
        world.advance(0.5)
        assert world.machines["n1"].observed["heard"] > 10


async def spins(host):
    await trio.sleep(0.1)
    while True:
        await trio.lowlevel.checkpoint()


async def spins_on_the_disk(host):
    while True:
        await host.disk.exists("never")


async def spins_in_a_child(host):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.sleep_forever)
        nursery.start_soon(spins, host)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "line"),
    [
        (spins, line_of(spins, "checkpoint")),
        (spins_on_the_disk, line_of(spins_on_the_disk, "exists")),
        (spins_in_a_child, line_of(spins, "checkpoint")),
    ],
)
def test_a_host_that_spins_without_time_passing_is_named_with_its_line(program, line):
    with open_world(idle, program, gossip) as world:
        world.advance(1)
        host, error, where = crash_of(world)
        assert (host, error) == ("n2", "LivelockError")
        assert line in where
        assert not world.machines["n2"].alive
        assert world.now == 1.0


async def multiplies_messages(host):
    host.send("n2", "one")
    while True:
        await host.receive()
        host.send("n2", "again")
        host.send("n2", "and again")


async def sleeps_next_to_nothing(host):
    while host.name:
        host.observe()
        await trio.sleep(1e-9)


async def prints(host):
    while True:
        for _ in range(100):
            print("x")
        await trio.sleep(0.0001)


@pytest.mark.medium
@pytest.mark.parametrize(
    "program",
    [multiplies_messages, sleeps_next_to_nothing, prints],
)
def test_a_flood_of_events_stops_the_run_and_names_the_host(monkeypatch, program):
    monkeypatch.setattr(world_module, "MAX_EVENTS", 20_000)
    with open_world(idle, program) as world:
        world.advance(3600)
        host, error, where = crash_of(world)
        assert (host, error) == ("n2", "Flood")
        assert where.endswith(f"in {program.__name__}")
        assert world.stopped
        assert world.now < 3600


class Stuck(Scenario):
    """One host that enters an infinite loop on request."""

    hosts: ClassVar = {}
    clients = 1

    @operation()
    async def ask(self, client):
        await client.request("n1", "compute", timeout=1)


async def on_demand(host):
    await host.receive()
    while True:
        pass


Stuck.hosts = {"n1": on_demand}


@pytest.mark.medium
def test_a_whole_run_ends_with_the_verdict(impatient):
    record = run(Schedule("Stuck", 1, (Call(0.1, "c1", "ask"), Call(0.2, "c1", "ask"))), Stuck)
    assert record.status is Status.INVALID
    assert record.failure.name == "NoCrash"
    assert record.failure.evidence.kind == "crash:NeverYields"
    assert record.failure.evidence.hosts == ("n1",)
    assert "test_sim_watchdog.py" in "".join(record.failure.evidence.lines)
    assert gc.isenabled()


def test_the_watchdog_ignores_time_between_slices(impatient):
    """The caller may take any amount of real time between steps."""
    limit = threading.Event()

    async def program(host):
        await trio.sleep(0.1)

    with open_world(program) as world:
        world.look_at(0.05, lambda: limit.wait(0.3))
        world.advance(1)
        assert [event.kind for event in world.event_log.history if hasattr(event, "kind")] == ["start", "exit"]
    limit.wait(0.3)


@pytest.fixture
def crowded_core():
    """Make this thread share its core with seven processes that spin."""
    cores, spinners = os.sched_getaffinity(0), []
    os.sched_setaffinity(0, {min(cores)})
    try:
        for _ in range(7):
            spinners.append(subprocess.Popen(["sh", "-c", "while :; do :; done"]))  # noqa: PERF401  # each must be ended after an error
        yield
    finally:
        os.sched_setaffinity(0, cores)
        for spinner in spinners:
            spinner.kill()
            spinner.wait()


@pytest.mark.smoke
@pytest.mark.real_time
@pytest.mark.skipif(sys.platform != "linux", reason="chooses a core")
@pytest.mark.parametrize("work", [lambda: hashlib.pbkdf2_hmac("sha256", b"word", b"salt", 5000), lambda: [n for n in range(9999) if n < 0]])
def test_waiting_for_a_core_does_not_count(monkeypatch, request, work):
    began, rounds = time.thread_time(), 0
    while time.thread_time() < began + 0.1:
        work()
        rounds += 1

    async def hashes(host):
        for _ in range(rounds):
            work()

    monkeypatch.setattr(watchdog, "limit", 0.3)
    with open_world(hashes) as world:
        request.getfixturevalue("crowded_core")
        world.advance(1)
        assert [event.kind for event in world.event_log.history if isinstance(event, Incident)] == ["start", "exit"]


@pytest.mark.medium
@pytest.mark.parametrize("has_proc", [True, False])
def test_a_host_that_blocks_in_real_time_is_reported(impatient, monkeypatch, tmp_path, has_proc):
    if not has_proc:
        monkeypatch.setattr(slice_clock, "_TASKS", str(tmp_path / "missing"))
    sleep, naps = ctypes.CDLL(None).usleep, []

    async def blocks(host):
        while len(naps) < 200:  # uses far less CPU than the limit
            naps.append(sleep(50_000))

    with open_world(blocks) as world:
        world.advance(1)
        assert crash_of(world)[:2] == ("n1", "NeverYields")


def test_a_watchdog_that_is_switched_off_watches_nothing():
    before, watchdog.limit = watchdog.limit, 0.0
    try:
        with open_world(gossip) as world, world.drive:
            assert not watchdog.watches(world)
    finally:
        watchdog.limit = before
    with open_world(gossip) as world:
        with world.drive:
            assert watchdog.watches(world)
        assert not watchdog.watches(world)


def test_the_time_that_a_property_takes_is_not_the_hosts():
    class Slow:
        def feed(self, event):
            assert world.running is None

    with open_world(gossip, gossip) as world:
        world.event_log.monitors = [Slow()]
        world.advance(0.5)
        assert world.machines["n1"].observed["heard"] > 10


@pytest.mark.parametrize("limit", ["", "soon", "0.5"])
def test_the_limit_comes_from_the_environment(monkeypatch, limit):
    from killpoint.sim.engines.watchdog import Watchdog

    monkeypatch.setenv("KILLPOINT_WATCHDOG", limit)
    assert Watchdog().limit == (0.5 if limit == "0.5" else 10.0)


def press_control_c():
    """Send a real signal.  A signal that a host raises through Python would be simulated."""
    getattr(ctypes.CDLL(None), "raise")(int(signal.SIGINT))


def interrupts(where):
    async def program(host):
        if where == "a task":
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.sleep_forever)
                await trio.sleep(0.1)
                press_control_c()
                for _ in range(1000):
                    pass
        else:
            await trio.sleep(0.1)
            press_control_c()
            for _ in range(1000):
                pass

    return program


@pytest.fixture
def control_c():
    """Make SIGINT raise KeyboardInterrupt.  An interpreter that was started in the background ignores it."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.mark.parametrize("where", ["the program", "a task"])
@pytest.mark.usefixtures("control_c")
def test_ctrl_c_goes_to_the_caller_of_the_world(where):
    """It is not a crash of the host that happened to be running."""
    with open_world(gossip, interrupts(where)) as world:
        with pytest.raises(KeyboardInterrupt):
            world.advance(1)
        assert [event for event in world.event_log.history if getattr(event, "kind", "") == "crash"] == []
    with open_world(gossip, gossip) as world:
        world.advance(0.5)
        assert world.machines["n1"].observed["heard"] > 10


BROKEN_OFF = """
import sys
from killpoint.sim.engines.watchdog import NeverYieldsError, call_and_interrupt, watchdog
from killpoint.sim.world import World

def spins():
    while True:
        pass

async def hangs(host):
    spins()

broken = []
if sys.argv[1] == "slice":
    watchdog.limit = 0.05
    world = World({"n1": hangs})
    world.boot()
    world.advance(1)
    broken.append(world.stopped)
    world.tear_down()
else:
    try:
        call_and_interrupt(spins)
    except NeverYieldsError:
        broken.append(True)
calls = []
sys.settrace(lambda frame, event, argument: calls.append(frame.f_code.co_name))
(lambda: None)()
sys.settrace(None)
print(broken, calls[0])
"""


@pytest.mark.medium
@pytest.mark.parametrize("what", ["slice", "call"])
def test_an_interrupt_leaves_no_pending_exception_that_hangs_a_tracer(what):
    """Coverage and debuggers use tracers.  The test runs in a subprocess, which can be killed if it hangs."""
    ended = subprocess.run([sys.executable, "-c", BROKEN_OFF, what], capture_output=True, text=True, timeout=60, check=True)
    assert ended.stdout == "[True] <lambda>\n"


CLOCKS = {
    "monotonic": lambda: time.monotonic() < 5000,
    "random": lambda: random.random() < 2,
    "urandom": lambda: os.urandom(1),
    "uuid": uuid.uuid1,
    "now": lambda: dt.datetime.now(dt.UTC),
}


@pytest.mark.medium
@pytest.mark.parametrize("name", CLOCKS)
def test_a_busy_loop_over_a_patched_function_is_reported(impatient, name):
    call = CLOCKS[name]

    async def waits(host):
        while call():
            pass

    with open_world(idle, waits) as world:
        world.advance(1)
        host, error, where = crash_of(world)
        assert (host, error) == ("n2", "NeverYields")
        assert "test_sim_watchdog.py" in where
