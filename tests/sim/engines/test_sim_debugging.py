"""A debugger inside a host gets the real world, the watchdog waits for it, and the run keeps its digest."""

import io
import logging
import pdb
import random
import socket
import sys
import time
from pathlib import Path
from types import ModuleType
from typing import ClassVar

import pytest
import trio

from killpoint import Call, Scenario, Schedule, operation
from killpoint.sim.cpython.tracing import callback_depth
from killpoint.sim.engines.debugging import DebuggerQuit
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.session import run

SCHEDULE = Schedule("stops", seed=1, actions=(Call(0.1, "c1", "ping"),))


def work():
    return time.time()


def scenario(stop=lambda: None, *, in_thread=False):
    async def server(host):
        while True:
            message = await host.receive()
            print("before")
            await trio.to_thread.run_sync(stop) if in_thread else stop()
            print("after", work(), random.random())
            message.reply((work(), random.random()))

    class Stops(Scenario):
        hosts: ClassVar = {"n1": server}

        @operation()
        async def ping(self, client):
            return await client.request("n1", "ping", timeout=1.0)

    return Stops


@pytest.fixture(autouse=True)
def controlled_watchdog(monkeypatch):
    """Let only the tests advance the watchdog, and restore the trace function of a coverage run."""
    monkeypatch.setattr(watchdog, "limit", 3600.0)
    before = sys.gettrace()
    yield
    sys.settrace(before)


def use_the_real_world(seen):
    """Act like a debugger and its user, for longer than the watchdog's limit."""
    print("at the prompt")
    logging.getLogger("prompt").info("hello")
    with socket.socket() as sock:
        seen.update(socket=type(sock).__module__, time=time.time(), source=Path(__file__).with_name("test_sim_capture.py").exists())
    random.random()
    for _ in range(3):
        watchdog._look(watchdog.limit)


def assert_undisturbed(record, seen, capsys, **options):
    plain = run(SCHEDULE, scenario(**options))
    assert (record.digest, record.logs, record.failure) == (plain.digest, plain.logs, None)
    assert (seen["socket"], seen["source"]) == ("socket", True)
    assert abs(seen["time"] - time.time()) < 3600
    assert "at the prompt" in capsys.readouterr().out
    assert type(sys) is ModuleType


@pytest.mark.parametrize("in_thread", [False, True])
def test_any_breakpoint_hook_runs_outside_the_host(monkeypatch, capsys, in_thread):
    seen = {}
    monkeypatch.setattr(sys, "breakpointhook", lambda: use_the_real_world(seen))
    record = run(SCHEDULE, scenario(lambda: breakpoint(), in_thread=in_thread))  # noqa: PLW0108
    assert_undisturbed(record, seen, capsys, in_thread=in_thread)


def test_a_trace_function_runs_outside_the_host(capsys):
    seen = {}
    sys.settrace(lambda frame, event, argument: use_the_real_world(seen) if frame.f_code is work.__code__ else None)
    record = run(SCHEDULE, scenario())
    sys.settrace(None)
    assert_undisturbed(record, seen, capsys)


def test_a_monitoring_callback_runs_outside_the_host(capsys):
    seen, monitoring = {}, sys.monitoring
    tool = monitoring.DEBUGGER_ID
    monitoring.use_tool_id(tool, "test")
    try:
        monitoring.register_callback(tool, monitoring.events.PY_START, lambda *_: use_the_real_world(seen))
        monitoring.set_local_events(tool, work.__code__, monitoring.events.PY_START)
        record = run(SCHEDULE, scenario())
    finally:
        monitoring.set_local_events(tool, work.__code__, 0)
        monitoring.free_tool_id(tool)
    assert_undisturbed(record, seen, capsys)


def prompt(commands, seen=None):
    """Return a function that starts pdb without `breakpoint()`, and types the commands."""

    def stop():
        look = lambda: use_the_real_world(seen)  # noqa: E731, F841  # for the commands
        pdb.Pdb(stdin=io.StringIO(commands), stdout=io.StringIO(), nosigint=True).set_trace()
        return None  # noqa: RET501  # the line to stop at

    return stop


def test_pdb_reads_its_files_from_the_real_disk(monkeypatch, capsys):
    seen = {}
    record = run(SCHEDULE, scenario(prompt("list\np look()\ndebug 1\nquit\nnext\ncontinue\n", seen)))
    assert_undisturbed(record, seen, capsys)


def test_a_debugger_that_replaces_the_streams_does_not_take_the_output_of_hosts(monkeypatch):
    terminal = io.StringIO()
    monkeypatch.setattr(sys, "stdout", sys.stdout)
    monkeypatch.setattr(sys, "breakpointhook", lambda: (setattr(sys, "stdout", terminal), print("at the prompt")))
    record = run(SCHEDULE, scenario(lambda: breakpoint()))  # noqa: PLW0108
    assert record.digest == run(SCHEDULE, scenario()).digest
    assert sys.stdout is terminal
    assert terminal.getvalue() == "at the prompt\n"


def test_quitting_ends_the_run_without_a_verdict_even_if_the_host_catches_it():
    def stop():
        try:  # noqa: SIM105
            prompt("quit\n")()
        except Exception:
            pass

    with pytest.raises(DebuggerQuit):
        run(SCHEDULE, scenario(stop))
    assert run(SCHEDULE, scenario()).failure is None


def test_a_run_that_is_started_at_a_prompt_is_simulated():
    found = []
    sys.settrace(lambda *_: found.append((callback_depth(), run(SCHEDULE, scenario()).digest)))
    work()
    sys.settrace(None)
    assert found == [(1, run(SCHEDULE, scenario()).digest)]


@pytest.mark.medium
def test_the_watchdog_counts_again_after_the_debugger(monkeypatch):
    def stop():
        breakpoint()
        while True:
            pass

    monkeypatch.setattr(watchdog, "limit", 0.05)
    monkeypatch.setattr(sys, "breakpointhook", lambda: None)
    assert run(SCHEDULE, scenario(stop)).failure.signature[1] == "crash:NeverYields"
