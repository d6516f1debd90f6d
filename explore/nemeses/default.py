"""The mix of nemeses that a scenario gets unless it sets `nemesis`.

Each key of `ONE_IN` is part of a hash.  Changing one changes which numbered schedules use that nemesis.
"""

from __future__ import annotations

from ...sim.scenario import Scenario
from ..inspection.cost import is_protocol
from .base import Nemesis, chance, first_of, when, with_background, with_rewrites
from .bridge_restart import bridge_restart
from .bursts import bursts
from .context import Context
from .director.nemesis import chains, hand_overs
from .double_crash import crash_pairs, double_crash
from .evidence import read_again, stop_writing
from .fault_pairs import fault_pairs
from .first_start import first_start
from .held_messages import held_messages
from .late_messages import late_messages
from .leader_churn import leader_churn, single_failover
from .leader_pause import leader_pause
from .pause_race import pause_race
from .poisson import poisson, targeted
from .quorum_contention import can_contend, partial_broadcasts, quorum_contention
from .slow_disk import slow_disk
from .stale_leader import stale_leader

__all__ = ["DEFAULT", "DEFAULT_MAIN", "DEFAULT_WITHOUT_REWRITES", "DIRECTED", "ONE_IN", "is_directed"]

DIRECTED = "hand-overs"
"""The key that selects the schedules for which `is_directed` holds."""

ONE_IN = {"limp": 2, "straggle": 6, "relapse rounds": 16, "partial": 6, "bridge": 10, "burst": 8, "first start": 4}
ONE_IN |= {DIRECTED: 1}  # of the schedules for which `is_directed` holds
# No search of `benchmarks/ablation.py` was slower without these.  They run when they are named, or when a `Context` selects their key.
ONE_IN |= dict.fromkeys(("sleep", "once", "rivals", "contention", "relapse", "chains", "held", "stop writing", "read again"), 0)
"""For each key, the N such that the key selects one schedule in N.  With 0 it selects none."""


def _if_selected(key: str, nemesis: Nemesis) -> Nemesis:
    """Apply a nemesis to one in `ONE_IN[key]` schedules.  Unlike with `chance`, changing that rate does not alter the others."""
    return when(lambda ctx: ctx.selects(key, ONE_IN[key]), nemesis)


def _needs_bursts(ctx: Context) -> bool:
    """Return True for the usual share of the schedules, and for those that interleave the file operations of process hosts."""
    if ctx.selects("burst", ONE_IN["burst"]):
        return True
    return bool(ctx.header.noise.step_time) and ctx.swarm.uses_disk


def is_directed(scenario: type[Scenario], number: int) -> bool:
    """Return True if the director draws schedule `number`.  Its runs are long, and gain most where several hosts run a protocol."""
    if not ONE_IN[DIRECTED] or not scenario.faults or not scenario._draws_calls():
        return False
    if is_protocol(scenario):
        return number % 2 == 1
    return number % 8 == 7


_TIMED = first_of(
    _if_selected("contention", when(lambda ctx: ctx.adds_faults and can_contend(ctx), chance(0.7, quorum_contention))),
    _if_selected("bridge", bridge_restart),
    _if_selected("rivals", stale_leader),
    _if_selected("relapse rounds", double_crash),
    _if_selected("sleep", leader_pause),
    # Kill points give `targeted` much to choose from, so it gets a larger share when there are any.
    when(lambda ctx: ctx.scenario.killpoints, chance(0.25, fault_pairs), otherwise=chance(0.5, fault_pairs)),
    when(
        lambda ctx: not ctx.calibrating,
        chance(0.45, first_of(leader_churn, pause_race), otherwise=_if_selected("once", single_failover)),
    ),
    when(lambda ctx: ctx.swarm.points, chance(0.8, targeted)),
    poisson,
)

_BACKGROUNDS = (
    when(lambda ctx: ctx.adds_faults, _if_selected("straggle", late_messages)),
    when(lambda ctx: ctx.adds_faults, _if_selected("partial", partial_broadcasts)),
)

DEFAULT_MAIN = first_of(_if_selected(DIRECTED, hand_overs), _TIMED)

DEFAULT_WITHOUT_REWRITES = with_background(
    _TIMED, when(lambda ctx: ctx.adds_faults, _if_selected("limp", slow_disk)), *_BACKGROUNDS, _if_selected("first start", first_start)
)

# A rewrite would undo the aim of the director.
DEFAULT = first_of(
    with_background(first_of(_if_selected(DIRECTED, hand_overs), _if_selected("chains", chains)), *_BACKGROUNDS),
    with_rewrites(
        DEFAULT_WITHOUT_REWRITES,
        when(lambda ctx: not ctx.selects("relapse rounds", ONE_IN["relapse rounds"]), _if_selected("relapse", crash_pairs)),
        _if_selected("held", held_messages),
        when(_needs_bursts, bursts),
        _if_selected("stop writing", stop_writing),
        _if_selected("read again", read_again),
    ),
)
