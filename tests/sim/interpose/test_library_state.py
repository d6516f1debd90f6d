"""The state that standard modules keep belongs to one incarnation of one host in one run."""

import asyncio
import logging
import os
import ssl
import time
import uuid
from importlib import import_module
from pathlib import Path

import pytest

from killpoint import Inject, Scenario, Schedule, faults
from killpoint.sim.session import run

TIMESTAMPS = {name: getattr(uuid, name) for name in ("uuid1", "uuid6", "uuid7")}
"""The functions, stored where no search for imported names finds them."""


def collect(probe, *actions):
    """Return the results of `probe(host)` for each start of two hosts.  A second run must give the same."""
    results = []

    def main(host):
        results.append(probe(host))
        time.sleep(100)

    scenario = type("Probed", (Scenario,), {"hosts": {"a": main, "b": main}, "run_for": 3.0, "check_hangs": False})
    runs = []
    for _ in range(2):
        assert run(Schedule("Probed", 0, actions, budget="unlimited"), scenario).failure is None
        runs.append(results.copy())
        results.clear()
    assert runs[0] == runs[1]
    return runs[0]


@pytest.mark.parametrize("name", TIMESTAMPS)
def test_the_time_of_a_uuid_follows_only_the_clock_of_its_process(name):
    def probe(host):
        time.sleep(0.5 if host.name == "a" else 0.6)
        first, second = TIMESTAMPS[name](), TIMESTAMPS[name]()
        assert (first.time, first) < (second.time, second)
        return first.time

    jumps = Inject(0.1, faults.ClockJump("a", 1000.0)), Inject(0.8, faults.ClockJump("a", -1000.0))
    ahead, other, restarted = collect(probe, *jumps, Inject(1.0, faults.Kill("a", duration=0.1)))
    assert other < restarted < ahead


@pytest.mark.parametrize("name", TIMESTAMPS)
def test_a_run_leaves_uuid_as_it_was(name):
    function = TIMESTAMPS[name]
    before = function.__code__, dict(vars(uuid))
    collect(lambda _host: function())
    assert (function.__code__, vars(uuid)) == before


def test_a_stored_uuid1_uses_the_hosts_state_with_arguments_too():
    assert [each.node for each in collect(lambda _host: TIMESTAMPS["uuid1"](clock_seq=5))] == [0x020000000001, 0x020000000002]


def test_the_random_bytes_of_ssl_repeat():
    first, second = collect(lambda _host: ssl.RAND_bytes(8))
    assert first != second


def test_a_handler_is_found_by_name_only_in_its_host():
    def probe(_host):
        handler = logging.NullHandler()
        handler.name = "audit"
        time.sleep(0.1)
        return logging.getHandlerByName("audit") is handler

    assert collect(probe) == [True, True]


def test_eager_tasks_are_numbered_by_their_host():
    async def main():
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        return asyncio.eager_task_factory(asyncio.get_running_loop(), asyncio.sleep(0)).get_name()

    assert collect(lambda _host: asyncio.run(main())) == ["Task-2", "Task-2"]


def test_reloading_the_environment_keeps_the_hosts_variables():
    def probe(host):
        os.environ["OWNER"] = host.name
        os.reload_environ()
        return os.environ["OWNER"]

    assert collect(probe) == ["a", "b"]


def test_a_path_can_be_copied():
    def probe(host):
        Path("original").write_text(host.name)
        return Path("original").copy("copy").read_text()

    assert collect(probe) == ["a", "b"]


def test_a_subinterpreter_is_refused():
    interpreters = import_module("concurrent.interpreters")

    def probe(_host):
        with pytest.raises(RuntimeError, match="no subinterpreters"):
            interpreters.create()

    collect(probe)
