"""Decide whether a run owes recovery, and within what time.  Both follow from the scenario and from the faults that have struck."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import Enum, auto
from math import inf

from ...properties.history import Incident
from ..budget import impaired
from ..fault import Fault
from ..record import Strike
from ..scenario import Scenario
from ..world import World

__all__ = ["Recovery", "classify_recovery", "find_deadline", "measure_longest_outage"]

_DEADLINE = 600.0
"""The default virtual seconds for a recovery.  Few leases and failure detectors take longer."""

_BACK_OFF = 2.0
"""The further seconds for each second of the longest outage.  A delay that doubles can become as long as the outage, plus its jitter."""

_REJOINING = 1 / 3
"""The share of `calm` for which a restarted host still counts as crashed.  All of `calm` would excuse most runs with two crashes."""

_OUTAGE_TAGS = ("crash", "halt", "cut", "restart")


class Recovery(Enum):
    """A scenario's promise of recovery after the faults of one run."""

    OWED = auto()
    POSSIBLE = auto()
    """Too many hosts have lost their memory at once, but they are back."""
    IMPOSSIBLE = auto()
    """Too many hosts are removed or have damaged disks."""


def classify_recovery(world: World, scenario: type[Scenario], strikes: Sequence[Strike]) -> Recovery:
    """Decide whether the system must recover, once all faults have ended."""
    damaged = impaired(world)
    tolerated = scenario._kp_count_tolerated(world.membership.jobs)
    if len(damaged) > tolerated or (damaged and len(damaged) == len(world.membership.services)):
        return Recovery.IMPOSSIBLE
    rejoining = 0.0 if _is_one_release(strikes) else _REJOINING * scenario.calm
    # One crash is always owed, or a single server with the default `tolerates` would never have to restart.
    if scenario.survives_outages or _count_crashed_at_once(world, strikes, rejoining) <= max(tolerated, 1):
        return Recovery.OWED
    return Recovery.POSSIBLE


def _is_one_release(strikes: Sequence[Strike]) -> bool:
    """Return True if the run's only fault deploys a version.  A release is planned, so its pace is no excuse."""
    struck = [strike for strike in strikes if strike.struck]
    return len(struck) == 1 and struck[0].fault == "rolling-restart" and bool(struck[0].detail)


def _count_crashed_at_once(world: World, strikes: Sequence[Strike], rejoining: float) -> int:
    """Return the most system hosts that were down at the same time, or had only just restarted.

    A restarted host has lost its memory, and needs `rejoining` seconds to copy the state of its peers.
    """
    down_until: dict[str, float] = {}
    most = 0
    services = world.membership.services
    for event in world.event_log.history:
        if type(event) is not Incident or event.host not in services:
            continue
        if event.kind in ("kill", "power-loss", "sigterm"):
            down_until[event.host] = inf
            most = max(most, sum(until > event.time for until in down_until.values()))
        elif event.kind == "restart" and down_until.get(event.host) == inf:
            down_until[event.host] = _find_undisturbed_end(strikes, event.time, rejoining)
    return most


def _find_undisturbed_end(strikes: Sequence[Strike], start: float, seconds: float) -> float:
    """Return the end of the first `seconds` after `start` without a pause or a partition.  The strikes are in order of time."""
    for strike in strikes:
        if strike.time >= start + seconds:
            break
        tags = Fault.registry.get(strike.fault, Fault).tagged()
        if strike.struck and not tags.isdisjoint(("halt", "cut")):
            start = max(start, inf if strike.ended is None else strike.ended)
    return start + seconds


def find_deadline(scenario: Scenario | type[Scenario], longest_outage: float) -> float:
    """Return the virtual seconds within which the system must recover."""
    return scenario._kp_declared_deadline() or _DEADLINE + _BACK_OFF * round(longest_outage)


def measure_longest_outage(strikes: Iterable[Strike], now: float) -> float:
    """Return the most seconds for which one fault has kept a host down, paused or cut off."""
    longest = 0.0
    for strike in strikes:
        tags = Fault.registry.get(strike.fault, Fault).tagged()
        if strike.struck and not tags.isdisjoint(_OUTAGE_TAGS):
            ended = now if strike.ended is None else strike.ended
            longest = max(longest, ended - strike.time)
    return longest
