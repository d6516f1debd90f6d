"""The entry point of single faults: run the next case of the list."""

from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from math import prod
from random import Random
from typing import NamedTuple
from weakref import WeakKeyDictionary

from ....sim.faults import LookupFailure, Partition
from ....sim.noise import LATENCY, keyed_integer
from ....sim.record import Record, SingleFault
from ....sim.schedule import QUORUM_SAFE, UNLIMITED, Action, Noise
from ....sim.session import Session, open_unjudged, run_with
from ...calibration import Calibration
from ...inspection.arguments import argument_drawer
from ...inspection.cost import is_expensive, is_replicated
from ..base import built_in
from ..context import Context
from ..long_runs.nemesis import confirm_long_run
from ..rehearsed.rehearsal import sample_faults
from ..window import await_return
from .cases import Case, Rank, defer_repeats, list_timed_cases, widen_partition
from .player import Player, measure_unit
from .survey import Survey

__all__ = ["Listing", "estimate_case", "extend_list", "guess_impaired", "list_cases", "make_quiet_context", "single_faults"]


_WITHOUT_LOAD, _EARLY_CASES = -1, 12
"""The key of the survey without a load, and the number of its further cases that an application tries before the whole survey."""
_BEFORE_COMMITS = 3
"""The timed cases that an application tries before its crashes after commits.  Its search may end within twenty cases."""
_MOST_VARIANTS = 16
"""The most values of one setting that are surveyed."""


class Listing(NamedTuple):
    """Cases, with the result of `Survey.count_omissions`.  `is_partial` means that the survey has left out a load."""

    cases: list[Case]
    omissions: Counter[str]
    is_partial: bool = False


_surveys: WeakKeyDictionary[Calibration, tuple[object, dict[int, Listing]]] = WeakKeyDictionary()
"""The latest surveys of each scenario, with the options of its search."""


@built_in("faults")
def single_faults(ctx: Context) -> Sequence[Action] | None:
    """Try one fault at a time: each kind on each host, a long outage of each host, and then each injection point."""
    if not ctx.kinds or ctx.calibrating:
        return None
    cases = list_cases(ctx, ctx.earlier)
    case = cases[ctx.earlier % len(cases)]
    seed = _find_survey_seed(ctx) if case.is_surveyed else ctx.header.seed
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


def estimate_case(ctx: Context) -> float:
    """Return the cost of the next case in ordinary runs, or 0 at the end of the list."""
    cases = extend_list(ctx, ctx.earlier).cases
    if ctx.earlier >= len(cases):
        return 0.0
    return ctx.calibration.count_runs(cases[ctx.earlier].work)


def list_cases(ctx: Context, place: int | None = None) -> list[Case]:
    """Return enough of the list to include `place`, or else its part for the drawn settings.  See `extend_list` for the cost."""
    timed = _list_timed(ctx)[: _BEFORE_COMMITS if is_expensive(ctx.scenario) else None]
    if place is not None and place < len(timed):
        return timed
    return extend_list(ctx, _count_early(ctx) if place is None else place).cases


def _count_early(ctx: Context) -> int:
    """Return a place from which on the list has the whole first survey."""
    return len(_list_timed(ctx)) + (_EARLY_CASES if is_expensive(ctx.scenario) else 0)


def extend_list(ctx: Context, place: float) -> Listing:
    """Survey one variant of the settings after another, until the list includes `place`.  Cost: one run for each, once in a search."""
    seed = _find_survey_seed(ctx)
    options = seed, ctx.header.mutant, ctx.budget_is_free or ctx.header.budget
    if ctx.calibration not in _surveys or _surveys[ctx.calibration][0] != options:
        _surveys[ctx.calibration] = options, {}
    parts = _surveys[ctx.calibration][1]
    if _WITHOUT_LOAD not in parts:  # the load can cost more than all the cases that a short search tries
        parts[_WITHOUT_LOAD] = _survey(ctx, 0, has_load=False)
    first = parts[_WITHOUT_LOAD]
    early = [case for case in first.cases if case.rank is not Rank.LAST][: _count_early(ctx)]
    if not first.is_partial:
        parts[0] = first
    elif place < len(early):
        return first
    sizes = [len(_list_distinct(values)) for values in ctx.scenario.settings.values()]
    whole, listed = Listing(list(early), Counter()), {case.name for case in early}
    variants = min(max(sizes, default=1), _MOST_VARIANTS)
    for variant in range(variants):
        if variant not in parts:
            parts[variant] = _survey(ctx, variant)
        whole.cases.extend(case for case in parts[variant].cases if case.rank is not Rank.LAST and case.name not in listed)
        whole.omissions.update(parts[variant].omissions)
        whole.omissions["combinations of settings"] = prod(sizes) - variant - 1
        if variant == variants - 1:
            whole.cases.extend(case for each in range(variants) for case in parts[each].cases if case.rank is Rank.LAST)
        if place < len(whole.cases):
            break
    return whole


def _list_distinct[T](values: Sequence[T]) -> list[T]:
    """Return each value of a setting once.  Cases are counted by their names, which contain the value's `repr`."""
    return list({repr(value): value for value in values}.values())


def _list_timed(ctx: Context) -> list[Case]:
    return list_timed_cases(ctx.scenario, ctx.header.mutant, _find_survey_seed(ctx), ctx.header.jobs or ())


def _revise_case(ctx: Context, case: Case, record: Record) -> Case:
    """Return a case for a second run if the fault of the first has missed the system's work, or else the same case."""
    if case.handshake is not None or any(strike.effect == "over-budget" for strike in record.strikes):
        return case
    if case.is_periodic:  # the mix has no preemptions, so one that has missed must not raise a doubt
        return case if any(strike.effective for strike in record.strikes) else case._replace(fault=None)
    if not any(strike.struck for strike in record.strikes):
        has_deadline = ctx.scenario.mutant(ctx.header.mutant).run_for is not None
        return case._replace(is_early=has_deadline and case.hit is None and case.request is None)
    is_effective = any(strike.effective for strike in record.strikes)
    if isinstance(case.fault, Partition) and not is_effective:  # the hosts may talk only to their clients
        return case._replace(fault=widen_partition(case.fault, sample_faults(ctx)))
    return case


def _run_with_least_budget(ctx: Context, seed: int, case: Case) -> tuple[Record, str]:
    """Return the result of `_run_case`, which is quorum-safe if the fault allows that."""
    record, shortfall = _run_case(make_quiet_context(ctx, seed, case.variant, impaired=guess_impaired(ctx, case)), case)
    may_exceed = ctx.budget_is_free and not case.is_quorum_safe
    if may_exceed and record.failure is None and any(strike.effect == "over-budget" for strike in record.strikes):
        return _run_case(make_quiet_context(ctx, seed, case.variant, impaired=len(ctx.hosts)), case)
    return record, shortfall


def guess_impaired(ctx: Context, case: Case) -> int:
    """Return the number of hosts that a case probably impairs.  Too low a guess only costs a second run."""
    is_deployed = case.deployment is not None or (case.hit is not None and ctx.header.jobs)
    if is_deployed and not case.is_quorum_safe:
        return 1
    if case.fault is None or case.is_quorum_safe:
        return 0
    # Over the budget, a lookup failure still hits the clients, so no second run would follow.
    if case.fault.tagged().isdisjoint(("crash", "halt")) and not isinstance(case.fault, LookupFailure):
        return 0
    targets = case.fault._kp_list_targets()
    if "all" in targets:
        return len(ctx.hosts)
    return sum(target not in ctx.cast.outsiders for target in targets)


def _find_survey_seed(ctx: Context) -> int:
    """Return a seed that all schedules of the search share."""
    return keyed_integer(ctx.turn - ctx.earlier, "single faults") >> 1


def make_quiet_context(outer: Context, seed: int, variant: int, *, impaired: int) -> Context:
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
    ctx.budget_is_free, ctx.is_sample, ctx.options = outer.budget_is_free, outer.is_sample, outer.options
    settings = dict(ctx.header.settings)
    for name, values in ctx.scenario.settings.items():
        distinct = _list_distinct(values)
        settings[name] = distinct[(distinct.index(settings[name]) + variant) % len(distinct)]
    ctx.header = ctx.header.replace(noise=Noise(), overrides=(), settings=settings)
    if not ctx.has_calls and scenario.run_for is None:
        ctx.header = await_return(ctx.header, ctx.calibration.programs)
    ctx.calls.collect_examples()
    return ctx


def _survey(outer: Context, variant: int, *, has_load: bool = True) -> Listing:
    """Return the part of the list for one variant of the settings.  The first begins with the timed cases."""
    ctx = make_quiet_context(outer, _find_survey_seed(outer), variant, impaired=1)
    unit = measure_unit(ctx)
    cases = [] if variant else _list_timed(outer)
    with closing(open_unjudged(ctx.header, ctx.scenario, sample_faults(ctx))) as session:
        player = Player(ctx, session, unit)
        survey = Survey(player)
        player.rehearsal.aim(survey.visit)
        with player.rehearsal.observe():
            player.play_surveyed(bool, has_load=has_load)
            if session.stopped:  # a program has crashed, and only a checked run can report that
                cases.append(Case("no fault", None, -1, player.is_loading))
            cases = [case._replace(work=player.estimate_work(case)) for case in cases]
            first = _BEFORE_COMMITS if is_expensive(ctx.scenario) else len(cases)
            cases[first:first] = survey.list_after_commits()
            cases += survey.finish(has_outages=not variant)
    if is_expensive(ctx.scenario) and is_replicated(ctx.scenario):  # its search ends early in the list
        cases = defer_repeats(cases, ctx.scenario, kept=first)
    if variant:
        settings = ", ".join(f"{name}={value!r}" for name, value in ctx.header.settings.items())
        cases = [case._replace(name=f"{case.name} with {settings}", variant=variant) for case in cases]
    return Listing(cases, Counter(survey.count_omissions()), player.needs_load and not has_load)


def _run_case(ctx: Context, case: Case) -> tuple[Record, str]:
    """Return the run of a case, and the reason why its outage ended early, if it did."""
    target = "" if case.is_surveyed else getattr(case.fault, "target", "")  # a surveyed case must repeat the survey's waits
    unit, shortfall = measure_unit(ctx, target), ""

    def play(session: Session) -> None:
        nonlocal shortfall
        player = Player(ctx, session, unit, ctx._kp_start_cutoff())
        with player.rehearsal.observe():
            if case.is_periodic:
                player.play_hold(case.fault, case.operation)
            elif case.fault is None:
                player.play_surveyed(bool)
                player.play_after_point(is_outage=False)
            elif case.handshake is not None:
                player.play_handshake(case.fault, case.handshake)
            elif case.deployment is not None:
                player.play_deployment(case.deployment, case.fault)
            elif case.request is not None and case.is_long:
                player.play_repeated(case.fault, case.request)
            elif case.request is not None:
                player.play_stall(case.fault, case.request)
            elif case.hit is None:
                player.play_timed(case.fault, is_long=case.is_long, is_early=case.is_early)
            else:
                player.play_point(case.fault, case.hit, is_outage=case.is_long)
        session.end_faults_at(max(ctx.header.calm_at, round(session.now + LATENCY, 4)))
        shortfall = "the time limit ended it" if player.run.is_shortened else player.shortfall

    record = run_with(play, ctx.header, ctx.scenario, sample_faults(ctx), ctx.options)
    return record, shortfall
