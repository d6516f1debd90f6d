"""The mix of nemeses that a scenario gets unless it sets `nemesis`.  `benchmarks/search/ablation.py` measures what each row earns."""

from __future__ import annotations

from ...sim.noise import keyed_integer
from ...sim.scenario import Scenario
from ..inspection.cost import is_protocol
from .base import first_of
from .bridge_restart import bridge_restart
from .bursts import bursts
from .director.nemesis import hand_overs
from .double_crash import double_crash
from .fault_pairs import fault_pairs
from .first_start import first_start
from .late_messages import late_messages
from .leader_churn import leader_churn
from .long_runs.nemesis import long_runs
from .pause_race import pause_race
from .poisson import poisson, targeted
from .quorum_contention import partial_broadcasts
from .rehearsed.nemesis import REHEARSED, late_writes, recovery_faults
from .shares import Share, combine, combine_mains
from .slow_disk import slow_disk

__all__ = ["DEFAULT", "DEFAULT_MAIN", "DIRECTED", "LONG", "SHARES", "find_share", "is_directed", "is_long", "select_rehearsed"]

SHARES = (
    # Main nemeses.  Each takes its share of the schedules that the rows above it have left.
    Share(long_runs, one_in=40, live=True),  # counted by `is_long`, not hashed
    Share(hand_overs, one_in=2, live=True),  # counted by `is_directed`, not hashed
    Share(recovery_faults, one_in=8, live=True),
    Share(late_writes, one_in=16, live=True),
    Share(bridge_restart, one_in=10),
    Share(double_crash, one_in=16),
    # Kill points give `targeted` much to choose from, so more is left for it when there are any.
    Share(fault_pairs, probability=0.25, only_if=lambda ctx: ctx.scenario.killpoints),
    Share(fault_pairs, probability=0.5, only_if=lambda ctx: not ctx.scenario.killpoints),
    Share(first_of(leader_churn, pause_race), probability=0.45, only_if=lambda ctx: not ctx.calibrating),
    Share(targeted, probability=0.8, only_if=lambda ctx: ctx.swarm.points),
    Share(poisson),
    # Backgrounds.  Each is selected independently.
    Share(slow_disk, one_in=2, only_if=lambda ctx: ctx.adds_faults),
    Share(late_messages, one_in=6, only_if=lambda ctx: ctx.adds_faults, live=True),
    Share(partial_broadcasts, one_in=6, only_if=lambda ctx: ctx.adds_faults, live=True),
    Share(first_start, one_in=4),
    # Rewrites, in order.  `step_time` interleaves the file operations of process hosts, which matters only if their calls overlap.
    Share(bursts, one_in=8, also_if=lambda ctx: ctx.header.noise.step_time and ctx.swarm.uses_disk),
)

DEFAULT = combine(SHARES)
DEFAULT_MAIN = combine_mains(SHARES)

DIRECTED = hand_overs.name
"""The key that selects the schedules for which `is_directed` holds."""

LONG = long_runs.name
"""The key that selects the schedules for which `is_long` holds."""

_FIRST_LONG = 32
"""The number of the first long run.  Shallow bugs show before it, in runs that shrink faster.  It is even, so the director loses none."""

_RARER_WITHOUT_PROTOCOL = 4
"""Divides the director's share.  Its runs are long, and gain most where several hosts run a protocol."""


def find_share(name: str) -> Share:
    """Return the first row of `SHARES` that has the nemesis with this name."""
    return next(share for share in SHARES if name in share.nemesis.named())


def select_rehearsed(seed: int, number: int) -> str | None:
    """Return the name of the rehearsing nemesis that the hash selects for schedule `number`, or None."""
    for name in REHEARSED:
        one_in = find_share(name).one_in
        if one_in and keyed_integer(seed, name, number) % one_in == 0:
            return name
    return None


def is_long(number: int) -> bool:
    """Return True if schedule `number` is a long run.  They are evenly spaced, so that every search of some length has its share."""
    period = find_share(LONG).one_in
    if not period:
        return False
    return (number - _FIRST_LONG) % period == 0


def is_directed(scenario: type[Scenario], number: int) -> bool:
    """Return True if the director draws schedule `number`."""
    period = find_share(DIRECTED).one_in
    if not period or not scenario.faults or not scenario._draws_calls():
        return False
    if not is_protocol(scenario):
        period *= _RARER_WITHOUT_PROTOCOL
    return (number + 1) % period == 0
