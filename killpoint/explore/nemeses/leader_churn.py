"""Leader churn: depose the leader again and again, and crash other hosts during each change of leader.

A protocol is weakest while it replaces its leader, and its bugs need several faults in a row at a few places.  A voter that forgets its
vote does harm only if it restarts between the requests of two candidates.  An entry of an old term is committed wrongly only if three
leaders crash in a row, each at the right moment.  So each schedule picks one to three injection points and uses one of two patterns:

- *Elections.*  The leader crashes, or all hosts are paused past their timeouts.  A host that reaches one of the points during the election
  crashes there and restarts at once.  In a variant the leader is only paused or cut off for about one failover time, so it returns during
  the election and still believes that it leads.
- *Chains.*  Leader after leader crashes, at one of its injection points or at any time, in quick succession.

These schedules are short and have few calls, because startup and recovery make up most of the cost of a run.
"""

from collections.abc import Callable, Iterator, Sequence
from random import Random

from ...sim.fault import ANY, AT_ONCE, Cast, Fault, draw_from_mix
from ...sim.faults import Pause
from ...sim.schedule import Action, Boundary, Call, Inject
from ..calibration import FailoverMeasurement, InjectionPoint, log_uniform
from .base import built_in
from .context import Context
from .kinds import Kind, aim, cut_from_peers, with_tag

__all__ = ["LeaderChurn", "leader_churn", "prefer_killpoints"]


@built_in("a first role that one host holds at a time and another takes over, and a fault tagged crash")
def leader_churn(ctx: Context) -> Iterator[Action] | None:
    """Depose the leader again and again, and crash other hosts during the elections."""
    if ctx.failover is None or not ctx.with_tag("crash"):
        return None
    rounds = LeaderChurn(
        ctx.random, ctx.cast, ctx.failover, ctx.swarm.points, ctx.kinds, ctx.calls.writes_then_reads, ctx.place.can_retarget
    )
    ctx.unlimited()  # the next leader crashes while the previous one is still down
    return ctx.repeat(rounds, gap=rounds.gap, span=rounds.gap * rounds.rounds, regular=True, write_last=True)


class LeaderChurn:
    """The rounds of one schedule.  There are `rounds` of them, `gap` seconds apart.

    Args:
        replacement: The calibration's measurement of a change of leader.
        points: All injection points that calibration saw.
        kinds: The scenario's mix.
        volley: Draws writes and reads from a time on, with a gap between them.
        may_strike_others: Returns True if a fault's target may be replaced.
    """

    def __init__(
        self,
        random: Random,
        cast: Cast,
        replacement: FailoverMeasurement,
        points: Sequence[InjectionPoint],
        kinds: Sequence[Kind],
        volley: Callable[[float, float, Random], list[Call]],
        may_strike_others: Callable[[Fault], bool],
    ) -> None:
        self._cast = cast
        self._leader = cast.roles[0]
        self._failover = replacement.seconds
        self._volley = volley
        self._can_retarget = may_strike_others
        self._crashes = with_tag(kinds, cast, "crash")
        halts = with_tag(kinds, cast, "halt")
        self._halt = random.choice(halts) if halts and random.random() < 0.6 else None
        self._pauses_all = self._halt is None and any(name == "pause" for name, _ in kinds) and random.random() < 0.5
        self._calls = random.choice([0.0, 0.0, 0.3])
        # A schedule without calls can only use the points that an idle leader reaches.
        led = [point for point in (points if self._calls else replacement.after) if point.role == self._leader]
        self._chained = bool(led) and (not replacement.meanwhile or random.random() < 0.5)
        self.rounds = random.randint(6, 20) if self._chained else random.randint(2, 8) if self._halt else random.randint(4, 16)
        self.gap = self._failover * (log_uniform(random, 0.25, 1.5) if self._chained else random.uniform(2.0, 4.5))
        among = prefer_killpoints(led if self._chained else replacement.meanwhile, random)
        among = list({point.event: point for point in among}.values()) if self._chained else among
        if self._chained:  # a bug that needs several leaders to crash usually needs each at a different point
            self._places = random.sample(list(among), min(random.choice([1, 2, 3, 3]), len(among)))
        elif among:
            self._places = [random.choice(among) for _ in range(random.choice([1, 2, 2, 3]))]
        else:  # a successor may take over by a timer alone, without any injection point
            self._places = []

    def next(self, at: float, random: Random) -> list[Action]:
        """Draw the round that starts at `at` seconds, in order of time."""
        place = random.choice(self._places) if self._places else None
        if self._chained:
            assert place is not None
            lasting = AT_ONCE if random.random() < 0.4 else round(self._failover * random.choice([0.5, 2.0]), 4)
            # An undisturbed leader may never reach these points.
            boundary = None if random.random() < 0.33 else Boundary(self._leader, place.event)
            actions: list[Action] = [Inject(at, self._crash(self._leader, lasting, random), boundary)]
        else:
            actions = []
            if self._halt is not None:
                lasting = round(self._failover * random.uniform(0.7, 1.5), 4)
                halt = cut_from_peers(draw_from_mix(self._halt, random, self._cast), self._cast)
                actions.append(Inject(at, aim(halt, self._leader, lasting, self._can_retarget)))
            elif not self._pauses_all or random.random() < 0.7:
                lasting = round(self._failover * log_uniform(random, 0.3, 3.0), 4)
                actions.append(Inject(at, self._crash(self._leader, lasting, random)))
            if self._pauses_all:
                actions.append(Inject(at, Pause(target="all", duration=round(self._failover * random.uniform(0.8, 1.5), 4))))
            if place is not None:
                host = place.role or ANY
                ordinal = 1 + min(int(random.expovariate(1.5)), 10)
                actions.append(Inject(at, self._crash(host, AT_ONCE, random), Boundary(host, place.event, ordinal, place.phase)))
        if random.random() < self._calls:
            actions += self._volley(at, 0.01, random)
        return actions

    def _crash(self, target: str, duration: float, random: Random) -> Fault:
        return aim(draw_from_mix(random.choice(self._crashes), random, self._cast), target, duration, self._can_retarget)


def prefer_killpoints(all_points: Sequence[InjectionPoint], random: Random) -> Sequence[InjectionPoint]:
    """Usually return only the kill points of one part of the system, because their author thought them dangerous."""
    points = [point for point in all_points if point.sort == "killpoint"]
    if not points or random.random() < 0.2:
        return all_points
    part = random.choice(sorted({point.part for point in points}))
    return [point for point in points if point.part == part]
