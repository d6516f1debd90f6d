"""Run a scenario's set-ups before virtual time 0.

The world starts at a negative time, so schedules, nemeses and the shrinker need not know how long a set-up takes.  Each set-up has a host of
its own.  That host is a spare until its turn, and is removed afterwards, so nothing starts it twice.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ..machine import Machine
from ..recording.last_output import list_last_output
from ..scenario import Client, Scenario
from ..world import World
from .duration import find_returned

__all__ = ["bind_set_ups", "find_start_time", "run_set_ups"]

_STARTUP = 1.0
"""The virtual seconds in which hosts can start to listen before the first set-up."""


def find_start_time(scenario: type[Scenario]) -> float:
    """Return the virtual time at which the hosts start."""
    if not scenario._set_ups:
        return 0.0
    return -_STARTUP - sum(each.timeout for each in scenario._set_ups.values())


def bind_set_ups(scenario: Scenario) -> dict[str, Callable[[Any], object]]:
    """Return the program of each set-up's host."""
    return {name: getattr(scenario, name) for name in scenario._set_ups}


def run_set_ups(world: World, scenario: Scenario) -> None:
    """Run the set-ups in turn and without noise, and advance to time 0.  A set-up that does not return is a crash of its host."""
    if not scenario._set_ups:
        return
    with world.drive, world.noise.suspend():
        world.advance(_STARTUP)
        for name, spec in scenario._set_ups.items():
            if not world.stopped:
                _run_one(world, world.machines[name], spec.timeout)
        world.advance_before(0.0)


def _run_one(world: World, machine: Machine, timeout: float) -> None:
    machine.role = "outsider"
    machine.handle_type = Client
    world.start(machine)
    assert isinstance(machine.handle, Client)
    machine.handle.http.begin(timeout)
    world.run_until(lambda: not machine.alive and not world.supervisor.is_retrying(machine), within=min(timeout, -world.now))
    if not world.stopped and machine.name not in find_returned(world.event_log.history):
        _report_unfinished(world, machine, timeout)
    machine.forbid_restart()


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
