"""Decode the number in the `variant` of a run that Hypothesis draws: the rules that it prefers, and whether it ends with a lasting fault.

Saved choices and `@reproduce_failure` hold these numbers, so their meanings must not change.
"""

from collections.abc import Callable, Sequence
from functools import partial

from ....explore.nemeses.context import Context
from ....explore.nemeses.default import find_share
from ....explore.nemeses.director.nemesis import hand_overs, play_phases
from ....explore.nemeses.lasting_fault import lasting_fault
from ....explore.nemeses.long_runs.nemesis import long_runs
from ....explore.nemeses.rehearsed.nemesis import REHEARSED, play_rounds
from ....sim.recovery import list_promises
from ....sim.scenario import ScenarioError
from ....sim.schedule import QUORUM_SAFE, Schedule
from ...hypothesis_adapter.rules import Shares
from ..runs.core import MachineCore
from ..runs.following import Follower
from ..runs.members import keeps_rule
from .cluster_strategies import GUIDED, NUMBERS, QUIET
from .overrides import create_drawer, has_all_calls

__all__ = [
    "find_player",
    "find_shares",
    "hands_over",
    "has_nemesis",
    "is_long",
    "list_rehearsed",
    "list_unfollowed",
    "make_lasting_context",
    "plan_header",
]

__tracebackhide__ = True  # pytest shows the user's frames only

_LASTING_RUNS = (6, 10, *range(14, NUMBERS, 8))
_LONG_RUNS = (*range(32, 272, 40), *range(272, NUMBERS, 200))
"""The numbers that end with a lasting fault, and those of long runs.  The first are the numbers that `explore` reserves for them."""

_LASTING_PLANS = 4
"""The runs that end with a lasting fault repeat this many first plans of a search, because the rules before a plan can spoil it."""

_LONG_SHARE, _HAND_OVER_SHARE = 0.5, 0.25
"""The share of the steps that is reserved for `run_long` and for `hand_over`, until they have played enough."""
_OWN_SHARE = 1 / 3
"""The share of the other steps that is reserved for the user's rules.  Like the other shares here, it is a judgement."""
_SWARM_ONE_IN = 3
"""One run in this many reserves none for them.  Some bugs show only while a rule stays disabled."""

_BETWEEN_SHARE = 0.5
"""The share of the steps that the user's rules get between the parts of a schedule."""

_WAIT_SHARE, _CALL_SHARE = 0.15, 0.25
"""The share of the steps of a `QUIET` or `GUIDED` run for `advance`, and of the others for the standard calls."""


def find_shares(number: int, follower: Follower | None, own: Sequence[str], standard: Sequence[str]) -> Shares:
    """Return the groups of rules that are preferred for the next step.  `own` names the user's rules, and `standard` the others."""

    def select(name: str) -> list[str]:
        return [name] if name in standard else []

    if number in (QUIET, GUIDED):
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


def has_nemesis(cls: type[MachineCore], number: int) -> bool:
    """Return True if a nemesis plays a part of the free run with this number."""
    if hands_over(number) and keeps_rule(cls, "hand_over"):
        return True
    if is_long(number) and keeps_rule(cls, "run_long"):
        return True
    return plan_header(cls, number) is not None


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
