"""The entry points of the director: a nemesis for each style, and the rule of `ClusterMachine`."""

from collections.abc import Mapping, Sequence
from math import inf

from ....sim.scenario import OperationSpec
from ....sim.schedule import Action, Inject, Noise
from ....sim.session import Session, run_with
from ...calibration import log_uniform
from ...inspection.cost import is_expensive
from ...inspection.work_limit import choose_most_work
from ..base import built_in
from ..context import MAX_ACTIONS, Context
from ..swarm import SLOW_NETWORK
from . import tuning
from .allowed_faults import list_examples
from .live_run import LiveRun
from .phases import Director
from .style import Style, draw_style

__all__ = ["chains", "hand_overs", "play_phases"]


@built_in("faults and operations")
def hand_overs(ctx: Context) -> Sequence[Action] | None:
    """Watch the run, and pass the work from one bare majority to the next."""
    return _direct(ctx, _draw_style(ctx))


@built_in("faults and operations")
def chains(ctx: Context) -> Sequence[Action] | None:
    """Play hand-overs in which most faults strike while the system still reacts to the one before."""
    return _direct(ctx, _draw_style(ctx)._replace(interrupt=tuning.CHAIN_CHANCE, crash=tuning.CHAIN_CHANCE, rest=0.0))


def play_phases(ctx: Context, session: Session, operations: Mapping[str, OperationSpec], phases: int) -> None:
    """Direct some phases of a run that has begun already, with calls of these `operations`."""
    run = LiveRun(session, ctx.contract, MAX_ACTIONS, most_work=choose_most_work(ctx.scenario), cutoff=ctx._kp_start_cutoff())
    Director(ctx, run, operations, _draw_style(ctx), _draw_unit(ctx)).play(phases)


def _direct(ctx: Context, style: Style) -> Sequence[Action] | None:
    """Run a whole schedule, and return its actions.  Its header and its record are left in the context."""
    if not ctx.kinds or not ctx.has_calls or ctx.calibrating:
        return None
    scenario = ctx.scenario.mutant(ctx.header.mutant)
    unlimited = tuning.UNLIMITED_WITH_LIVENESS_CHANCE if scenario.liveness else tuning.UNLIMITED_CHANCE
    if not scenario.survives() or ctx.random.random() < unlimited:
        ctx.unlimited()
    _reduce_noise(ctx)
    unit = _draw_unit(ctx)
    is_slow = ctx.failover is None and ctx.time_scale > 1  # short runs need the time
    phases = tuning.EXPENSIVE_PHASES if is_expensive(scenario) or is_slow else tuning.PHASES
    until, most_work = scenario.run_for or inf, choose_most_work(scenario)
    ctx.swarm.start, ctx.swarm.span = 0.0, min(phases * tuning.PHASE_UNITS * unit, until)
    background = ctx.draw_backgrounds()
    ctx.calls.collect_examples()

    def play(session: Session) -> None:
        run = LiveRun(session, ctx.contract, MAX_ACTIONS, until, background, most_work=most_work, cutoff=ctx._kp_start_cutoff())
        Director(ctx, run, session.operations, style, unit).play(phases)
        run.apply_remaining()
        session.end_faults_at(round(session.now + tuning.CLOSING_UNITS * unit, 4))
        session.calm()
        ctx.directed_work = None if session.stopped else session.world.event_log.work

    examples = [*list_examples(ctx.kinds, ctx.cast), *(action.fault for action in background if isinstance(action, Inject))]
    ctx.record = run_with(play, ctx.header, ctx.scenario, examples, ctx.options)
    ctx.header = ctx.record.schedule.replace(actions=())
    return ctx.record.schedule.actions


def _draw_style(ctx: Context) -> Style:
    return draw_style(ctx.random, has_leader=ctx.election_seconds is not None, is_expensive=is_expensive(ctx.scenario))


def _draw_unit(ctx: Context) -> float:
    shortest, longest = tuning.GUESSED_UNIT_SECONDS
    unit = ctx.election_seconds or log_uniform(ctx.random, shortest, max(longest, ctx.scenario.calm / tuning.UNITS_IN_CALM))
    return max(unit, tuning.SHORTEST_UNIT_SECONDS)


def _reduce_noise(ctx: Context) -> None:
    """Remove the noise of most runs."""
    if ctx.random.random() < tuning.QUIET_CHANCE or ctx.header.noise.latency >= SLOW_NETWORK:
        ctx.header = ctx.header.replace(noise=Noise(), overrides=())
        ctx.set_noise(latency=ctx.random.choice(tuning.QUIET_LATENCY_CHOICES))
    ctx.set_noise(threads=0.0)
