"""Fixtures for tests of apps that are process hosts.  They skip without a C compiler, and fail instead if KILLPOINT_REQUIRE_SERVERS is 1."""

import textwrap

import pytest

from killpoint import app
from killpoint.sim.processes import fork_server, runtimes
from killpoint.sim.processes.traps import can_trap_calls


@pytest.fixture(autouse=True, scope="session")
def _needs_library(preloaded_library):
    pass


@pytest.fixture(scope="session")
def call_trap():
    if not can_trap_calls():
        pytest.skip("this machine cannot trap system calls")


@pytest.fixture
def without_trap(monkeypatch):
    """Act as a machine that cannot trap system calls, such as an ARM64 one."""
    for module in (fork_server, runtimes):
        monkeypatch.setattr(module, "can_trap_calls", lambda: False)
    fork_server._list_servers.cache_clear()
    yield
    fork_server._list_servers.cache_clear()


@pytest.fixture
def script(tmp_path):
    """Return a function that writes a program into a new project, and returns its app."""

    def write(source, name="main.py", **options):
        path = tmp_path / "project" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(textwrap.dedent(source), encoding="utf-8")
        return app(path, process=True, **options)

    return write
