"""Runs that do not depend on client calls: those that last for `Scenario.run_for`, or until the programs of the system hosts return."""

from collections.abc import Iterable, Sequence
from math import inf

from ...properties.history import Event, Incident
from ...properties.verdict import Status, Verdict
from ..engines.wait_text import WaitText
from ..engines.waits import SLEEP_FOREVER, has_signal_handlers
from ..machine import Machine
from ..scenario import Scenario
from ..schedule import Schedule
from ..world import TIMER, World
from .stuck import CycleWatch, report_stuck

__all__ = [
    "await_programs",
    "awaits_requests",
    "check_returns",
    "describe_stalled_release",
    "describe_unfinished",
    "find_finished",
    "find_returned",
    "is_server",
    "is_standalone",
    "list_clients",
    "list_returned",
]

MAX_INSTANTS, MAX_SECONDS = 50_000, 30 * 86_400.0
"""A run waits for its programs for at most this many distinct virtual instants, and at most until this virtual time."""

_ADVICE = "if it is meant to keep running, set `run_for` to the virtual seconds of a run"


def is_standalone(scenario: type[Scenario], schedule: Schedule) -> bool:
    """Return True if the hosts work without drawn calls.  A program that has returned is then not restarted."""
    return schedule.until_return or (scenario.run_for is not None and not scenario._kp_draws_calls())


def list_clients(scenario: type[Scenario], schedule: Schedule) -> tuple[str, ...]:
    """Return the names of the clients to start.  A standalone run has none, unless there is a final operation."""
    if is_standalone(scenario, schedule) and not scenario.operations():
        return ()
    return scenario.client_names()


def find_returned(history: Iterable[Event]) -> dict[str, float]:
    """Return the hosts whose latest incarnation has returned without being asked to stop, each with the time of its return."""
    latest: dict[str, Incident] = {}
    for event in history:
        if not isinstance(event, Incident) or event.host is None:
            continue
        was_asked = event.host in latest and latest[event.host].kind == "sigterm"
        if event.kind in ("start", "restart", "sigterm") or (event.kind == "exit" and not was_asked):
            latest[event.host] = event
    return {host: event.time for host, event in latest.items() if event.kind == "exit" and "error" not in event.detail}


def list_returned(world: World) -> list[str]:
    """Return the hosts that have returned, and that no restart policy starts again."""
    return [name for name in find_returned(world.event_log.history) if not world.supervisor.is_restarting(world.machines[name])]


def find_finished(world: World, *, standalone: bool) -> set[str]:
    """Return the hosts that the recovery phase does not restart: outsiders that have returned, or all such hosts if `standalone`."""
    dead = {name for name, machine in world.machines.items() if not machine.alive}
    if not standalone:
        dead = {name for name in dead if world.machines[name].role == "outsider"}
    if not dead:
        return set()  # saves a pass over the history
    return dead.intersection(find_returned(world.event_log.history))


def await_programs(world: World, machines: Sequence[Machine]) -> None:
    """Process events until each program has ended or cannot be woken, or until a limit.  The caller must have entered `drive`."""
    watches = [CycleWatch(machine) for machine in machines]
    for instant in range(MAX_INSTANTS):
        if world.stopped or not world.heap or world.heap[0][0] > MAX_SECONDS:
            return
        is_retrying = any(map(world.supervisor.is_retrying, machines))
        if not is_retrying and not any(machine.alive for machine in machines):
            return
        if instant % 1024 == 0 or instant.bit_count() == 1:  # these checks cost more than an event
            if not is_retrying and all(not machine.alive or _is_isolated(world, machine) for machine in machines):
                return
            if any(watch.check() for watch in watches):
                return
        world.run_to(max(world.now, world.heap[0][0]), last=True)


def check_returns(world: World, servers: Sequence[str], *, check_hangs: bool) -> Verdict | None:
    """Wait for the programs of the system hosts, except those of `servers`, and report one that is stuck as a crash.

    Returns:
        An unknown verdict if a program still runs, or None.
    """
    system = [machine for machine in world.machines.values() if machine.role == "system"]
    awaited = [machine for machine in system if machine.name not in servers]
    await_programs(world, awaited)
    if world.stopped:
        return None
    stuck = [machine for machine in awaited if machine.alive and _is_stuck(world, machine)]
    if stuck and check_hangs:
        report_stuck(*stuck, advice=_ADVICE)
        return None
    running = [machine.name for machine in system if machine.alive or world.supervisor.is_restarting(machine)]
    return describe_unfinished(running) if running else None


def describe_unfinished(hosts: Sequence[str]) -> Verdict:
    """Return the verdict of a run that ended before the programs of `hosts` returned."""
    return Verdict("Returns", Status.UNKNOWN, f"the program of {', '.join(hosts)} had not returned when the run ended; {_ADVICE}")


def describe_stalled_release(host: str, seconds: float) -> Verdict:
    """Return the verdict of a run whose release did not get past `host`."""
    advice = "a job must return, so raise `recovery_time` if it needs longer.  If it is a server, its program in `hosts` must not return"
    return Verdict("Returns", Status.UNKNOWN, f"the release still waited for {host} {seconds:g} s after the faults had ended; {advice}")


def is_server(world: World, machine: Machine) -> bool:
    """Return True if a program that `await_programs` has waited for in vain keeps running or waits for requests, and so is not stuck."""
    if machine.engine is None:
        return False
    if _accepts_input(machine) or not _is_stuck(world, machine):
        return True
    waits = WaitText(machine.engine.list_waits()).select_relevant()
    return all(wait.blockers or wait.goal is SLEEP_FOREVER for wait in waits) and any(wait.goal is SLEEP_FOREVER for wait in waits)


def _is_stuck(world: World, machine: Machine) -> bool:
    return not world.heap or _is_isolated(world, machine)


def _is_isolated(world: World, machine: Machine) -> bool:
    """Return True if a live host has no timer, and no other host can wake it."""
    assert machine.engine is not None
    if machine.engine.next_deadline() < inf or _accepts_input(machine):
        return False
    if machine.stack is not None and machine.stack.connections:
        return False
    if machine.handle is not None and machine.handle._replies:
        return False
    return not any(kind == TIMER and source == machine.index for _, kind, source, *_ in world.heap)


def _accepts_input(machine: Machine) -> bool:
    return awaits_requests(machine) or has_signal_handlers(machine)


def awaits_requests(machine: Machine) -> bool:
    """Return True if a program waits for a message, or has an open port."""
    if machine.handle is not None and machine.handle._receivers:
        return True
    return machine.stack is not None and bool(machine.stack.listeners or machine.stack.datagrams)
