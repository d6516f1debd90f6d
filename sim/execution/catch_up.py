"""Give a system time to catch up after a long run, before the final operations and the verdicts.

A scenario's `calm` is chosen for faults of seconds.  After minutes, a correct host may still wait for its next retry, or copy a backlog.
The time follows from the run itself, so it also fits each schedule that the shrinker tries.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from ...properties.history import Observe
from ...properties.verdict import Status, Verdict
from ..fault import Fault
from ..record import Strike

if TYPE_CHECKING:
    from ..world import World

__all__ = ["let_catch_up", "measure_longest_outage"]

_CALMS = 10
"""The least wait, as a multiple of the scenario's `calm`."""

_BACK_OFF = 2.0
"""The wait for each second of the longest outage.  A delay that doubles can become as long as the outage, and jitter adds to it."""

_PER_CALL, _PER_CALL_IF_CHANGING = 0.1, 1.0
"""The seconds for copying the effect of one call, as with one entry per heartbeat.  Hosts that show progress get the larger number."""

_IDLE_SECONDS, _IDLE_WORK = 600.0, 20_000
"""Periodic repairs can be minutes apart, so the wait lasts this long unless that costs more than this work."""

_MOST_ENTRIES = 2_500_000
"""The length of a run's digest at which waiting ends, so that it never causes a flood."""

_QUIET = 2.0
"""The least seconds without a change after which hosts count as settled."""

_OUTAGE_TAGS = ("crash", "halt", "cut", "restart")


def measure_longest_outage(strikes: Iterable[Strike], now: float) -> float:
    """Return the most seconds for which one fault has kept a host down, paused or cut off."""
    longest = 0.0
    for strike in strikes:
        tags = Fault.registry.get(strike.fault, Fault).tagged()
        if strike.struck and not tags.isdisjoint(_OUTAGE_TAGS):
            ended = now if strike.ended is None else strike.ended
            longest = max(longest, ended - strike.time)
    return longest


def let_catch_up(world: World, strikes: Iterable[Strike], calls: int, calm: float, waited: float = 0.0) -> None:
    """Advance a world whose faults have ended, and that has already had `waited` seconds to catch up.

    End the run as `unknown` if the event limit leaves too little time.
    """
    log = world.event_log
    began, work_before = world.now - waited, log.work
    outage = measure_longest_outage(world.fault_ends.annotate(strikes), began)
    owed = _CALMS * calm + _BACK_OFF * outage + _PER_CALL * calls
    observed: dict[tuple[str, str], object] = {}
    has_changed = True
    while not world.stopped and log.digest.length < _MOST_ENTRIES:
        is_copying = has_changed and waited < owed + _PER_CALL_IF_CHANGING * calls
        is_cheap = waited < _IDLE_SECONDS and log.work - work_before < _IDLE_WORK
        if waited >= owed and not is_copying and not is_cheap:
            return
        has_changed = _watch_changes(world, max(calm, _QUIET), observed)
        waited = world.now - began
    if not world.stopped and waited < owed:
        reason = f"the system was owed {owed:,.0f} s to catch up, but the run neared its event limit; limit the faults with `longest`"
        log.give_up(Verdict("NoHang", Status.UNKNOWN, reason))


def _watch_changes(world: World, seconds: float, observed: dict[tuple[str, str], object]) -> bool:
    """Advance the world and update the hosts' `observed` values.  Return True if one has changed or a disk was used."""
    log = world.event_log
    first, disk_bytes, before = len(log.history), log.disk_bytes, dict(observed)
    world.advance(seconds)
    for event in log.history[first:]:
        if isinstance(event, Observe):
            observed.update({(event.host, name): value for name, value in event.values.items()})
    return observed != before or log.disk_bytes != disk_bytes
