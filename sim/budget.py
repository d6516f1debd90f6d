"""The fault budget: a limit on how many system hosts may be impaired at once.

A protocol promises progress while a majority of its hosts is up and connected.  Faults in a quorum-safe run stay within that limit, so the
run can check liveness.  An unlimited run normally checks only safety.  The budget is checked when a fault is injected, not when it is
planned, so it still holds after the shrinker has moved actions.

A second limit bounds the hosts that break their promises.  It holds in unlimited runs too, because safety depends on it.
"""

from collections.abc import Callable, Sequence

from .fault import FaultOutcome
lazy from .fault_world import FaultMachine, FaultWorld

__all__ = ["TOO_MANY_FAULTY", "affords", "affords_damage", "impaired", "strike_hosts"]

TOO_MANY_FAULTY = FaultOutcome("over-budget", detail="more faulty hosts than `max_faulty_hosts` allows")
"""The outcome of a fault that `affords_damage` refuses."""


def impaired[MachineT: FaultMachine](world: FaultWorld[MachineT]) -> frozenset[str]:
    """Return the names of the impaired system hosts.

    A host is impaired if it is down, shutting down, paused, short of CPU or memory, or has a faulty or damaged disk.  It is also impaired
    if it lacks a two-way link to a majority of the system, if a partition cuts it off from outsiders or clients, or if its lookups fail or
    its name is stale.  Jobs do not count.  A forked outsider impairs all hosts, because nothing replaces it.
    """
    services = world.membership.services
    if any(machine.is_forked and machine.role == "outsider" for machine in world.machines.values()):
        return frozenset(services)
    majority = len(services) // 2 + 1
    peers = frozenset(services)
    found = set()
    for name in services:
        machine = world.machines[name]
        reach = len(services) - len((world.network.find_separated(name) & peers) - {name})
        short = machine.slow or machine.memory_limits
        cut_off = reach < majority or machine.external_cuts
        down = not machine.alive or machine.stopping is not None
        if down or machine.paused or machine.lost_durable_data or short or machine.disk_troubles.there or cut_off:
            found.add(name)
    return frozenset(found)


def affords[MachineT: FaultMachine](world: FaultWorld[MachineT], hosts: Sequence[str]) -> bool:
    """Return True if the budget allows impairing `hosts` in addition to those already impaired."""
    return world.tolerates is None or len(impaired(world) | (set(hosts) & set(world.membership.services))) <= world.tolerates


def affords_damage[MachineT: FaultMachine](world: FaultWorld[MachineT], hosts: Sequence[str], *, is_fork: bool = False) -> bool:
    """Return True if `hosts` may lose durable data or be forked, in addition to those that have.

    A world without a limit allows any number until the first fork, and one host from then on.
    """
    limit = world.max_faulty
    if limit is None:
        if not is_fork and not any(machine.is_forked for machine in world.machines.values()):
            return True
        limit = 1
    return len({name for name, machine in world.machines.items() if machine.lost_durable_data}.union(hosts)) <= limit


def strike_hosts[MachineT: FaultMachine](
    world: FaultWorld[MachineT], machines: Sequence[MachineT], hit: Callable[[MachineT], str | None]
) -> FaultOutcome:
    """Call `hit` on each machine, unless there are none or they would exceed the budget.  `hit` may return a detail for reports."""
    names = tuple(machine.name for machine in machines)
    if not names:
        return FaultOutcome("nothing")
    if not affords(world, names):
        return FaultOutcome("over-budget")
    return FaultOutcome("struck", names, "; ".join(filter(None, [hit(machine) for machine in machines])))
