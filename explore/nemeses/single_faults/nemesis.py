"""The entry point of single faults: run the next case of the list."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from random import Random
from weakref import WeakKeyDictionary

from ....sim.faults import Kill, Partition, PowerLoss
from ....sim.noise import LATENCY, keyed_integer
from ....sim.record import Record, SingleFault
from ....sim.schedule import QUORUM_SAFE, UNLIMITED, Action, Inject, Noise
from ....sim.session import Session, run_with
from ...calibration import Calibration
from ...inspection.arguments import argument_drawer
from ...inspection.cost import list_apps
from ..base import BACKGROUND, built_in
from ..context import Context
from ..long_runs.nemesis import confirm_long_run
from ..rehearsed.rehearsal import sample_faults
from ..window import await_return
from .cases import Case, list_timed_cases, spread_costly, widen_partition
from .player import Player, measure_unit
from .survey import Survey

__all__ = ["first_start", "has_case", "list_cases", "single_faults"]

_surveys: WeakKeyDictionary[Calibration, tuple[object, list[Case]]] = WeakKeyDictionary()
"""The latest survey of each scenario, with the options of its search."""


@built_in("faults")
def single_faults(ctx: Context) -> Sequence[Action] | None:
    """Try one fault at a time: each kind on each host, a long outage of each host, and then each injection point."""
    if not ctx.kinds or ctx.calibrating:
        return None
    cases = list_cases(ctx, ctx.earlier)
    case = cases[ctx.earlier % len(cases)]
    seed = _find_survey_seed(ctx) if case.hit is not None else ctx.header.seed
    record, shortfall = _run_with_least_budget(ctx, seed, case)
    if record.failure is None and (revised := _revise_case(ctx, case, record)) != case:
        record, shortfall = _run_with_least_budget(ctx, seed, revised)
    if case.is_long:
        record = confirm_long_run(record, ctx.scenario)
    if case.fault is not None and not any(strike.struck and strike.fault == case.fault.kind() for strike in record.strikes):
        shortfall = "it could not be injected"
    ctx.record, ctx.header = record, record.schedule.replace(actions=())
    ctx.is_long, ctx.single_fault = case.is_long, SingleFault(case.name, shortfall)
    return record.schedule.actions


@built_in("kills or power losses, and an app that changes files when it first starts", BACKGROUND)
def first_start(ctx: Context) -> list[Action] | None:
    """Crash an app at one of the disk operations before its first message."""
    if ctx.calibrating or not list_apps(ctx.scenario):
        return None
    cases = [case for case in list_cases(ctx) if case.at_start is not None]
    crashes = [Inject(0.0, case.fault, case.at_start) for case in cases if isinstance(case.fault, Kill | PowerLoss)]
    if not crashes:
        return None
    if len(ctx.hosts) < 3:  # no minority can be impaired
        ctx.unlimited()
    return [ctx.stream("first start").choice(crashes)]


def has_case(ctx: Context) -> bool:
    """Return True unless the earlier schedules have used up the list, or the scenario has its own nemesis."""
    if ctx.scenario.mutant(ctx.header.mutant).nemesis is not None:  # its schedules are not counted, so most cases would be skipped
        return False
    return bool(ctx.kinds) and ctx.earlier < len(list_cases(ctx, ctx.earlier))


def list_cases(ctx: Context, place: int | None = None) -> list[Case]:
    """Return the list, or enough of it to include `place`.  Cost: one run for each search, if the injection points are needed."""
    seed = _find_survey_seed(ctx)
    timed = list_timed_cases(ctx.scenario, ctx.header.mutant, seed, ctx.header.jobs or ())
    if place is not None and place < len(timed):
        return timed
    options = seed, ctx.header.mutant, ctx.budget_is_free or ctx.header.budget
    if ctx.calibration not in _surveys or _surveys[ctx.calibration][0] != options:
        _surveys[ctx.calibration] = options, _survey(_make_context(ctx, seed, impaired=1), timed)
    return _surveys[ctx.calibration][1]


def _revise_case(ctx: Context, case: Case, record: Record) -> Case:
    """Return a case for a second run if the fault of the first has missed the system's work, or else the same case."""
    if any(strike.effect == "over-budget" for strike in record.strikes):
        return case
    if not any(strike.struck for strike in record.strikes):
        has_deadline = ctx.scenario.mutant(ctx.header.mutant)._kp_duration() is not None
        return case._replace(is_early=has_deadline and case.hit is None)
    is_effective = any(strike.effective for strike in record.strikes)
    if isinstance(case.fault, Partition) and not is_effective:  # the hosts may talk only to their clients
        return case._replace(fault=widen_partition(case.fault, sample_faults(ctx)))
    return case


def _run_with_least_budget(ctx: Context, seed: int, case: Case) -> tuple[Record, str]:
    """Return the result of `_run_case`, which is quorum-safe if the fault allows that."""
    record, shortfall = _run_case(_make_context(ctx, seed, impaired=_guess_impaired(ctx, case)), case)
    may_exceed = ctx.budget_is_free and not case.is_quorum_safe
    if may_exceed and record.failure is None and any(strike.effect == "over-budget" for strike in record.strikes):
        return _run_case(_make_context(ctx, seed, impaired=len(ctx.hosts)), case)
    return record, shortfall


def _guess_impaired(ctx: Context, case: Case) -> int:
    """Return the number of hosts that a case probably impairs.  Too low a guess only costs a second run."""
    is_deployed = case.deployment is not None or (case.hit is not None and ctx.header.jobs)
    if is_deployed and not case.is_quorum_safe:
        return 1
    if case.fault is None or case.is_quorum_safe or case.fault.tagged().isdisjoint(("crash", "halt")):
        return 0
    targets = case.fault._kp_list_targets()
    if "all" in targets:
        return len(ctx.hosts)
    return sum(target not in ctx.cast.outsiders for target in targets)


def _find_survey_seed(ctx: Context) -> int:
    """Return a seed that all schedules of the search share."""
    return keyed_integer(ctx.turn - ctx.earlier, "single faults") >> 1


def _make_context(outer: Context, seed: int, *, impaired: int) -> Context:
    """Return a context without noise, for a fault that impairs this many hosts."""
    scenario = outer.scenario.mutant(outer.header.mutant)
    budget = outer.header.budget
    if outer.budget_is_free:
        budget = QUORUM_SAFE if impaired <= scenario._kp_count_tolerated(outer.header.jobs) else UNLIMITED
    arguments = argument_drawer(outer.turn - outer.earlier, 0)
    mutant, selects = outer.header.mutant, outer.selects
    ctx = Context(
        outer.calibration, Random(seed), seed=seed, mutant=mutant, budget=budget, where=None, selects=selects, arguments=arguments
    )
    ctx.budget_is_free = outer.budget_is_free
    ctx.header = ctx.header.replace(noise=Noise(), overrides=())
    if not ctx.has_calls and scenario._kp_duration() is None:
        ctx.header = await_return(ctx.header, ctx.calibration.programs)
    ctx.calls.collect_examples()
    return ctx


def _survey(ctx: Context, timed: list[Case]) -> list[Case]:
    """Return the timed cases and then those at injection points, each with its work."""
    unit = measure_unit(ctx)
    with closing(Session.under(ctx.header, ctx.scenario, judge=False)) as session:
        player = Player(ctx, session, unit)
        survey = Survey(player)
        player.rehearsal.aim(survey.visit)
        with player.rehearsal.observe():
            player.play_surveyed(bool)
        found = survey.list_cases()
        if session.stopped:  # a program has crashed, and only a checked run can report that
            found.insert(0, Case("no fault", None, -1, player.is_loading))
        timed, found = ([case._replace(work=player.estimate_work(case)) for case in cases] for cases in (timed, found))
    return timed + spread_costly(found)


def _run_case(ctx: Context, case: Case) -> tuple[Record, str]:
    """Return the run of a case, and the reason why its outage ended early, if it did."""
    unit, shortfall = measure_unit(ctx), ""

    def play(session: Session) -> None:
        nonlocal shortfall
        player = Player(ctx, session, unit)
        with player.rehearsal.observe():
            if case.fault is None:
                player.play_surveyed(bool)
            elif case.deployment is not None:
                player.play_deployment(case.deployment, case.fault)
            elif case.hit is None:
                player.play_timed(case.fault, is_long=case.is_long, is_early=case.is_early)
            else:
                player.rehearsal.arm(case.fault, case.hit + 1, lambda _site: True)
                player.play_surveyed(player.rehearsal.has_hit)
            if case.hit is not None:
                player.play_after_point(is_outage=case.is_long and not player.is_loading)
        session.end_faults_at(max(ctx.header.calm_at, round(session.now + LATENCY, 4)))
        shortfall = player.shortfall

    record = run_with(play, ctx.header, ctx.scenario, sample_faults(ctx))
    return record, shortfall
