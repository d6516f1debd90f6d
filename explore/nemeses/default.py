"""The share of the work that each nemesis gets.  `benchmarks/search/work.py` measures what the rows earn."""

from __future__ import annotations

from ...sim.recovery import list_promises
from ...sim.scenario import Scenario
from ...sim.scenario.validation import first_scenario_problem
from ..calibration import RUNS
from ..inspection.cost import is_expensive, is_replicated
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
from .shares import ROUND, Share, combine, combine_mains
from .single_faults.cases import list_timed_cases
from .single_faults.nemesis import single_faults
from .single_faults.turns import select_case
from .slow_disk import slow_disk
from .spared_host import has_independent_faults, spared_host
from .transaction_races import transaction_races

__all__ = ["DEFAULT", "DEFAULT_MAIN", "DIRECTED", "LONG", "SHARES", "find_share", "is_directed", "is_single"]

_FIRST_CASES, _SINGLE_END = 12, 20_000
"""The most single faults that come ahead of their share, and the number up to which they get turns."""


class _DirectorShare(Share):
    def count_earlier(self, scenario: type[Scenario], number: int) -> int | None:
        """Count the last number of each period.  Without faults or calls there is nothing to direct."""
        if not scenario.faults or not scenario._kp_draws_calls():
            return None
        return super().count_earlier(scenario, number + 1 - self.find_period(scenario))


class _ListShare(Share):
    def count_earlier(self, scenario: type[Scenario], number: int) -> int | None:
        """Count the turns of single faults.  An app begins with the kinds and outages.  A protocol alternates them with the director."""
        if not self.share or not 0 <= number < _SINGLE_END or not scenario.faults:
            return None
        share = self.share if is_directed(scenario, 1) else self.app_share or self.share
        places = (2, 1, 0, 3)[: round(share * ROUND)]  # the other rows need the last two most
        if number >= 2 * _FIRST_CASES and number % ROUND not in places:  # most schedules are spared the listing below
            return None
        if first_scenario_problem(scenario) is not None:
            return None
        step = 2 if is_replicated(scenario) and not is_expensive(scenario) else 1
        end = step * min(len(list_timed_cases(scenario, None, 0)), _FIRST_CASES)
        # A missing sync in a protocol often takes two faults to show, so it must not wait for the list.
        numbers = [each for each in range(0, end, step) if each != find_share(unsynced_writes.name).start]
        numbers += [each for each in range(end, number + 1) if each % ROUND in places]
        if list_promises(scenario):
            lasting = find_share(lasting_fault.name)
            numbers = [each for each in numbers if lasting.count_earlier(scenario, each) is None]
        return numbers.index(number) if number in numbers else None


SHARES = (
    # Main nemeses with a share of the whole search.  A turn that one declines goes to the rows below.
    _ListShare(single_faults, 1 / 4, app_share=1 / 2, start=0, only_if=select_case, live=True, alone=True),
    Share(lasting_fault, 1 / 8, start=RUNS, plans=3, always=True),
    # Shallow bugs show before the first long run, in runs that shrink faster.
    Share(long_runs, 0.06, cost=12, start=32, plans=len(FIRST_PLANS), live=True),
    _DirectorShare(hand_overs, 1 / 2, app_share=1 / 8, start=0, live=True),
    Share(unsynced_writes, 1 / 16, start=12, live=True),
    # Main nemeses with a share of the work that the rows above have left.
    Share(recovery_faults, 1 / 8, live=True),
    Share(late_writes, 1 / 16, live=True),
    Share(transaction_races, 1 / 3),
    Share(bridge_restart, 1 / 10),
    Share(double_crash, 1 / 16),
    # Kill points give `targeted` much to choose from, so more is left for it when there are any.
    Share(fault_pairs, 1 / 4, drawn=True, only_if=lambda ctx: ctx.scenario.killpoints),
    Share(fault_pairs, 1 / 2, drawn=True, only_if=lambda ctx: not ctx.scenario.killpoints),
    Share(first_of(leader_churn, pause_race), 0.45, drawn=True, only_if=lambda ctx: not ctx.calibrating),
    Share(targeted, 0.8, drawn=True, only_if=lambda ctx: ctx.swarm.points),
    Share(poisson),
    # Backgrounds.  Each is selected independently.
    Share(slow_disk, 1 / 2, only_if=lambda ctx: ctx.adds_faults),
    Share(late_messages, 1 / 6, only_if=lambda ctx: ctx.adds_faults, live=True),
    Share(partial_broadcasts, 1 / 6, only_if=lambda ctx: ctx.adds_faults, live=True),
    # Rewrites, in order.  `step_time` interleaves the file operations of process hosts, which matters only if their calls overlap.
    Share(bursts, 1 / 8, also_if=lambda ctx: ctx.header.noise.step_time and ctx.swarm.uses_disk),
    Share(spared_host, 1 / 5, only_if=has_independent_faults),
    Share(key_theft, 1 / 3, start=2, only_if=lambda ctx: ctx.record is None, always=True),
)

DEFAULT = combine([share for share in SHARES if not share.always])
DEFAULT_MAIN = combine_mains([share for share in SHARES if not share.always and not share.alone])

DIRECTED, LONG = hand_overs.name, long_runs.name


def find_share(name: str) -> Share:
    """Return the first row of `SHARES` that has the nemesis with this name."""
    return next(share for share in SHARES if name in share.nemesis.named())


def is_single(scenario: type[Scenario], number: int) -> bool:
    """Return True if schedule `number` is a turn of the single faults, which may decline it."""
    return find_share(single_faults.name).count_earlier(scenario, number) is not None


def is_directed(scenario: type[Scenario], number: int) -> bool:
    """Return True if schedule `number` is one of the director's, unless a single fault takes it."""
    return find_share(DIRECTED).count_earlier(scenario, number) is not None
