"""A pytest plugin that runs each of trio's own tests as the program of a simulated host.  See `test_trio_suite.py`."""

import contextlib
import inspect
import socket
import tomllib
from fnmatch import fnmatchcase
from pathlib import Path
from unittest import mock

import outcome
import pytest
import trio

from killpoint.sim.world import World

EXCEPTIONS = tomllib.loads(Path(__file__).with_name("trio_exceptions.toml").read_text(encoding="utf-8"))["exception"]
REAL_RUN = trio.run
LONGEST = 1e7
"""The virtual seconds after which a test counts as hanging."""


class HostClock:
    """Stands in for `MockClock`.  A host's clock already jumps to the next deadline."""

    machine = None

    def current_time(self):
        return trio.current_time()

    def jump(self, seconds):
        self.machine.clock.run_ahead(seconds)


@pytest.fixture
def mock_clock():
    return HostClock()


@pytest.fixture
def autojump_clock():
    return HostClock()


def connect_pair():
    """Return a TCP connection over loopback, because a host on trio has no `socketpair`."""
    client = socket.socket()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client.setblocking(False)
        client.connect_ex(listener.getsockname())
        server, _ = listener.accept()
    client.setblocking(True)
    return client, server


def connect_trio_pair():
    return tuple(map(trio.socket.from_stdlib_socket, connect_pair()))


@contextlib.contextmanager
def enter_host(item):
    """Yield the arguments of a test, with the host's own folder and sockets in place of real ones."""
    arguments = {name: item.funcargs[name] for name in item._fixtureinfo.argnames}
    if "tmp_path" in item.funcargs:
        item.funcargs["tmp_path"].mkdir(parents=True)
    if "socketpair" in arguments:
        arguments["socketpair"] = connect_pair()
        for end in arguments["socketpair"]:
            end.setblocking(False)
    with (
        mock.patch.object(trio._core, "run", trio.run),  # these two names would start a real loop
        mock.patch.dict(vars(item.module), {"run": trio.run} if vars(item.module).get("run") is REAL_RUN else {}),
        mock.patch.object(socket, "socketpair", connect_pair),
        mock.patch.object(trio.socket, "socketpair", connect_trio_pair),
    ):
        yield arguments


def pytest_collection_modifyitems(items):
    for item in items:
        name = f"{item.path.stem}::{item.originalname}"
        for exception in EXCEPTIONS:
            if any(fnmatchcase(name, pattern) for pattern in exception["tests"]):
                item.add_marker(pytest.mark.skip(reason=exception["reason"]))


def pytest_pyfunc_call(pyfuncitem):
    test = pyfuncitem.obj
    results = []

    async def run_task(_host):
        trio.lowlevel.current_task().name = f"{test.__module__}.{test.__qualname__}"
        with enter_host(pyfuncitem) as arguments:
            results.append(await outcome.acapture(lambda: test(**arguments)))

    def run_thread(_host):
        with enter_host(pyfuncitem) as arguments:
            results.append(outcome.capture(lambda: test(**arguments)))

    world = World({"n1": run_task if inspect.iscoroutinefunction(test) else run_thread}, uptime=0)
    HostClock.machine = world.machines["n1"]
    try:
        world.boot()
        world.run_until(lambda: not HostClock.machine.alive, within=LONGEST)
        finished = list(results)  # tearing a hanging test down would add a result
        crashes = [event.detail for event in world.event_log.history if getattr(event, "kind", "") == "crash"]
    finally:
        world.tear_down()
    assert finished or crashes, "the test hangs in a host"
    if finished:
        finished[0].unwrap()
    assert not crashes
    return True
