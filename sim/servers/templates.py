"""Prepare a server's files in a small world of their own.

The world has the server and one client, no noise and a fixed seed.  Its result is therefore the same in every process, even if the schema
calls `now()` or `random()`.
"""

from __future__ import annotations

import traceback
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...properties.history import Incident
from ..apps.probe import Probe, probing
from ..base.frames import is_installed, is_program
from ..base.user_errors import describe_user_error
from ..devices.clock import EPOCH
from ..runtime.debugging import ignoring_breakpoints
from ..world import World
from .errors import ServerError
from .folders import Snapshot
from .instance import Instance

if TYPE_CHECKING:
    from ..machine import Machine, SimHost
    from .program import ServerProgram

__all__ = ["BUILD_TIME", "run_setup"]

BUILD_TIME = EPOCH - 86_400
"""The Unix time at which templates are built.  It is a day before runs start, so that the rows of a schema are in their past."""

_CLIENT = "killpoint-setup"
_TIME_LIMIT = 3600.0
"""The virtual seconds that a client or a shutdown may take."""


def run_setup(
    program: ServerProgram, executable: Path, name: str, files: Snapshot, client: Callable[[Any], object], purpose: str
) -> Snapshot:
    """Start a server on `files`, run a client, shut the server down, and return its files.

    Args:
        program: The server's program.
        executable: The server's executable.
        name: The server's host name.
        files: The initial content of the data folder.
        client: A host program.
        purpose: The subject of error messages.

    Raises:
        ServerError: The client or the server failed, or did not end.
    """
    version = program.describe_version(executable)

    def serve(host: SimHost) -> None:
        program.run(host._machine, executable, version, files)

    world = World({name: serve, _CLIENT: client}, loop="asyncio")
    world.preemption = None
    failures: list[str] = []
    world.errors.on_report = lambda error: failures.append(_describe(error))
    server = world.machines[name]
    try:
        # Under a probe an app gets its own copy of every package, so that the shared ones stay as they were.
        with ignoring_breakpoints(), probing(Probe(frozenset())):
            for machine in world.machines.values():
                machine.clock.offset = BUILD_TIME - EPOCH
            world.boot()
            _await_end(world, world.machines[_CLIENT], failures, purpose)
            with world.drive:
                world.terminate(server)
            _await_end(world, server, failures, f"the shutdown after {purpose}")
        assert isinstance(server.server, Instance)
        return server.server.take_snapshot()
    finally:
        world.tear_down()


def _describe(error: BaseException) -> str:
    if isinstance(error, ServerError):
        return str(error)
    if not isinstance(error, Exception):
        return repr(error)
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if is_program(frame.filename)]
    own = [frame for frame in frames if not is_installed(frame.filename)]
    if own and own[-1] is not frames[-1]:  # a driver has raised the error, so name the migration too
        return f"{describe_user_error(error)}, called from {own[-1].filename}:{own[-1].lineno}"
    return describe_user_error(error)


def _await_end(world: World, machine: Machine, failures: list[str], purpose: str) -> None:
    has_ended = world.run_until(lambda: not machine.alive, within=_TIME_LIMIT)
    if world.event_log.inconclusive is not None:
        failures.append(world.event_log.inconclusive.reason)
    crashes = [event.detail for event in world.event_log.history if isinstance(event, Incident) and event.kind == "crash"]
    failures += [f"{crash['error']}: {crash['message']}" for crash in crashes]
    if failures:
        output = [line.text for line in world.event_log.logs[-5:]]
        raise ServerError("\n".join([f"{purpose} failed: {failures[0]}", *output]))
    if not has_ended:
        where = machine.engine.where() if machine.engine is not None else "nowhere"
        raise ServerError(f"{purpose} did not end in {_TIME_LIMIT:g} virtual seconds; it waits at {where}")
