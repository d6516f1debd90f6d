"""Run a scenario's set-ups before virtual time 0.

The world starts at a negative time, so schedules, nemeses and the shrinker need not know how long a set-up takes.  Each set-up has a host of
its own.  That host is a spare until its turn, and is removed afterwards, so nothing starts it twice.
"""

import inspect
from collections.abc import Callable
from functools import partial, wraps
from typing import Any

from ..http.client import HttpCalls
from ..machine import Machine
from ..recording.last_output import list_last_output
from ..scenario import Client, Scenario
from ..world import World
from .duration import find_returned

__all__ = ["RETRY_DELAY", "STARTUP", "bind_set_ups", "find_start_time", "run_set_ups"]

STARTUP = 1.0
"""The seconds in which hosts can start to listen before the first set-up."""
RETRY_DELAY = 0.1
"""The seconds between a set-up's attempts to reach a server."""


def find_start_time(scenario: type[Scenario]) -> float:
    """Return the virtual time at which the hosts start."""
    if not scenario._kp_set_ups:
        return 0.0
    return -STARTUP - sum(each.timeout for each in scenario._kp_set_ups.values())


def bind_set_ups(scenario: Scenario) -> dict[str, Callable[[Any], object]]:
    """Return the program of each set-up's host."""
    return {name: _repeat_while_refused(getattr(scenario, name), spec.timeout) for name, spec in scenario._kp_set_ups.items()}


def _repeat_while_refused(program: Callable[[Any], Any], timeout: float) -> Callable[[Any], object]:
    """Wrap a method so that it starts again if it raises before any server has accepted a connection.

    This serves every client library.  `client.http` repeats single requests instead, which is also safe after other requests.
    """
    if not inspect.ismethod(program):  # an app has a restart policy
        return program

    def repeat(client: Client) -> object:
        deadline = client.world.now + timeout
        while True:
            try:
                return program(client)
            except Exception:
                if not _was_only_refused(client) or not _pause(client, deadline):
                    raise

    async def repeat_async(client: Client) -> object:
        deadline = client.world.now + timeout
        while True:
            try:
                return await program(client)
            except Exception:
                if not _was_only_refused(client) or not await _pause(client, deadline):
                    raise

    return wraps(program)(repeat_async if inspect.iscoroutinefunction(program) else repeat)


def _was_only_refused(client: Client) -> bool:
    stack = client.world.machines[client.name].stack
    return stack is not None and stack.refused > 0 and stack.connected == 0


def _pause(client: Client, deadline: float) -> Any:
    """Wait before another attempt and return True, or return False if it could not end by `deadline`.  A task awaits the result."""

    async def wait() -> bool:
        if client.world.now + 2 * RETRY_DELAY > deadline:
            return False
        await client.engine.create_waiter().wait(RETRY_DELAY)
        return True

    return client.engine.call(wait())


def run_set_ups(world: World, scenario: Scenario) -> None:
    """Run the set-ups in turn and without noise, and advance to time 0.  A set-up that does not return is a crash of its host."""
    if not scenario._kp_set_ups:
        return
    with world.drive, world.noise.suspend():
        world.advance(STARTUP)
        for name, spec in scenario._kp_set_ups.items():
            if not world.stopped:
                _run_one(world, world.machines[name], spec.timeout)
        world.advance_before(0.0)


def _run_one(world: World, machine: Machine, timeout: float) -> None:
    machine.role = "outsider"
    machine.handle_type = Client
    world.start(machine)
    client = machine.handle
    assert isinstance(client, Client)
    calls = HttpCalls(timeout, machine.watch_stream, partial(_pause, client, world.now + timeout))
    client.http.begin(calls, machine.login)
    world.run_until(lambda: not machine.alive and not world.supervisor.is_retrying(machine), within=min(timeout, -world.now))
    if not world.stopped and machine.name not in find_returned(world.event_log.history):
        _report_unfinished(world, machine, timeout)
    machine.forbid_restart()
    login = client.http.export_login()
    for other in world.machines.values():
        other.login = login


def _report_unfinished(world: World, machine: Machine, timeout: float) -> None:
    log = world.event_log
    log.incident(
        "crash",
        machine.name,
        error="SetUpError",
        message=f"the set-up did not return within {timeout:g} virtual seconds; if it needs longer, use set_up(timeout=...)",
        where=machine.engine.where() if machine.engine is not None else "",
        traceback=(),
        output=list_last_output(machine.name, log.history, log.logs),
    )
    if machine.alive and not world.stopped:  # a run without properties goes on
        world.kill(machine)
