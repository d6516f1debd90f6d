"""The entry points of long runs: the nemesis, and the rule of `ClusterMachine`."""

from collections.abc import Mapping, Sequence
from functools import partial
from math import inf

from msgspec.structs import replace

from ....properties.history import Incident
from ....properties.verdict import Status
from ....sim.processes import find_process_hosts
from ....sim.record import Record
from ....sim.scenario import OperationSpec, Scenario
from ....sim.schedule import QUORUM_SAFE, UNLIMITED, Action, Inject, Noise
from ....sim.session import Session, run, run_with
from ...inspection.cost import is_expensive
from ...support.catch_up import repeat_with_catch_up
from ...support.shortening import Cutoff, abandon_overrun
from ..base import built_in
from ..context import MAX_ACTIONS, Context
from ..director.allowed_faults import list_examples
from ..director.live_run import LiveRun
from .plans import FIRST_PLANS, Exposure, draw_plans
from .rounds import LongRun
from .traffic import Traffic

__all__ = ["can_run_long", "confirm_long_run", "estimate_long_run", "long_runs", "play_long_run"]

_SIZES = (12, 16, 12, 12, 16, 12, 48)
"""The budgets, in units of `usual_work`.  The largest lets a system with costly calls pass its thresholds now and then."""
_EXPENSIVE_SHARE = 0.7
"""The share of the budget that a scenario with apps or servers gets."""
_LEAST_WORK = 16_000
"""The least budget without apps and servers: a single host serves over 1,000 calls with it."""
_MOST_WORK = 700_000
"""The largest budget.  It leaves room below the event limit for catching up and for probes."""
_MOST_PROCESS_WORK = 120_000
"""The largest budget with process hosts or servers, where a unit of work takes 0.1 to 0.3 ms.  It covers over 1,000 HTTP requests."""
_FIRST_WORK = _MOST_WORK // 3
"""The limit of a search's first long run.  It takes 15 to 30 CPU seconds in-process, and a default test has 60."""

_CHECK_STEPS = 150_000
"""The steps that one check of the history may take, or as many as the run's work.  A search with its full budget can take a minute."""

_UNLIMITED = 0.1
"""The share of runs without a fault budget, beside those with a blackout.  It is small because most need the liveness properties."""
_NOISES = (Noise(), Noise(), Noise(latency=0.5), Noise(latency=0.5, loss=0.002, duplicate=0.002))
"""Thousands of calls meet even rare losses, and more noise would spend the budget on timeouts."""


def can_run_long(ctx: Context) -> bool:
    """Return True if `long_runs` applies.  This runs nothing."""
    if ctx.calibrating:
        return False
    has_duration = bool(ctx.scenario.mutant(ctx.header.mutant).run_for)
    return ctx.has_calls or (bool(ctx.kinds) and has_duration)


@built_in("operations, or faults and `run_for`")
def long_runs(ctx: Context) -> Sequence[Action] | None:
    """Age the system with thousands of calls, and inject outages of up to ten minutes."""
    scenario = ctx.scenario.mutant(ctx.header.mutant)
    until = scenario.run_for or inf
    if not can_run_long(ctx):
        return None
    plans = draw_plans(ctx.random, ctx.turn)
    if ctx.budget_is_free:
        can_crash = any("crash" in fault.tagged() for fault in list_examples(ctx.kinds, ctx.cast))
        has_blackout = can_crash and plans[0].exposure is Exposure.BLACKOUT
        needs_room = bool(ctx.kinds) and not scenario.survives()
        if has_blackout and scenario.survives() < len(ctx.hosts):
            needs_room = True
        ctx.header = ctx.header.replace(budget=UNLIMITED if needs_room or ctx.random.random() < _UNLIMITED else QUORUM_SAFE)
    ctx.header = ctx.header.replace(noise=ctx.random.choice(_NOISES), overrides=())
    background = ctx.draw_backgrounds()
    most_work = _choose_limit(ctx.earlier)
    work = min(_choose_budget(ctx), most_work)
    _ = ctx.election_seconds  # measuring it takes runs of its own
    ctx.calls.collect_examples()

    gave_up: list[bool] = []

    def play(session: Session, cutoff: Cutoff | None, *, is_light: bool) -> None:
        if not is_light:
            session.limit_checks(max(round(work), _CHECK_STEPS))
        live = LiveRun(session, ctx.contract, MAX_ACTIONS, until, background, most_work=most_work, cutoff=cutoff)
        LongRun(ctx, live, Traffic(ctx, live, session.operations, is_light=is_light), work, until).play(plans)
        live.apply_remaining()
        session.end_faults_at(min(round(session.now + 0.001, 4), until))
        gave_up.append(session.has_undecided_check)

    examples = [*list_examples(ctx.kinds, ctx.cast), *(action.fault for action in background if isinstance(action, Inject))]

    def run_in_time(*, is_light: bool) -> Record:
        cutoff = ctx._kp_start_cutoff(is_long=True)
        with abandon_overrun(cutoff):
            return run_with(partial(play, cutoff=cutoff, is_light=is_light), ctx.header, ctx.scenario, examples, ctx.options)

    record = run_in_time(is_light=False)
    if any(gave_up) and record.failure is not None:
        record = run(record.schedule, ctx.scenario)  # with the whole budget, a check may stop the run earlier
    elif any(gave_up) or _is_too_hard(record, scenario):
        record = run_in_time(is_light=True)
    ctx.is_long = True
    ctx.record = confirm_long_run(record, ctx.scenario)
    ctx.header = ctx.record.schedule.replace(actions=())
    return ctx.record.schedule.actions


def play_long_run(ctx: Context, session: Session, operations: Mapping[str, OperationSpec]) -> None:
    """Play long rounds in a run that has begun already, with calls of these `operations`."""
    session.set_catch_up(enabled=True)
    until = session.scenario.run_for or inf
    most_work = _choose_limit(earlier=0)  # a rule does not know how long its search is
    live = LiveRun(session, ctx.contract, MAX_ACTIONS, until, most_work=most_work, cutoff=ctx._kp_start_cutoff(is_long=True))
    if live.is_over:
        return
    long_run = LongRun(ctx, live, Traffic(ctx, live, operations), min(_choose_budget(ctx), most_work), until)
    with session.world.drive:  # `LiveRun` processes events without entering it
        long_run.play(draw_plans(ctx.random, ctx.turn))


def estimate_long_run(ctx: Context) -> float:
    """Return the cost of a long run in ordinary runs.  Many end below their budget, so the mean is close to the smallest one."""
    ctx.turn = 0
    return ctx.calibration.count_runs(_choose_budget(ctx))


def _choose_limit(earlier: int) -> int:
    """Return the work after which a long run takes no action, even in the middle of a round.

    A budget alone is not a limit, because a round also waits for failovers and reads.  Only a long search gets to the higher limits.
    """
    return _FIRST_WORK * (earlier + 1)


def _choose_budget(ctx: Context) -> float:
    cycles, place = divmod(ctx.turn, len(FIRST_PLANS))  # each plan gets the next size in the next cycle
    work: float = _SIZES[(cycles + place) % len(_SIZES)] * ctx.calibration.usual_work
    work = work * _EXPENSIVE_SHARE if is_expensive(ctx.scenario) else max(work, _LEAST_WORK)
    return min(work, _MOST_PROCESS_WORK if find_process_hosts(ctx.scenario) else _MOST_WORK)


def _is_too_hard(record: Record, scenario: type[Scenario]) -> bool:
    """Return True if a checker with a budget of steps left the history undecided."""
    names = [each.name for each in scenario.properties if hasattr(each, "budget")]
    return record.failure is None and any(each.status is Status.UNKNOWN and each.name in names for each in record.verdicts)


def confirm_long_run(record: Record, scenario: type[Scenario]) -> Record:
    """Return the run with time to catch up where it needs that."""
    if record.failure is not None and not any(isinstance(event, Incident) and event.kind == "calm" for event in record.history):
        return replace(record, schedule=record.schedule.replace(catch_up=True))  # the same run will need the time once its bug is fixed
    return repeat_with_catch_up(record, partial(run, scenario=scenario), is_long=True)
