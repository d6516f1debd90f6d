"""Wait for a release, and distinguish its jobs from its new services.

Both have a program in `hosts` that returns.  A search classifies them once, in a deployment without other faults, and lists the jobs in each
schedule.  So a job that hangs because of a fault stays a job.  A script classifies them as it runs, because a trial would repeat the side
effects of its programs.
"""

from __future__ import annotations

from functools import partial
from inspect import isfunction, ismethod
from types import CodeType

from ..base.doubts import Doubt, Severity
from ..base.frames import is_installed, is_program
from ..cpython.bytecode import can_return
from ..engines.waits import Wait, has_signal_handlers
from ..machine import Machine
from ..workload.duration import awaits_requests
from ..world import World

__all__ = ["await_release", "is_endless_server"]

_EXITS = frozenset({"exit", "_exit", "quit", "SystemExit"})


def is_endless_server(machine: Machine) -> bool:
    """Return True if a host waits for requests in a function that cannot return."""
    if not machine.alive or not awaits_requests(machine):
        return False
    program = machine.program
    while isinstance(program, partial):
        program = program.func
    return (isfunction(program) or ismethod(program)) and not can_return(program.__code__)


def await_release(world: World, seconds: float, *, is_disturbed: bool = False) -> bool:
    """Wait for the end of a release, and return False if it stalls.  Each new service may take another `seconds`.

    `is_disturbed` means that other faults were injected, which may have kept a job from returning.
    """
    roster = world.membership
    while not world.run_until(lambda: not roster.deploying, within=seconds):
        machine = world.machines[roster.deploying]
        if world.stopped or not _keeps_serving(world, machine, seconds / 2):
            return False
        if _is_like_job(machine) or not roster.accept_service(machine):
            return False
        severity = Severity.ADVICE if awaits_requests(machine) and not is_disturbed else Severity.WARNING
        message = f"The first program of {machine.name} returned, but its new one kept working, so it was taken for a new service."
        remedy = "If it is a job, let it return.  If it is a service, keep its placeholder running."
        world.event_log.add_doubt(Doubt("host-exited", severity, message, remedy))
    return True


def _is_like_job(machine: Machine) -> bool:
    """Return True if a live program seems to wait for the end of its own work, as when it retries a request."""
    if machine.earlier_sends:  # a placeholder does no work
        return True
    has_port = machine.stack is not None and bool(machine.stack.listeners or machine.stack.datagrams)
    if has_port or not machine.sends:
        return False
    if machine.processes is not None:  # its code cannot be inspected
        return False
    if has_signal_handlers(machine):  # a worker's loop may end at SIGTERM
        return False
    assert machine.engine is not None
    codes = [frame.f_code for wait in machine.engine.list_waits() for frame in wait.frames]
    return all(can_return(code) for code in codes if is_program(code.co_filename))


def _keeps_serving(world: World, machine: Machine, seconds: float) -> bool:
    """Return True if a program has run for `seconds`, and waits for requests, has sent one in that time, or cannot end."""
    if not machine.alive or machine.clock.timestamp() - machine.began < seconds:
        return False
    if awaits_requests(machine) or world.now - machine.asked_at < seconds:
        return True
    return _is_endless_worker(machine)


def _is_endless_worker(machine: Machine) -> bool:
    """Return True if a program is in a function that cannot end, after a placeholder without disk operations."""
    if machine.earlier_disk_operations or machine.processes is not None:
        return False
    assert machine.engine is not None
    waits = [wait for wait in machine.engine.list_waits() if _list_own_code(wait) and not wait.blockers]
    if not waits:
        return False
    # Each task must be endless, because a job that hangs may have a heartbeat.
    return all(any(map(_is_endless, _list_own_code(wait))) for wait in waits)


def _list_own_code(wait: Wait) -> list[CodeType]:
    codes = [frame.f_code for frame in wait.frames]
    return [code for code in codes if is_program(code.co_filename) and not is_installed(code.co_filename)]


def _is_endless(code: CodeType) -> bool:
    return not can_return(code) and _EXITS.isdisjoint(code.co_names)
