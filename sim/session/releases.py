"""Wait for a release, and distinguish its jobs from its new services.

A scenario declares its jobs in `release_jobs`.  The guess in this module serves those that do not, and is reported when it decides.

Both have a program in `hosts` that returns.  A search classifies them once, in a deployment without other faults, and lists the jobs in each
schedule.  So a job that hangs because of a fault stays a job.  A script classifies them as it runs, because a trial would repeat the side
effects of its programs.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from inspect import isfunction, ismethod
from types import CodeType

from ..base.doubts import Doubt, Severity
from ..base.frames import is_installed, is_program
from ..cpython.bytecode import can_return
from ..engines.waits import Wait
from ..machine import Machine
from ..workload.duration import awaits_requests
from ..world import World

__all__ = ["await_release", "is_endless_server", "report_guess"]

_EXITS = frozenset({"exit", "_exit", "quit", "SystemExit"})
_REMEDY = "List the jobs in `release_jobs`, which may be empty, and keep the placeholder of each service running."


def report_guess(machine: Machine, kind: str) -> None:
    """Report that a host was taken for a `job` or a `service`."""
    message = f"Killpoint guessed that {machine.name} is a {kind}, after its program had returned."
    machine.world.event_log.add_guess("release_jobs", message, _REMEDY)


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
        if world.stopped:
            return False
        is_like_service = _keeps_serving(world, machine, seconds / 2) and not _is_like_job(machine)
        if not is_like_service or not roster.accept_service(machine):
            if roster.report_guess is not None and machine.name in roster.jobs:
                roster.report_guess(machine, "job")
            return False
        severity = Severity.ADVICE if awaits_requests(machine) and not is_disturbed else Severity.WARNING
        message = f"The first program of {machine.name} returned, but its new one kept working, so it was taken for a new service."
        world.event_log.add_doubt(Doubt("host-exited", severity, message, _REMEDY))
    return True


def _is_like_job(machine: Machine) -> bool:
    """Return True if a live program seems to wait for the end of its own work, as when it retries a request."""
    if machine.earlier_sends:  # a placeholder does no work
        return True
    if _has_port(machine) or not machine.sends:
        return False
    if machine.processes is not None:  # its code cannot be inspected, and its messages may be a heartbeat
        return True
    assert machine.engine is not None
    waits = machine.engine.list_waits()
    # Only the main task counts, which is the oldest.  An endless task beside it may be a heartbeat.
    main = next((wait for wait in waits if _list_program_code(wait)), None)
    return main is None or _can_end(main, waits)


def _has_port(machine: Machine) -> bool:
    """Return True if a program listens.  A UDP socket that only sends, as for a heartbeat, has an ephemeral port."""
    if machine.stack is None:
        return False
    ephemeral = machine.stack.localhost.ephemeral
    return bool(machine.stack.listeners) or not ephemeral.issuperset(machine.stack.datagrams)


def _can_end(wait: Wait, waits: Sequence[Wait]) -> bool:
    """Return True unless a task is in a function that cannot return, or waits only for such tasks."""
    if not all(map(can_return, _list_program_code(wait))):
        return False
    others = [other for other in waits if other is not wait]  # waits may form a cycle
    awaited = [other for other in others if other.waiter in wait.blockers]
    return not awaited or any(_can_end(other, others) for other in awaited)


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


def _list_program_code(wait: Wait) -> list[CodeType]:
    return [frame.f_code for frame in wait.frames if is_program(frame.f_code.co_filename)]


def _list_own_code(wait: Wait) -> list[CodeType]:
    return [code for code in _list_program_code(wait) if not is_installed(code.co_filename)]


def _is_endless(code: CodeType) -> bool:
    return not can_return(code) and _EXITS.isdisjoint(code.co_names)
