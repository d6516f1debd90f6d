"""Divide the work of a `ClusterMachine`'s search among its sorts of run, with the allocator of `explore`.

| row | its runs |
| --- | --- |
| `explored` | the schedules of `explore` for the same seed, in their order, under the user's invariants |
| `mixed` | the same schedules, with the user's rules between or after their actions |
| `aimed` | rules without faults, and one fault within them (`aiming/`) |
| `free` | any rules that Hypothesis picks |

No calibration knows the cost of the user's rules, so each row is charged the work that its runs have done.  Work is simulated, so run n
still depends only on the seed, n and the code.  Workers begin a run before the earlier ones have ended.  A run is therefore planned from
the first three quarters of the earlier runs, and the others count with the mean work of their row.
"""

from collections.abc import Mapping
from statistics import fmean
from typing import NamedTuple

from ....explore.generate import prefers_short_runs
from ....explore.nemeses.base import Nemesis
from ....explore.nemeses.director.calls import divide_operations
from ....explore.nemeses.selection import requested
from ....explore.nemeses.shares import UNMEASURED, Allocator, Share
from ....explore.support.options import current
from ...hypothesis_adapter.rules import has_invariants, list_initializers
from ..aiming.aimed_fault import NEMESES, list_aims_between
from ..aiming.aims import AimChooser, AimKind, Attempt, Survey
from ..runs.core import MachineCore
from ..runs.link import RunPlan
from ..runs.members import keeps_rule
from ..standard.cluster_strategies import GUIDED, NUMBERS
from ..standard.overrides import create_drawer, has_all_calls, has_user_rules, list_standard_operations
from ..standard.variants import has_nemesis

__all__ = ["AIMED", "EXPLORED", "FREE", "MIXED", "Allotment", "RunResult", "Turn", "choose_shares"]

FREE, EXPLORED, AIMED, MIXED = "free", "explored", "aimed", "mixed"
"""The rows, in the order of their first turns."""

_WITHOUT_RULES = {FREE: 1, EXPLORED: 15}
"""The standard rules alone seldom find what the nemeses miss."""
_BESIDE_CALLS = {FREE: 1, AIMED: 2, MIXED: 2}
"""Only `mixed` shows the user's rules the states that a whole schedule of calls and faults leaves."""
_IN_PLACE_OF_CALLS = {FREE: 1, AIMED: 4, MIXED: 1}
"""A schedule without calls cannot aim its faults, so `aimed` finds most bugs of `benchmarks.search.textbook_rules`."""
_FOR_SHORT_RUNS = 3
"""The factor on the share of `explored` if it begins with short runs.  A minute would otherwise end far before their list."""

_SET_UP = 1000
"""The work that takes as long as a run's set-up and Hypothesis's draws.  Without it, rules that do nothing would get every run."""
_NEMESIS_STEPS = 15
"""The steps of a run in which a nemesis plays.  The nemesis adds about as much work as the other runs' further steps."""
_PENDING = 1 / 4
"""The part of the earlier runs whose results a plan does not need.  Eight jobs are busy from run 28 on."""


class RunResult(NamedTuple):
    """The facts about a run on which the plans of later ones depend.  With `is_unrepeatable`, passing steps have failed the second time."""

    work: int = 0
    survey: Survey | None = None
    is_unrepeatable: bool = False


class Turn(NamedTuple):
    """The plan of one run.  `work` is the estimate that its row was charged."""

    row: str
    plan: RunPlan
    attempt: Attempt | None
    work: float


def choose_shares(kind: type[MachineCore], *, may_aim: bool = True) -> dict[str, int]:
    """Return the share of each row that applies to a machine."""
    follows = keeps_rule(kind, "follow_schedule")
    if has_user_rules(kind):
        is_explored = follows and _keeps_writes(kind)
        shares = dict(_BESIDE_CALLS if is_explored else _IN_PLACE_OF_CALLS)
    else:
        is_explored = False
        shares = dict(_WITHOUT_RULES)
    has_aims = may_aim and keeps_rule(kind, "inject_at") and bool(_list_aim_kinds(kind))
    is_narrowed = current().nemesis is not None  # a free run could inject any fault
    applies = {FREE: not is_narrowed, EXPLORED: follows, AIMED: has_aims, MIXED: follows}
    shares = {row: share for row, share in shares.items() if applies[row]}
    if is_explored:
        is_service = not is_narrowed and prefers_short_runs(kind._kp_find_drawn_scenario(), kind.mutant)
        shares[EXPLORED] = sum(shares.values()) * (_FOR_SHORT_RUNS if is_service else 1)
        if not _checks_without_rules(kind):  # the larger share goes where a wrong answer can fail
            shares[EXPLORED], shares[MIXED] = shares[MIXED], shares[EXPLORED]
    return shares


def _reserve_first_runs() -> dict[int, str]:
    """Return the first turns of a machine without rules of its own.  Its free runs come late, so that it begins as `explore` does."""
    period = sum(_WITHOUT_RULES.values())
    return {number: EXPLORED if (number + 1) % period else FREE for number in range(UNMEASURED)}


def _keeps_writes(kind: type[MachineCore]) -> bool:
    """Return True if the standard rules can change the system without the user's rules."""
    writes, _ = divide_operations(kind.scenario.mutant(kind.mutant).operations())
    kept = list_standard_operations(kind)
    return has_all_calls(kind) or any(spec.name in kept for spec in writes)


def _checks_without_rules(kind: type[MachineCore]) -> bool:
    """Return True if a property or an invariant judges the runs in which no rule of the user's takes a step."""
    scenario = kind.scenario.mutant(kind.mutant)
    return bool(scenario.properties or scenario.liveness) or has_invariants(kind)


def _list_aim_kinds(kind: type[MachineCore]) -> list[AimKind]:
    nemesis = current().nemesis
    if nemesis is None:
        return list(AimKind)
    named = [each.name for each in requested(kind.scenario.mutant(kind.mutant), nemesis)]
    return [each for each in AimKind if NEMESES[each] in named]


class Allotment:
    """The turns of one search.  `results` gets an entry for each finished run, by its number."""

    def __init__(self, kind: type[MachineCore], seed: int, shares: Mapping[str, int], results: Mapping[int, RunResult]) -> None:
        self._kind = kind
        self._results = results
        order = [name for name in (FREE, EXPLORED, AIMED, MIXED) if name in shares]
        self._rows = {name: self._make_row(name, shares[name]) for name in order}
        reserved = _reserve_first_runs() if shares == _WITHOUT_RULES else {}
        self._allocator = Allocator(list(self._rows.values()), reserved, create_drawer(kind).make_context)
        self.between = list_aims_between(kind, seed) if AIMED in shares else []
        self._chooser = AimChooser(self.between, _list_aim_kinds(kind))
        self._works: dict[str, list[float]] = {name: [] for name in order}
        self._turns: list[Turn] = []
        self._known = 0

    def _make_row(self, name: str, share: int) -> Share:
        nemesis = Nemesis(lambda _ctx: (), name)  # the allocator needs only its name
        return Share(nemesis, share, applies=lambda _ctx: True, cost=lambda _ctx: self._estimate(name), is_list=True)

    def _estimate(self, row: str) -> float:
        return fmean(self._works[row] or [_SET_UP])

    def find_turn(self, number: int) -> Turn | None:
        """Return the turn of a run, or None while it needs the result of an unfinished one."""
        while len(self._turns) <= number:
            position = len(self._turns)
            if not self._charge_up_to(position - int(position * _PENDING)):
                return None
            row, earlier = self._allocator.find_turn(position)
            attempt = self._chooser.choose(earlier) if row == AIMED else None
            self._turns.append(Turn(row, self._plan_run(row, earlier), attempt, self._estimate(row)))
        return self._turns[number]

    def _charge_up_to(self, end: int) -> bool:
        """Take the results of the runs before `end`.  Return False if one is missing."""
        while self._known < end:
            result = self._results.get(self._known)
            if result is None:
                return False
            row, *_, estimate = self._turns[self._known]
            self._known += 1
            self._works[row].append(_SET_UP + result.work)
            self._allocator.correct(self._rows[row], _SET_UP + result.work - estimate)
            if result.survey is not None:
                self._chooser.add_survey(result.survey)
            if result.is_unrepeatable:
                self._chooser.may_repeat = False
        return True

    def _plan_run(self, row: str, earlier: int) -> RunPlan:
        if row == EXPLORED:
            return RunPlan(earlier, follows=True, is_alone=True, steps=len(list_initializers(self._kind)) + 1)
        if row == MIXED:
            return RunPlan(earlier, follows=True, steps=_NEMESIS_STEPS)
        if row == AIMED:
            return RunPlan(GUIDED)
        return RunPlan(earlier, steps=_NEMESIS_STEPS if has_nemesis(self._kind, earlier % NUMBERS) else None)
