"""The share of the schedules that each nemesis gets.  `benchmarks/search/ablation.py` measures what the rows earn."""

from __future__ import annotations

from ...sim.recovery import list_promises
from ...sim.scenario import Scenario
from ...sim.scenario.validation import first_scenario_problem
from ..calibration import RUNS
from ..inspection.cost import is_expensive, is_protocol, is_replicated
from .base import first_of
from .bridge_restart import bridge_restart
from .bursts import bursts
from .director.nemesis import hand_overs
from .double_crash import double_crash
from .fault_pairs import fault_pairs
from .key_theft import key_theft
from .lasting_fault import lasting_fault
from .late_messages import late_messages
from .leader_churn import leader_churn
from .long_runs.nemesis import long_runs
from .long_runs.plans import FIRST_PLANS
from .pause_race import pause_race
from .poisson import poisson, targeted
from .quorum_contention import partial_broadcasts
from .rehearsed.nemesis import late_writes, recovery_faults, unsynced_writes
from .shares import Share, combine, combine_mains
from .single_faults.cases import list_timed_cases
from .single_faults.nemesis import has_case, single_faults
from .slow_disk import slow_disk
from .spared_host import spared_host
from .transaction_races import transaction_races

__all__ = ["DEFAULT", "DEFAULT_MAIN", "DIRECTED", "LONG", "SHARES", "find_share", "is_directed", "is_single"]

_DENSE_END, _SINGLE_END = 24, 20_000
"""The numbers up to which single faults can take other rows' schedules, and up to which they get any."""

_FIRST_UNSYNCED = (12, 28)


def _rate_director(scenario: type[Scenario]) -> int:
    """Return how much rarer the director is.  Its runs are long, and gain most where several hosts run a protocol."""
    if not scenario.faults or not scenario._kp_draws_calls():
        return 0
    return 1 if is_protocol(scenario) else 4


def _count_single_faults(scenario: type[Scenario], number: int) -> int | None:
    """Return how many single faults come before schedule `number`, or None if that schedule is not for one.

    An app gets few schedules, so it begins with the kinds and the outages.  A protocol alternates them with the director.  The rest of
    the list gets about half of the numbers that the director leaves, and none of another counted row.
    """
    if not 0 <= number < _SINGLE_END or not scenario.faults:
        return None
    remainders = (2,) if _rate_director(scenario) == 1 else (1, 2)
    if number >= _DENSE_END and number % 4 not in remainders:  # most schedules are spared the listing below
        return None
    if first_scenario_problem(scenario) is not None:
        return None
    step = 2 if is_replicated(scenario) and not is_expensive(scenario) else 1
    end = min(step * len(list_timed_cases(scenario, None, 0)), _DENSE_END)
    numbers = [*range(0, end, step), *(each for each in range(end, number + 1) if each % 4 in remainders)]
    if step > 1:  # a missing sync in a protocol often takes two faults to show, so it must not wait for the whole list
        numbers = [each for each in numbers if each not in _FIRST_UNSYNCED]
    if list_promises(scenario):
        lasting = find_share(lasting_fault.name)
        numbers = [each for each in numbers if lasting.count_earlier(scenario, each) is None]
    return numbers.index(number) if number in numbers else None


SHARES = (
    # Main nemeses.  Each takes its share of the schedules that the rows above it have left.
    Share(single_faults, first=(), one_in=1, count=_count_single_faults, only_if=has_case, live=True, alone=True),
    Share(lasting_fault, first=(RUNS, RUNS + 4, RUNS + 8), one_in=8, always=True),
    # Shallow bugs show before the first long run, in runs that shrink faster.  Once each plan has had its turn, long runs gain little.
    Share(long_runs, first=tuple(32 + 40 * turn for turn in range(len(FIRST_PLANS))), one_in=200, live=True),
    Share(hand_overs, first=(), one_in=2, rarity=_rate_director, live=True),
    Share(unsynced_writes, first=_FIRST_UNSYNCED, one_in=32, live=True),
    Share(recovery_faults, one_in=8, live=True),
    Share(late_writes, one_in=16, live=True),
    Share(transaction_races, one_in=3),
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
    # Rewrites, in order.  `step_time` interleaves the file operations of process hosts, which matters only if their calls overlap.
    Share(bursts, one_in=8, also_if=lambda ctx: ctx.header.noise.step_time and ctx.swarm.uses_disk),
    Share(spared_host, one_in=5),
    Share(key_theft, first=(), one_in=3, only_if=lambda ctx: ctx.record is None, always=True),
)

DEFAULT = combine([share for share in SHARES if not share.always])
DEFAULT_MAIN = combine_mains([share for share in SHARES if not share.always and not share.alone])

DIRECTED, LONG = hand_overs.name, long_runs.name


def find_share(name: str) -> Share:
    """Return the first row of `SHARES` that has the nemesis with this name."""
    return next(share for share in SHARES if name in share.nemesis.named())


def is_single(scenario: type[Scenario], number: int) -> bool:
    """Return True if schedule `number` is a single fault, as long as their list lasts."""
    return find_share(single_faults.name).count_earlier(scenario, number) is not None


def is_directed(scenario: type[Scenario], number: int) -> bool:
    """Return True if schedule `number` is one of the director's, unless a single fault takes it."""
    return find_share(DIRECTED).count_earlier(scenario, number) is not None
