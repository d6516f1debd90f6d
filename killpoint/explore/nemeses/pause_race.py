"""Pause races: hosts that work on the same key overtake each other.

Without a leader to order requests, some bugs need an order of events that hardly ever occurs by chance.  Take a Paxos acceptor that forgets
its promises.  Two proposers hold promises for the same slot, and both are paused.  The acceptor restarts.  Then the older proposal arrives,
and after it the newer one.  So in each round:

- Clients start to change the same key within milliseconds.
- Up to three hosts are paused at one injection point, each for a different time, so that they resume in a different order.
- Often another host crashes meanwhile and restarts at once.
- Clients read the result.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from random import Random

from ...sim.fault import ANY, AT_ONCE, Cast, Fault, draw_from_mix
from ...sim.schedule import Action, Boundary, Call, Inject
from ..calibration import InjectionPoint, choose, log_uniform
from .base import built_in
from .context import Context
from .kinds import Kind, aim, with_tag

__all__ = ["PauseRace", "pause_race"]

LONG = 0.3
"""The longest pause in seconds.  After a longer one the other hosts tend to give up waiting."""


@built_in("several hosts without a single leader, and a fault tagged halt")
def pause_race(ctx: Context) -> Iterator[Action] | None:
    """Pause hosts at the same injection point while clients write one key, and resume them in another order."""
    random, points = ctx.random, ctx.swarm.points
    if ctx.failover is not None or len(ctx.hosts) == 1 or not points or not ctx.with_tag("halt"):
        return None
    rounds = PauseRace(random, ctx.cast, len(ctx.clients), points, ctx.kinds, ctx.calls.writes_then_reads, ctx.place.can_retarget)
    gap, span = log_uniform(random, 0.1, 0.5), log_uniform(random, 2.0, 10.0)
    if ctx.budget_is_free and random.random() < 0.8:  # several hosts are paused at once
        ctx.unlimited()
    if random.random() < 0.3:  # a duplicate may arrive after its receiver has restarted and forgotten the original
        ctx.set_noise(duplicate=0.3)
    return ctx.repeat(rounds, gap=gap, span=span)


class PauseRace:
    """The rounds of one schedule.

    Args:
        clients: The number of clients.
        points: All injection points that calibration saw.
        kinds: The scenario's mix.
        volley: Draws writes and reads from a time on, with a gap between them.
        may_strike_others: Returns True if a fault's target may be replaced.
    """

    def __init__(
        self,
        random: Random,
        cast: Cast,
        clients: int,
        points: Sequence[InjectionPoint],
        kinds: Sequence[Kind],
        volley: Callable[[float, float, Random], list[Call]],
        may_strike_others: Callable[[Fault], bool],
    ) -> None:
        self._cast = cast
        self._clients = clients
        self._volley = volley
        self._can_retarget = may_strike_others
        self._halts = sorted(with_tag(kinds, cast, "halt"), key=lambda kind: kind[0] != "pause")
        self._crashes = with_tag(kinds, cast, "crash")
        self._places = [_draw_event(points, random) for _ in range(random.choice([1, 1, 2]))]
        self._crashing = random.choice([0.0, 0.5, 1.0]) if self._crashes else 0.0

    def next(self, at: float, random: Random) -> list[Action]:
        """Draw the round that starts at `at` seconds, in order of time."""
        # One call per client, because a client that waits for a reply starts no other.
        calls = self._volley(at, log_uniform(random, 0.0001, 0.01), random)[: self._clients]
        actions: list[Action] = []
        place = random.choice(self._places)
        over = 0.0
        for ordinal in range(1, 1 + random.choice([1, 2, 2, 3])):
            kind = self._halts[0] if random.random() < 0.6 else random.choice(self._halts)
            halt = self._draw_fault(kind, ANY, log_uniform(random, 0.01, LONG), random)
            over = max(over, halt.duration)
            actions.append(Inject(at, halt, Boundary(ANY, place, ordinal + min(int(random.expovariate(1.5)), 10))))
        if random.random() < self._crashing:
            crash = self._draw_fault(random.choice(self._crashes), random.choice(self._cast.hosts), AT_ONCE, random)
            actions.append(Inject(round(at + log_uniform(random, 0.001, over), 4), crash))
        actions += calls
        actions += self._volley(round(at + over * random.uniform(0.5, 1.5), 4), 0.01, random)
        return sorted(actions, key=lambda action: action.at)

    def _draw_fault(self, kind: Kind, target: str, duration: float, random: Random) -> Fault:
        return aim(draw_from_mix(kind, random, self._cast), target, round(duration, 4), self._can_retarget)


def _draw_event(all_points: Sequence[InjectionPoint], random: Random) -> str:
    """Draw the event at which hosts are paused.  It is usually a kill point, if there are any."""
    points = sorted({point.event for point in all_points if point.sort == "killpoint"})
    return random.choice(points) if points and random.random() < 0.8 else choose(random, all_points).event
