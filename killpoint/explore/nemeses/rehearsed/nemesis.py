"""The entry points of the rehearsing nemeses, for a search and for `ClusterMachine`."""

from collections.abc import Callable, Mapping, Sequence
from math import ceil, inf
from typing import NamedTuple

from ....sim.noise import LATENCY
from ....sim.record import HeldSteps
from ....sim.scenario import OperationSpec
from ....sim.schedule import Action, Inject
from ....sim.session import Session, run_with
from ...calibration import measure_work
from ...inspection.cost import is_expensive
from ...inspection.work_limit import choose_most_work
from ..base import built_in
from ..context import MAX_ACTIONS, Context
from ..director.live_run import LiveRun
from .holds import can_hold_back
from .late_write import play_late_writes
from .overlaps import add_overlap_noise, can_overlap, play_overlaps
from .recovery import can_crash, play_recoveries
from .rehearsal import Rehearsal, sample_faults
from .unsynced import can_lose_writes, play_unsynced

__all__ = ["REHEARSED", "estimate_overlaps", "late_writes", "overlaps", "play_rounds", "recovery_faults", "unsynced_writes"]

_ROUNDS, _EXPENSIVE_ROUNDS = 6, 3
"""The most rounds of a schedule.  Apps, servers and systems with a leader get fewer, because their waits cost more."""
_PHASES_PER_ROUND = 4
"""The phases of the director that cost about as much as one round."""
_EXPENSIVE_OVERLAPS = 3.0
"""The cost of a turn of `overlaps` with apps or servers, in ordinary runs."""
_QUORUM_SAFE = 0.5
"""The share of runs that keep their drawn budget in a scenario with `liveness`, which only quorum-safe runs check."""


class _Player(NamedTuple):
    applies: Callable[[Context], bool]
    play: Callable[[Rehearsal, int], None]
    add_noise: Callable[[Context], None] = lambda _ctx: None


@built_in("operations, and a fault tagged crash")
def recovery_faults(ctx: Context) -> Sequence[Action] | None:
    """Crash a host during its work, and aim a second fault at a site that only its recovery or its catching up reaches."""
    return _run_schedule(ctx, REHEARSED["recovery-faults"])


@built_in("operations, and faults or `message_noise` that can delay a message")
def late_writes(ctx: Context) -> Sequence[Action] | None:
    """Hold back a request until its call is cancelled or times out, write again, release it and read."""
    return _run_schedule(ctx, REHEARSED["late-writes"])


@built_in("operations, a fault tagged crash, and hosts that use their disks")
def unsynced_writes(ctx: Context) -> Sequence[Action] | None:
    """Keep writing, and cut the power when only a part of the unsynced changes may survive, or between two overlapping writes."""
    return _run_schedule(ctx, REHEARSED["unsynced-writes"])


@built_in("operations, and two clients")
def overlaps(ctx: Context) -> Sequence[Action] | None:
    """Hold each step of each operation while other clients call, and sometimes let all clients call back to back."""
    return _run_schedule(ctx, REHEARSED["overlaps"])


def estimate_overlaps(ctx: Context) -> float:
    """Return the cost of a turn of `overlaps` in ordinary runs.  Cost: two runs, unless they are expensive."""
    if is_expensive(ctx.scenario) or overlaps(ctx) is None:
        return _EXPENSIVE_OVERLAPS
    assert ctx.record is not None
    return ctx.calibration.count_runs(measure_work(ctx.record.schedule, ctx.scenario))


REHEARSED = {
    "recovery-faults": _Player(can_crash, play_recoveries),
    "late-writes": _Player(can_hold_back, play_late_writes),
    "unsynced-writes": _Player(can_lose_writes, play_unsynced),
    "overlaps": _Player(can_overlap, play_overlaps, add_overlap_noise),
}


def play_rounds(name: str, ctx: Context, session: Session, operations: Mapping[str, OperationSpec], phases: int) -> None:
    """Let a nemesis of `REHEARSED` continue a run, for about as long as `phases` of the director."""
    run = LiveRun(session, ctx.contract, MAX_ACTIONS, most_work=choose_most_work(ctx.scenario), cutoff=ctx._kp_start_cutoff())
    rehearsal = Rehearsal(ctx, run, operations)
    with rehearsal.observe():
        REHEARSED[name].play(rehearsal, ceil(phases / _PHASES_PER_ROUND))


def _run_schedule(ctx: Context, player: _Player) -> Sequence[Action] | None:
    """Run a whole schedule, and return its actions.  Its header and its record are left in the context."""
    if not ctx.has_calls or ctx.calibrating or not player.applies(ctx):
        return None
    scenario = ctx.scenario.mutant(ctx.header.mutant)
    if not scenario.survives() or not scenario.liveness or ctx.random.random() >= _QUORUM_SAFE:
        ctx.unlimited()
    # With this noise, a repetition would differ from its rehearsal.
    ctx.set_noise(latency=0.0, loss=0.0, duplicate=0.0, reorder=0.0, tcp=0.0, threads=0.0)
    player.add_noise(ctx)
    has_leader = ctx.election_seconds is not None  # the measurement is a run of its own, so it must come first
    rounds = _EXPENSIVE_ROUNDS if has_leader or is_expensive(scenario) else _ROUNDS
    until, most_work = scenario.run_for or inf, ctx.calibration.most_work
    background = ctx.draw_backgrounds()
    ctx.calls.collect_examples()

    def play(session: Session) -> None:
        run = LiveRun(session, ctx.contract, MAX_ACTIONS, until, background, most_work=most_work, cutoff=ctx._kp_start_cutoff())
        rehearsal = Rehearsal(ctx, run, session.operations)
        with rehearsal.observe():
            player.play(rehearsal, rounds)
        run.apply_remaining()
        session.end_faults_at(round(session.now + LATENCY, 4))

    faults = [*sample_faults(ctx), *(action.fault for action in background if isinstance(action, Inject))]
    ctx.record = run_with(play, ctx.header, ctx.scenario, faults, ctx.options)
    strikes = ctx.record.strikes  # only they show whether a hold has met a message or a sync
    held = (name for name, places in ctx.held_rounds if all(strikes[place].effective for place in places))
    ctx.held_steps = HeldSteps(ctx.held_steps.listed, tuple(held))
    ctx.header = ctx.record.schedule.replace(actions=())
    return ctx.record.schedule.actions
