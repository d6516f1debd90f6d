"""The entry point of short runs: play the next plan of the list."""

from collections.abc import Sequence
from random import Random
from weakref import WeakKeyDictionary

from ....sim.noise import LATENCY, keyed_integer
from ....sim.record import ShortRun
from ....sim.schedule import Action
from ....sim.session import Session, run_with
from ...calibration import Calibration
from ..base import built_in
from ..context import Context
from ..long_runs.nemesis import confirm_long_run
from ..rehearsed.rehearsal import sample_faults
from .caller import make_opening_context
from .measurement import SEED
from .order import list_plans
from .outages import ALL, list_outages
from .plans import Length, Plan, PlanDrawer
from .player import PlanPlayer

__all__ = ["can_run_short", "estimate_short_run", "short_runs"]

_lists: WeakKeyDictionary[Calibration, tuple[object, list[Plan], int]] = WeakKeyDictionary()
"""The options of each scenario's latest search, its list, and the number of hosts in it."""


def can_run_short(ctx: Context) -> bool:
    """Return True if the scenario has operations, and its mix can take a host out."""
    return ctx.has_calls and any(list_outages(ctx, host) for host in (*ctx.hosts, *ctx.cast.outsiders))


@built_in("operations, and kills, power losses, pauses or partitions")
def short_runs(ctx: Context) -> Sequence[Action] | None:
    """Take one or two hosts out until the system has reacted, with calls on one key before, during and after."""
    if ctx.calibrating or not can_run_short(ctx):
        return None
    reactions = ctx.calibration.reactions
    plans, hosts = _find_list(ctx)
    if not plans:
        return None
    lap, place = divmod(ctx.earlier, len(plans))
    plan = plans[place]
    if lap:  # the list has been tried, so other plans, keys and leaders follow
        drawer = PlanDrawer(ctx, reactions)
        plan = drawer.draw(ctx.random, ctx.random.choice(drawer.hosts))
    is_together = plan.overlaps or plan.restart == ALL
    inner = make_opening_context(ctx, ctx.header.seed if lap else SEED, ctx.earlier, impaired=len(ctx.hosts) if is_together else 1)

    def play(session: Session) -> None:
        player = PlanPlayer(inner, session, reactions, ctx._kp_start_cutoff())
        with player.rehearsal.observe():
            player.play(plan, ctx.header.seed)
        tried = place if player.has_played_all and not lap else None
        session.end_faults_at(round(session.now + LATENCY, 4))
        ctx.short_run = ShortRun(tried, len(plans), tuple(player.reacted), hosts)

    record = confirm_long_run(run_with(play, inner.header, ctx.scenario, sample_faults(ctx), ctx.options), ctx.scenario)
    ctx.record, ctx.header = record, record.schedule.replace(actions=())
    ctx.is_long = plan.first.length is Length.TIMERS
    return record.schedule.actions


def estimate_short_run(ctx: Context) -> float:
    """Return the cost of a short run in ordinary runs.  The estimate is the measured work of a start and one outage."""
    return ctx.calibration.count_runs(ctx.calibration.reactions.work)


def _find_list(ctx: Context) -> tuple[list[Plan], int]:
    seed = ctx.turn - ctx.earlier
    options = seed, ctx.header.mutant, ctx.budget_is_free or ctx.header.budget
    if ctx.calibration not in _lists or _lists[ctx.calibration][0] != options:
        drawer = PlanDrawer(ctx, ctx.calibration.reactions)
        _lists[ctx.calibration] = options, list_plans(drawer, Random(keyed_integer(seed, "short runs"))), len(drawer.hosts)
    return _lists[ctx.calibration][1:]
