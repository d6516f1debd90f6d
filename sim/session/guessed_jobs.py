"""Replay the deployments that scripts of 0.12.0 and earlier saved without `release_jobs`.

Such a file does not say which hosts were jobs.  Its run took each host that had returned for a job, until the new program looked like a
service.  The replay must decide in the same way, so this module does not change.  No new run uses it.
"""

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

__all__ = ["GuessedJobs"]

_EXITS = frozenset({"exit", "_exit", "quit", "SystemExit"})


class GuessedJobs:
    """The guesses of one run."""

    def __init__(self) -> None:
        self.services: set[str] = set()

    def accept_server(self, machine: Machine) -> bool:
        """Take a job for a service and return True, if it waits for requests in a function that cannot return."""
        if not machine.alive or not awaits_requests(machine):
            return False
        program = machine.program
        while isinstance(program, partial):
            program = program.func
        if not (isfunction(program) or ismethod(program)) or can_return(program.__code__):
            return False
        return self._accept(machine)

    def accept_stalled(self, machine: Machine, seconds: float) -> bool:
        """Take a job for a service and return True, if it has kept serving while the release waited for `seconds`."""
        if not _keeps_serving(machine, seconds / 2) or _is_like_job(machine):
            return False
        return self._accept(machine)

    def _accept(self, machine: Machine) -> bool:
        roster = machine.world.membership
        if machine.name not in roster.jobs:
            return False
        roster.jobs -= {machine.name}
        self.services.add(machine.name)
        message = f"This file was saved without `release_jobs`, and its run guessed that {machine.name} is a new service."
        remedy = "Keep the placeholder of each service running, and save the run again."
        machine.world.event_log.add_doubt(Doubt("guessed-intent", Severity.NOTE, message, remedy))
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


def _keeps_serving(machine: Machine, seconds: float) -> bool:
    """Return True if a program has run for `seconds`, and waits for requests, has sent one in that time, or cannot end."""
    if not machine.alive or machine.clock.timestamp() - machine.began < seconds:
        return False
    if awaits_requests(machine) or machine.world.now - machine.asked_at < seconds:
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
