"""Find a thread, executor job or asyncio task that a fault has ended for good.  In this module, "thread" means all three.

A tolerated exception ends only its thread, and the host may still answer every call.  Most such deaths are harmless, so two runs decide:

1. The control run shows the **workers**: the threads that live to its end, and do not belong to a connection.
2. A replay gets calls and time, because a supervisor may wait before a restart, or the next call may start the successor.

Workers are counted over all hosts, because a leader's threads move with its role.  The result is only a doubt, since no run shows that
the system needs a thread.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager
from math import inf

from ..base.frames import strip_site_packages
from ..interpose.process.lifetimes import Group, Life, Role, identify_code
from ..machine import Machine
from ..record import Doubt, Record, Severity
from ..schedule import Schedule
from ..world import World
from .caller import Caller
from .case import Terms
from .control import make_control
from .probes import Probes

__all__ = ["check_threads"]

_WORK = 20_000
"""The events and wake-ups that one wait may cost."""

_GROWTH = 4
"""The ratio of each wait to the previous one."""


def check_threads(
    caller: Caller, record: Record, state_terms: Callable[[], Terms], replay: Callable[[Schedule, bool], AbstractContextManager[Caller]]
) -> Doubt | None:
    """Return a doubt if a run with faults has lost a worker.  Cost: up to two runs, and only if a dead thread has no successor yet."""
    roles = {group.role for group in _list_depleted(caller.world)}
    if not roles:
        return None
    terms = state_terms()
    schedule = make_control(record, caller.operations, terms.began, terms.began, ())
    first_call = schedule.actions[0].at if schedule.actions else inf
    with replay(schedule, True) as control, control.detach():
        workers = _count_workers(control, roles, first_call, terms.deadline)
    if not workers:
        return None
    probes = Probes(caller.operations, record.history.operations)
    with replay(record.schedule, False) as again, again.detach():
        return _await_successors(again, probes, workers, terms)


def _list_depleted(world: World) -> list[Group]:
    return world.lifetimes.list_depleted(world.machines.values())


def _wait_in_steps(caller: Caller, deadline: float) -> Iterator[None]:
    """Yield now and after ever longer waits, until the deadline or the limit on work."""
    until = caller.world.now + deadline
    seconds = 1.0
    yield
    while caller.world.now < until:
        is_whole = caller.wait(min(seconds, until - caller.world.now), _WORK)
        yield
        if not is_whole:
            return
        seconds *= _GROWTH


def _count_workers(control: Caller, roles: Collection[Role], first_call: float, deadline: float) -> Counter[Role]:
    """Count the threads with these roles that outlast a control run.  A slow job ends during the wait."""
    lifetimes, machines = control.world.lifetimes, control.world.machines.values()
    workers = []
    for machine in machines:
        suspects = [life for life in lifetimes.list_living(machine) if life.group.role in roles]
        workers += [life for life in suspects if not _may_be_handler(life, machine, first_call)]
    for _ in _wait_in_steps(control, deadline):
        living = {life for machine in machines for life in lifetimes.list_living(machine)}
        workers = [life for life in workers if life in living]
        if not workers:
            break
    return Counter(life.group.role for life in workers)


def _may_be_handler(life: Life, machine: Machine, first_call: float) -> bool:
    """Return True if a connection has been open for a thread's whole life, and a peer or a call may have asked for that connection."""
    if machine.stack is None:
        return False
    older = [each for each in machine.stack.connections.values() if each.serial <= life.connections and not each.closed]
    if life.started_at >= first_call:
        return bool(older)
    return any(not each.is_caller for each in older)


def _await_successors(caller: Caller, probes: Probes, workers: Counter[Role], terms: Terms) -> Doubt | None:
    """Return a doubt unless the system regains its workers by the deadline."""
    world = caller.world
    lost: list[Group] = []
    for _ in _wait_in_steps(caller, terms.deadline):
        for name in probes.names:
            caller.call(*(probes.repeat(name, client) for client in world.clients))
        had_lost = bool(lost)  # the death may be still to come, at the end of a long timeout
        lost = [group for group in _list_depleted(world) if _count_running(world, group.role) < workers[group.role]]
        if had_lost and not lost:
            break
    return _doubt_death(lost[0], world.now - terms.began) if lost else None


def _count_running(world: World, role: Role) -> int:
    """Count the threads with a role.  A successor may have another function, which calls that of the role."""
    count = 0
    for machine in world.machines.values():
        if machine.engine is not None and machine.processes is None:
            started = sum(life.group.role == role for life in world.lifetimes.list_living(machine))
            stacks = [{identify_code(frame.f_code) for frame in wait.frames} for wait in machine.engine.list_waits()]
            count += max(started, sum(stack.issuperset(role) for stack in stacks))
    return count


def _doubt_death(group: Group, seconds: float) -> Doubt:
    death = group.death
    assert death is not None
    function = "/".join(name.rpartition("<locals>.")[2] for _, _, name in group.role)
    error = f"{death.error}: {death.message[:120]}".removesuffix(": ")
    trace = " > ".join([*map(strip_site_packages, death.places), error])
    problem = f"The {group.noun} `{function}` of {group.host} died, and had no successor {seconds:,.0f} virtual seconds after the faults"
    message = f"{problem}.  Without faults it lives to the end.  Traceback: {trace}"
    return Doubt("thread-died", Severity.UNKNOWN, message, f"Catch the exception in its loop, or restart the {group.noun}.")
