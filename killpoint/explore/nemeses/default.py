"""The share of the work that each nemesis gets.  `benchmarks/search/leave_out.py` measures what the rows earn."""

from collections.abc import Callable, Collection, Sequence

from ...sim.fault import list_forks
from ...sim.faults import PartialBroadcast
from ...sim.recovery import list_promises
from ...sim.scenario import Scenario
from ..calibration import RUNS
from ..inspection.cost import is_expensive, is_protocol, is_replicated
from .base import Nemesis, NemesisLike, chance, first_of, when, with_background, with_rewrites
from .bridge_restart import bridge_restart, can_bridge
from .bursts import bursts
from .contested_elections import can_contest, contested_elections
from .context import USUAL_FAILOVERS, Context
from .director.nemesis import hand_overs
from .double_crash import CRASHES, can_crash_twice, double_crash
from .fault_pairs import fault_pairs
from .forks import can_fork, forks
from .key_theft import key_theft
from .lasting_fault import can_keep_fault, lasting_fault
from .late_messages import late_messages
from .leader_churn import leader_churn
from .long_runs.nemesis import can_run_long, estimate_long_run, long_runs
from .long_runs.plans import FIRST_PLANS
from .poisson import poisson
from .quorum_contention import can_contend, partial_broadcasts, quorum_contention
from .rehearsed.holds import can_hold_back
from .rehearsed.nemesis import estimate_overlaps, late_writes, overlaps, recovery_faults, unsynced_writes
from .rehearsed.overlaps import can_overlap
from .rehearsed.recovery import can_crash
from .rehearsed.unsynced import can_lose_writes
from .shares import UNMEASURED, Share
from .short_runs.nemesis import can_run_short, estimate_short_run, short_runs
from .short_runs.outages import has_outages
from .single_faults.cases import list_timed_cases
from .single_faults.nemesis import estimate_case, list_cases, single_faults
from .slow_disk import slow_disk
from .transaction_races import transaction_races

__all__ = [
    "ADDITIONS",
    "DEFAULT",
    "DEFAULT_MAIN",
    "DIRECTED",
    "LIVE",
    "LONG",
    "SHARES",
    "SHORT",
    "UNALLOTTED",
    "add_backgrounds",
    "find_share",
    "is_directed",
    "is_slow_service",
    "reserve_numbers",
    "surround",
]


def _can_direct(ctx: Context) -> bool:
    return ctx.has_calls and bool(ctx.kinds)


def _estimate_directed(ctx: Context) -> float:
    return ctx.calibration.directed_work / ctx.calibration.ordinary_work


def _can_thin_quorums(ctx: Context) -> bool:
    return is_protocol(ctx.scenario) and ctx.adds_faults and ctx.allows(PartialBroadcast) and can_contend(ctx)


def _measure(nemesis: Nemesis) -> Callable[[Context], float]:
    return lambda ctx: ctx.calibration.measure_turn(nemesis.name) / ctx.calibration.ordinary_work


def _can_contest_with_calls(ctx: Context) -> bool:
    return ctx.has_calls and can_contest(ctx)


def _estimate_early_contest(ctx: Context) -> float:
    return _measure(contested_elections)(ctx) if ctx.earlier < _EARLY_CONTESTS else 0.0


_EARLY_CONTESTS = 8
"""The contested elections that a system with operations gets early.  Their plan varies little, so later ones add little."""

SHARES = (
    Share(single_faults, 30, lambda ctx: ctx.kinds, estimate_case, is_list=True),
    Share(hand_overs, 80, lambda ctx: _can_direct(ctx) and is_protocol(ctx.scenario), _estimate_directed, floor=1 / 2),
    Share(hand_overs, 12, lambda ctx: _can_direct(ctx) and not is_protocol(ctx.scenario), _estimate_directed),
    Share(long_runs, 20, can_run_long, estimate_long_run, floor=1 / 4, floor_turns=len(FIRST_PLANS)),
    Share(lasting_fault, 12, can_keep_fault),
    Share(unsynced_writes, 5, lambda ctx: ctx.has_calls and can_lose_writes(ctx)),
    Share(transaction_races, 12),
    Share(double_crash, 5, can_crash_twice),
    Share(fault_pairs, 12, cost=lambda _: 1.5),
    Share(recovery_faults, 4, lambda ctx: ctx.has_calls and can_crash(ctx)),
    Share(late_writes, 2, lambda ctx: ctx.has_calls and can_hold_back(ctx)),
    Share(leader_churn, 10, cost=lambda _: 0.5),
    Share(contested_elections, 5, _can_contest_with_calls, _measure(contested_elections)),
    Share(bridge_restart, 3, lambda ctx: not is_protocol(ctx.scenario) and can_bridge(ctx)),
    Share(poisson, 6),
    Share(short_runs, 1 / 4, can_run_short, estimate_short_run, tier=1),
    Share(overlaps, 1 / 5, can_overlap, estimate_overlaps, tier=2),
    Share(bridge_restart, 1 / 5, lambda ctx: is_protocol(ctx.scenario) and can_bridge(ctx), _measure(bridge_restart), tier=3),
    Share(quorum_contention, 1 / 5, _can_thin_quorums, _measure(quorum_contention), tier=3),
    Share(contested_elections, 1 / 5, _can_contest_with_calls, _estimate_early_contest, is_list=True, tier=3),
    Share(contested_elections, 1 / 2, lambda ctx: not ctx.has_calls and can_contest(ctx), _measure(contested_elections), tier=4),
    Share(forks, 1 / 2, can_fork, tier=5),
)
"""The main nemeses.  The rows that apply to a scenario divide the work of its search in the ratio of their shares.

The two costly nemeses have floors, because each of their few turns counts.  A bug behind a threshold needs one particular plan, so long
runs keep their floor until every plan has had a turn.
"""

_ENDLESS_LIVE = (hand_overs, long_runs, unsynced_writes, recovery_faults, late_writes, overlaps)
LIVE = (single_faults, short_runs, *_ENDLESS_LIVE)
"""The nemeses that draw a schedule by running it.  They get no rewrites, which would undo their aim."""
DIRECTED, LONG, SHORT = hand_overs.name, long_runs.name, short_runs.name

ADDITIONS = {
    "limp": Share(slow_disk, 1 / 2, lambda ctx: ctx.adds_faults),
    "straggle": Share(late_messages, 1 / 6, lambda ctx: ctx.adds_faults),
    "partial": Share(partial_broadcasts, 1 / 6, lambda ctx: ctx.adds_faults),
    "burst": Share(bursts, 1 / 8),
}
"""The backgrounds and rewrites, with the fractions of the schedules that they join.  The keys are hashed, and must not change."""

UNALLOTTED = (
    when(lambda ctx: ctx.random.random() < (0.25 if ctx.scenario.killpoints else 0.5), fault_pairs),
    when(lambda ctx: not ctx.calibrating, chance(0.45, leader_churn)),
    poisson,
)
"""The nemeses of a schedule without a turn: a calibration run, a restart of the shrinker, or a schedule that its nemesis has declined."""

_FIRST_LASTING, _FIRST_UNSYNCED, _FIRST_OVERLAPS = (6, 10, 14, 22, 30), (12, 28, 60), (20, 24)
"""The numbers that are reserved for `lasting-fault`, `unsynced-writes` and `overlaps`."""
_FIRST_FORKS = (7, 9, 11, 13, 15, 17, 21, 23, 25, 29, 31)
"""The numbers that are reserved for `forks`.  They are odd, because the first single faults take the even ones."""
_FIRST_CONTESTS = (16, 18, 22, 26)
"""The numbers that are reserved for `contested-elections` on replicated apps, whose search may end soon after them."""
_FIRST_SHORT = (19, 27)
"""The numbers that are reserved for `short-runs`."""
_MOST_FIRST_CASES = 12
"""The most single faults that begin a search."""


def reserve_numbers(scenario: type[Scenario], names: Collection[str]) -> dict[int, str]:
    """Return the first turns of the named nemeses.  They are fixed, so that a short search has them whatever they cost."""
    first_cases, later_cases = _claim_single_faults(scenario) if single_faults.name in names else ((), ())
    claims = (
        (forks.name, _FIRST_FORKS if list_forks(scenario.faults.names()) else ()),
        (lasting_fault.name, _FIRST_LASTING if list_promises(scenario) else ()),
        (unsynced_writes.name, _FIRST_UNSYNCED),
        (LONG, (UNMEASURED,)),  # shallow bugs show before it, in runs that shrink faster
        (single_faults.name, first_cases),
        (overlaps.name, _FIRST_OVERLAPS if len(scenario.client_names()) > 1 and scenario._kp_draws_calls() else ()),
        (contested_elections.name, _FIRST_CONTESTS if _may_contest_early(scenario) else ()),
        (SHORT, _FIRST_SHORT if scenario._kp_draws_calls() and has_outages(scenario) else ()),
        (DIRECTED, [number for number in range(UNMEASURED) if is_directed(scenario, number)]),
        (single_faults.name, later_cases),
    )
    reserved = dict.fromkeys(range(RUNS), "")  # the opening needs no calibration
    for name, numbers in reversed(claims):  # the earlier claim wins
        if name in names:
            reserved.update(dict.fromkeys(numbers, name))
    return reserved


def is_slow_service(ctx: Context) -> bool:
    """Return True if short runs should get most of a search's first schedules.  This may measure the scenario.

    The other nemeses suit a single leader, or timeouts that are short beside the gaps between their calls and faults.
    """
    if not find_share(SHORT).share or not is_protocol(ctx.scenario) or not can_run_short(ctx) or ctx.failover is not None:
        return False
    return any(part.outage.seconds > USUAL_FAILOVERS[1] for part in ctx.calibration.reactions.parts)


def _may_contest_early(scenario: type[Scenario]) -> bool:
    """Return True for apps with operations that seem to suit contested elections.  Only a calibration could show their failover."""
    kinds = set(scenario.faults.names())
    if "partition" not in kinds or kinds.isdisjoint(CRASHES):
        return False
    return bool(scenario.roles) and len(scenario.hosts) > 2 and scenario._kp_draws_calls() and is_expensive(scenario)


def _claim_single_faults(scenario: type[Scenario]) -> tuple[Sequence[int], Sequence[int]]:
    """Return the numbers of the first single faults, and half of the other `UNMEASURED` numbers."""
    count = min(len(list_timed_cases(scenario, None, 0)), _MOST_FIRST_CASES)
    if not count:
        return (), ()
    alternates = is_replicated(scenario) and not is_expensive(scenario)  # with the director
    step = 2 if alternates else 1
    first = range(0, step * count, step)
    return first, [number for number in range(first.stop, UNMEASURED) if number % 4 in (1, 2)]


def find_share(name: str) -> Share:
    """Return the first row of the nemesis with this name."""
    return next(row for row in (*SHARES, *ADDITIONS.values()) if row.nemesis.name == name)


def is_directed(scenario: type[Scenario], number: int) -> bool:
    """Return True if the director claims a number.  Its claims count only for the `UNMEASURED` schedules."""
    if not find_share(DIRECTED).share or not scenario.faults or not scenario._kp_draws_calls():
        return False
    return (number + 1) % (2 if is_protocol(scenario) else 8) == 0


def _take_turns(*nemeses: Nemesis) -> Nemesis:
    def take_turn(nemesis: Nemesis) -> Nemesis:
        return when(lambda ctx: ctx.takes_turn(ctx, nemesis.name), nemesis)

    return first_of(*map(take_turn, nemeses))


def _has_case(ctx: Context) -> bool:
    return ctx.takes_turn(ctx, single_faults.name) and ctx.earlier < len(list_cases(ctx, ctx.earlier))


def _add_sometimes(key: str) -> Nemesis:
    row = ADDITIONS[key]

    def is_selected(ctx: Context) -> bool:
        if not row.share or not ctx.selects(key, round(1 / row.share)):
            return False
        return row.applies is None or bool(row.applies(ctx))

    return when(is_selected, row.nemesis)


def add_backgrounds(*mains: Nemesis) -> Nemesis:
    """Return the first of the nemeses that applies, with the default backgrounds."""
    return with_background(first_of(*mains), *map(_add_sometimes, ("limp", "straggle", "partial")))


def surround(nemesis: NemesisLike) -> Nemesis:
    """Add the nemeses that apply beside a scenario's own too, because no other does their work."""
    theft = when(lambda ctx: ctx.number % 3 == 2 and ctx.record is None, key_theft)
    return with_rewrites(first_of(_take_turns(lasting_fault), nemesis), theft)


_TIMED = first_of(_take_turns(*(row.nemesis for row in SHARES if row.nemesis not in (*LIVE, lasting_fault))), *UNALLOTTED)
DEFAULT_MAIN = first_of(_take_turns(*_ENDLESS_LIVE), _TIMED)
DEFAULT = first_of(
    when(_has_case, single_faults),
    _take_turns(short_runs),
    with_background(_take_turns(*_ENDLESS_LIVE), _add_sometimes("straggle"), _add_sometimes("partial")),
    with_rewrites(
        add_backgrounds(_TIMED),
        # `step_time` interleaves the file operations of process hosts, which matters only if their calls overlap.
        when(lambda ctx: ctx.header.noise.step_time and ctx.swarm.uses_disk, bursts, otherwise=_add_sometimes("burst")),
    ),
)
