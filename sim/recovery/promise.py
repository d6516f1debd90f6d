"""Decide whether a run owes recovery, and within what time.  Both follow from the scenario and from the faults that have struck."""

from collections.abc import Container, Iterable
from enum import Enum, auto
from math import inf
from typing import NamedTuple

from ...properties.history import Event, Incident
from ..budget import impaired
from ..fault import Fault
from ..record import Doubt, Severity, Strike
from ..scenario import Scenario
from ..world import World

__all__ = [
    "DEFAULT_DEADLINE",
    "Crash",
    "Recovery",
    "classify_recovery",
    "doubt_outage",
    "find_crash_limit",
    "find_damaged",
    "find_deadline",
    "list_crashes",
    "measure_longest_outage",
]

DEFAULT_DEADLINE = 600.0
"""The default virtual seconds for a recovery.  Few leases and failure detectors take longer."""

_BACK_OFF = 2.0
"""The further seconds for each second of the longest outage.  A delay that doubles can become as long as the outage, plus its jitter."""

_OUTAGE_TAGS = ("crash", "halt", "cut", "restart")


class Recovery(Enum):
    """A scenario's promise of recovery after the faults of one run."""

    OWED = auto()
    LIKELY = auto()
    """Too many hosts have lost their memory, one after another.  `experiment.py` judges a stall."""
    POSSIBLE = auto()
    """Too many hosts were down at once.  The rule is the same, but stalls are common, so the reruns come before any long wait."""
    IMPOSSIBLE = auto()
    """Too many hosts are removed or have damaged disks."""


class Crash(NamedTuple):
    """The loss of a host's memory by a fault, with its virtual times."""

    host: str
    time: float
    restarted: float = inf


def classify_recovery(world: World, scenario: type[Scenario]) -> Recovery:
    """Decide whether the system must recover, once all faults have ended."""
    damaged, finished = find_damaged(world), _find_finished(world)
    tolerated = scenario._kp_count_tolerated(world.membership.jobs | finished)
    # Even a generous `tolerates` needs one intact copy of the data.
    if len(damaged) > tolerated or (damaged and len(damaged) == len(world.membership.services) - len(finished)):
        return Recovery.IMPOSSIBLE
    if scenario.survives_outages:
        return Recovery.OWED
    crashes = list_crashes(world.event_log.history, world.membership.services)
    limit = find_crash_limit(world, scenario)
    # A host that crashes again loses nothing that its peers do not still have.
    if len({crash.host for crash in crashes}) <= limit:
        return Recovery.OWED
    down_until: dict[str, float] = {}
    for crash in crashes:
        down_until[crash.host] = crash.restarted
        if sum(until >= crash.time for until in down_until.values()) > limit:
            return Recovery.POSSIBLE
    return Recovery.LIKELY


def find_damaged(world: World) -> frozenset[str]:
    """Return the hosts that are still impaired after all faults have ended.  A program that has returned is not one of them."""
    return impaired(world) - _find_finished(world)


def _find_finished(world: World) -> frozenset[str]:
    """Return the members whose programs have returned, and whose disks are intact.  Like jobs, they are not replicas."""
    roster = world.membership
    machines = [world.machines[name] for name in roster.members if name not in roster.jobs]
    ended = frozenset(machine.name for machine in machines if not machine.alive and not machine.lost_durable_data)
    if not ended:
        return ended  # saves a pass over the history
    return ended.intersection(roster.list_returned())


def find_crash_limit(world: World, scenario: type[Scenario]) -> int:
    """Return the number of hosts that may lose their memory.  It is at least 1, or a single server would never have to restart."""
    return max(scenario._kp_count_tolerated(world.membership.jobs | _find_finished(world)), 1)


def list_crashes(history: Iterable[Event], hosts: Container[str]) -> list[Crash]:
    """Return the crashes of these hosts in order.  A kill that ends a shutdown is not another crash."""
    crashes: list[Crash] = []
    down: dict[str, int] = {}
    for event in history:
        if type(event) is not Incident or event.host is None or event.host not in hosts:
            continue
        if event.kind in ("kill", "power-loss", "sigterm") and event.host not in down:
            down[event.host] = len(crashes)
            crashes.append(Crash(event.host, event.time))
        elif event.kind == "restart" and event.host in down:
            position = down.pop(event.host)
            crashes[position] = crashes[position]._replace(restarted=event.time)
    return crashes


def doubt_outage(problem: str) -> Doubt:
    """Return the doubt about a stall that too many crashes may explain."""
    cause = "More hosts than `tolerates` had crashed before they could recover."
    remedy = "If the system need not survive that, add `survives_outages = False` to the scenario.  With True, you get a shrunk report."
    return Doubt("no-recovery", Severity.UNKNOWN, f"In the check of recovery, {problem}.", f"{cause}  {remedy}")


def find_deadline(scenario: Scenario | type[Scenario], longest_outage: float) -> float:
    """Return the virtual seconds within which the system must recover."""
    return scenario.recovery_time or DEFAULT_DEADLINE + _BACK_OFF * round(longest_outage)


def measure_longest_outage(strikes: Iterable[Strike], now: float) -> float:
    """Return the most seconds for which one fault has kept a host down, paused or cut off."""
    longest = 0.0
    for strike in strikes:
        tags = Fault.registry.get(strike.fault, Fault).tagged()
        if strike.struck and not tags.isdisjoint(_OUTAGE_TAGS):
            ended = now if strike.ended is None else strike.ended
            longest = max(longest, ended - strike.time)
    return longest
