"""Paused leaders: the leader stops in the middle of its work, another host takes over, and the old leader resumes unaware.

A long garbage collection does this, and leases and fencing tokens exist to survive it.  Three things must coincide.  The leader has work in
progress when it stops.  Clients complete operations on its successor.  Clients read when the old leader is back.  Each round therefore has
calls at these three moments.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from random import Random

from ...sim.fault import Cast, Fault, draw_from_mix
from ...sim.schedule import Action, Boundary, Call, Inject
from ..calibration import InjectionPoint, choose, log_uniform
from .base import built_in
from .context import Context
from .kinds import Kind, aim, cut_from_peers

__all__ = ["LeaderPause", "leader_pause"]


@built_in("a first role that one host holds at a time and another takes over, and a fault tagged halt")
def leader_pause(ctx: Context) -> Iterator[Action] | None:
    """Pause or isolate the leader in the middle of its work until it is replaced, then let it continue."""
    failover, halts = ctx.failover_seconds, ctx.with_tag("halt")
    if failover is None or not halts:
        return None
    rounds = LeaderPause(ctx.random, ctx.cast, failover, ctx.swarm.points, halts, ctx.calls.writes_then_reads, ctx.place.can_retarget)
    span = rounds.gap * ctx.random.randint(2, 5)
    if ctx.budget_is_free and ctx.random.random() < 0.5:
        ctx.unlimited()
    # The first election takes about as long as a failover.
    return ctx.repeat(rounds, gap=rounds.gap, span=span, regular=True, offset=failover - rounds.gap)


class LeaderPause:
    """The rounds of one schedule, which are `gap` seconds apart.

    Args:
        failover: The seconds that a change of leader takes.
        points: All injection points that calibration saw.
        halts: The kinds of fault that stop a host or cut it off.
        volley: Draws writes and reads from a time on, with a gap between them.
        may_strike_others: Returns True if a fault's target may be replaced.
    """

    def __init__(
        self,
        random: Random,
        cast: Cast,
        failover: float,
        points: Sequence[InjectionPoint],
        halts: Sequence[Kind],
        volley: Callable[[float, float, Random], list[Call]],
        may_strike_others: Callable[[Fault], bool],
    ) -> None:
        self._cast = cast
        self._leader = cast.roles[0]
        self._failover = failover
        self._halts = halts
        self._volley = volley
        self._can_retarget = may_strike_others
        places = [point for point in points if point.role == self._leader]
        self._places = [choose(random, places).event for _ in range(random.choice([1, 1, 2]))] if places else []
        self.gap = failover * random.uniform(2.0, 5.0)

    def next(self, at: float, random: Random) -> list[Action]:
        """Draw the round that starts at `at` seconds, in order of time."""
        lasting = self._failover * random.uniform(1.1, 3.0)
        halt = cut_from_peers(draw_from_mix(random.choice(self._halts), random, self._cast), self._cast)
        fault = aim(halt, self._leader, round(lasting, 4), self._can_retarget)
        boundary = None
        if self._places and random.random() < 0.8:
            boundary = Boundary(self._leader, random.choice(self._places), 1 + min(int(random.expovariate(1.5)), 10))
        actions: list[Action] = [Inject(at, fault, boundary)]
        replaced = at + self._failover * random.uniform(0.8, 1.3)
        for moment in (at, replaced, at + lasting + log_uniform(random, 0.0005, 0.1)):
            if random.random() < 0.9:
                actions += self._volley(round(moment, 4), log_uniform(random, 0.001, 0.1), random)
        return sorted(actions, key=lambda action: action.at)
