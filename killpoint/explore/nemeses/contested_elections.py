"""Contested elections, for a replicated system that no client calls.

The director and `quorum-contention` need calls, and `leader-churn` needs crashes.  Without them most runs have one election, which one
candidate wins unopposed.  A mistake in counting votes shows only if two candidates compete and each reaches a part of the voters.

So the plan keeps one difficult network for the whole run, and removes the leader again and again.  The network is slow compared with the
timeouts, so that a second candidate starts before it hears of the first.  The plan never lifts the schedule's budget.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...sim.fault import AT_ONCE, Fault, draw_from_mix
from ...sim.faults import Delay, Duplicate, PartialBroadcast, Partition, Reorder
from ...sim.schedule import Action, Inject
from ..calibration import log_uniform
from ..inspection.cost import is_replicated
from .base import built_in
from .context import USUAL_FAILOVERS, Context
from .kinds import aim, cut_from_peers

__all__ = ["can_contest", "contested_elections"]

_MOST_ROUNDS = 12
"""The most removals of the leader in one schedule."""


def can_contest(ctx: Context) -> bool:
    """Return True for a replicated system with faults and without operations."""
    return not ctx.has_calls and bool(ctx.kinds) and is_replicated(ctx.scenario)


@built_in("faults, no operations, and roles or three hosts")
def contested_elections(ctx: Context) -> list[Action] | None:
    """Remove the leader again and again, while messages are slow, arrive twice, or reach only a bare majority."""
    if not can_contest(ctx):
        return None
    failover = ctx.failover_seconds or log_uniform(ctx.random, *USUAL_FAILOVERS)
    gap = failover * ctx.random.uniform(1.0, 3.0)
    seconds = ctx.scenario.mutant(ctx.header.mutant).run_for or gap * ctx.random.randint(3, _MOST_ROUNDS)
    actions: list[Action] = [Inject(0.0, fault) for fault in _draw_network(ctx, failover, round(seconds, 4))]
    actions += _draw_rounds(ctx, failover, gap, seconds)
    if not actions:
        return None
    ctx.swarm.start, ctx.swarm.span = 0.0, seconds
    return sorted(actions, key=lambda action: action.at)


def _may_inject(ctx: Context, kind: type[Fault]) -> bool:
    """Return True if the mix has this kind of message fault, or the rules for extra faults allow it."""
    return kind.kind() in dict(ctx.kinds) or (ctx.adds_faults and ctx.allows(kind))


def _draw_network(ctx: Context, failover: float, seconds: float) -> Iterator[Fault]:
    """Yield the faults that last for the whole run."""
    random = ctx.random

    def draw_delay(least: float, most: float) -> float:
        """Draw a multiple of the failover time.  Every message must arrive early in the recovery phase."""
        return round(min(failover * log_uniform(random, least, most), ctx.scenario.calm / 3), 6)

    if random.random() < 0.6 and len(ctx.hosts) > 2 and _may_inject(ctx, PartialBroadcast):
        yield PartialBroadcast(target="all", seconds=draw_delay(0.1, 0.8), duration=seconds)
    elif _may_inject(ctx, Delay):
        yield Delay(target="all", seconds=draw_delay(0.05, 0.4), duration=seconds)
    if random.random() < 0.25 and len(ctx.hosts) > 2 and "partition" in dict(ctx.kinds):
        yield Partition(target=random.choice(ctx.hosts), shape="bridge", duration=seconds)
    for kind in (Duplicate, Reorder):
        if random.random() < 0.5 and _may_inject(ctx, kind):
            yield kind(target="all", rate=0.3, seconds=draw_delay(0.02, 2.0), duration=seconds)


def _draw_rounds(ctx: Context, failover: float, gap: float, seconds: float) -> Iterator[Inject]:
    """Yield a removal of the leader about every `gap` seconds.  In half of the schedules, hosts also restart during the elections."""
    random, crashes = ctx.random, ctx.with_tag("crash")
    removals = ctx.with_tag("halt") or crashes
    restarts = random.randint(1, 6) if crashes and random.random() < 0.5 else 0
    at = 0.0
    for _ in range(_MOST_ROUNDS):
        for _ in range(restarts):
            restart = draw_from_mix(random.choice(crashes), random, ctx.cast)
            yield Inject(
                round(min(at + gap * random.random(), seconds), 4), aim(restart, random.choice(ctx.hosts), AT_ONCE, ctx.place.can_retarget)
            )
        at += gap * random.uniform(0.5, 1.5)
        if at >= seconds:
            return
        if removals:
            removal = cut_from_peers(draw_from_mix(random.choice(removals), random, ctx.cast), ctx.cast)
            target = ctx.leader if ctx.cast.roles else random.choice(ctx.hosts)
            yield Inject(round(at, 4), aim(removal, target, round(failover * random.uniform(0.7, 2.0), 4), ctx.place.can_retarget))
