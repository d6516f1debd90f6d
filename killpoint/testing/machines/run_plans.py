"""Plan the runs of a `ClusterMachine`: the schedule that each follows, its number of steps, and the rules that get them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from ...explore.inspection.cost import is_expensive
from ...explore.nemeses.context import Context
from ...explore.nemeses.default import find_share
from ...explore.nemeses.director.nemesis import hand_overs, play_phases
from ...explore.nemeses.lasting_fault import lasting_fault
from ...explore.nemeses.long_runs.nemesis import long_runs
from ...explore.nemeses.rehearsed.nemesis import REHEARSED, play_rounds
from ...sim.recovery import list_promises
from ...sim.scenario import ScenarioError
from ...sim.schedule import QUORUM_SAFE, Schedule
from ..hypothesis_adapter.rules import Shares
from .cluster_strategies import NUMBERS
from .core import MachineCore
from .following import Follower
from .link import RunPlan
from .members import keeps_rule
from .overrides import create_drawer, has_all_calls, has_user_rules, is_plain

__all__ = [
    "ROUND",
    "SEQUENCE",
    "find_player",
    "find_shares",
    "hands_over",
    "is_long",
    "list_rehearsed",
    "list_unfollowed",
    "make_lasting_context",
    "may_follow",
    "plan_header",
    "plan_run",
    "plan_sequence",
]

__tracebackhide__ = True  # pytest shows the user's frames only

_LASTING_RUNS = (6, 10, *range(14, NUMBERS, 8))
_LONG_RUNS = (*range(32, 272, 40), *range(272, NUMBERS, 200))
"""The free runs that end with a lasting fault, and the long ones.  The user's rules decide their work, so they are counted."""

_LASTING_PLANS = 4
"""The runs that end with a lasting fault repeat this many first plans of a search, because the rules before a plan can spoil it."""

_NEMESIS_STEPS = 15
"""The steps of a run in which a nemesis plays.  The nemesis adds about as much work as the other runs' further steps."""
_LONG_SHARE, _HAND_OVER_SHARE = 0.5, 0.25
"""The share of those steps that is reserved for `run_long` and for `hand_over`, until they have played enough."""
_OWN_SHARE = 1 / 3
"""The share of the other steps that is reserved for the user's rules."""
_SWARM_ONE_IN = 3
"""One run in this many reserves none for them.  Some bugs show only while a rule stays disabled."""

_FIRST_FREE, _FREE_ONE_IN = 6, 16
"""The free runs of a machine without rules of its own.  A free run follows no schedule, and Hypothesis picks all its steps."""
_BETWEEN_SHARE = 0.5
"""The share of the steps that the user's rules get between the parts of a schedule."""

ROUND = 10
"""The runs of the directed search that share one sequence of steps."""
SEQUENCE = NUMBERS - 1
"""The number of every run that draws such a sequence.  It has neither faults nor noise."""
_SEQUENCE_STEPS = (25, 25, 50, 25, 100)
"""The steps of the sequences, in turn.  The longer ones reach the points behind thresholds."""
_WAIT_SHARE, _CALL_SHARE = 0.15, 0.25
"""The share of a sequence's steps for `advance`, and of the others for the standard calls.  The user's rules get the rest."""


def plan_run(cls: type[MachineCore], earlier: int) -> RunPlan:
    """Return the plan of the run that comes after `earlier` others."""
    has_own_rules = has_user_rules(cls)
    free = range(2, earlier + 1, 2) if has_own_rules else range(_FIRST_FREE, earlier + 1, _FREE_ONE_IN)
    turn = _count_directed(cls, earlier)
    if _count_directed(cls, earlier + 1) > turn:
        return RunPlan(earlier, steps=_limit_steps(cls, earlier), turn=turn)  # a turn with nothing to repeat is a free run
    if earlier in free or not keeps_rule(cls, "follow_schedule"):
        return RunPlan(earlier, steps=_limit_steps(cls, earlier))
    number = earlier - len(free) - _count_directed(cls, earlier, 2) - 1  # run 0 is free too
    if has_own_rules or not may_follow(cls, number):
        return RunPlan(number, follows=True, steps=_NEMESIS_STEPS)
    return RunPlan(number, follows=True, steps=0 if is_plain(cls) else 2)  # `start` and `follow_schedule`


def _limit_steps(cls: type[MachineCore], number: int) -> int | None:
    """Return the steps of a free run, if it should have fewer than Hypothesis's default."""
    if hands_over(number) and keeps_rule(cls, "hand_over"):
        return _NEMESIS_STEPS
    if is_long(number % NUMBERS) and keeps_rule(cls, "run_long"):
        return _NEMESIS_STEPS
    return None if plan_header(cls, number) is None else _NEMESIS_STEPS


def _count_directed(cls: type[MachineCore], end: int, step: int = 1) -> int:
    """Return how many of the runs 1, 1 + `step` and so on before `end` belong to the directed search.

    It gets two runs in three if the rules make calls that no followed schedule has.  Otherwise it gets half of the free runs.
    The first runs stay free or followed, because their many faults find a shallow bug at once.
    """
    if not has_user_rules(cls) or not keeps_rule(cls, "inject_at"):
        return 0
    period, places = (4, [4]) if has_all_calls(cls) else (6, [5, 7, 8, 10])
    rows = [range(place, end, period) for place in places if (place - 1) % step == 0]
    return sum(len(row) - sum(long in row for long in _LONG_RUNS) for row in rows)


def plan_sequence(cls: type[MachineCore], number: int) -> RunPlan:
    """Return the plan of the run that draws the steps for a round of the directed search."""
    lengths = _SEQUENCE_STEPS[:1] if is_expensive(cls.scenario) else _SEQUENCE_STEPS
    return RunPlan(SEQUENCE, steps=lengths[number % len(lengths)])


def find_shares(number: int, follower: Follower | None, own: Sequence[str], standard: Sequence[str]) -> Shares:
    """Return the groups of rules that are preferred for the next step.  `own` names the user's rules, and `standard` the others."""

    def select(name: str) -> list[str]:
        return [name] if name in standard else []

    if number == SEQUENCE:
        calls = [name for name in standard if name.startswith("call_")]
        return (select("advance"), _WAIT_SHARE), (calls, _CALL_SHARE), (own, 1.0), ([*calls, *select("advance")], 1.0)
    if follower is None:
        long = _LONG_SHARE if is_long(number) else 0.0
        directed = _HAND_OVER_SHARE if hands_over(number) else 0.0
        shares = long, directed, _OWN_SHARE if (number + 1) % _SWARM_ONE_IN else 0.0, 0.0
    elif follower.remaining:
        shares = 0.0, 0.0, _BETWEEN_SHARE if follower.interleaves else 0.0, 1.0
    else:
        shares = 0.0, 0.0, 1.0, 0.0
    return list(zip((select("run_long"), select("hand_over"), own, select("follow_schedule")), shares, strict=True))


def may_follow(cls: type[MachineCore], number: int) -> bool:
    """Return True if the machine can follow the schedule with this number without bypassing the user's rules."""
    if is_long(number) and not keeps_rule(cls, "run_long"):
        return False
    is_lasting = number in _LASTING_RUNS
    if is_lasting and list_promises(cls.scenario.mutant(cls.mutant)) and not has_all_calls(cls):  # `Available` calls every operation
        return False
    return keeps_rule(cls, "follow_schedule")


def list_unfollowed(cls: type[MachineCore]) -> tuple[str, ...]:
    """Return the names of the nemeses whose schedules would bypass the user's rules."""
    names = () if keeps_rule(cls, "run_long") else (long_runs.name,)
    return names if has_all_calls(cls) else (*names, lasting_fault.name)


def hands_over(number: int) -> bool:
    """Return True if the free run with this number may take the rule `hand_over`."""
    return number % 2 == 1


def is_long(number: int) -> bool:
    """Return True if the free run with this number is a long run."""
    return bool(find_share(long_runs.name).share) and number in _LONG_RUNS


def make_lasting_context(cls: type[MachineCore], variant: int) -> Context | None:
    """Return the context that draws the lasting fault of a run, or None if the run ends without one."""
    scenario = cls.scenario.mutant(cls.mutant)
    if variant % NUMBERS not in _LASTING_RUNS or not list_promises(scenario):
        return None
    drawer = create_drawer(cls)
    if not drawer.kinds or not has_all_calls(cls):  # the check would bypass the user's rules
        return None
    ctx = drawer.make_context(variant)
    ctx.earlier = _LASTING_RUNS.index(variant % NUMBERS) % _LASTING_PLANS
    return ctx


def plan_header(cls: type[MachineCore], variant: int) -> Schedule | None:
    """Return the header that the lasting fault of a run needs, or None if Hypothesis is free to draw one."""
    ctx = make_lasting_context(cls, variant)
    if ctx is None or cls.budget not in (None, QUORUM_SAFE) or lasting_fault(ctx) is None:
        return None
    return ctx.header


def list_rehearsed(ctx: Context) -> list[str]:
    """Return the names of the nemeses that can play in place of the director."""
    return [name for name, player in REHEARSED.items() if player.applies(ctx)]


def find_player(ctx: Context, nemesis: str) -> Callable[..., None]:
    """Return the function with which a nemesis continues a run.  Raise ScenarioError if it has none, or does not apply."""
    if nemesis == hand_overs.name:
        return play_phases
    names = list_rehearsed(ctx)
    if nemesis not in names:
        raise ScenarioError(f"hand_over cannot play {nemesis!r} with this machine's faults; use {' or '.join([hand_overs.name, *names])}")
    return partial(play_rounds, nemesis)
