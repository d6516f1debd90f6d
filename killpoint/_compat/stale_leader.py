"""The timed form of `stale-leader`, which the released `Draft` and `Rivals` keep.  The nemesis of that name is a style of the director.

Properties that see only clients notice a bad change of leader only if a write comes at the wrong moment and is read before it is
overwritten.  So a plan has a few rounds that each depose the leader, deposes one more, and ends with reads.  All its calls are about the
same key.  A round is one of these:

- *Diverging logs.*  The deposed leader takes writes that it cannot commit, and its successor commits fewer.  The first is back when the
  second is deposed.  This finds a view change that prefers the longest log.
- *A short reign.*  A write commits just before the leader is deposed, and one host misses a part of the takeover.  The successor is deposed
  before it has repaired that host.  This finds a follower that truncates its log before it has the new one.
- *An early return.*  The old leader is back and takes writes while another host is paused in the middle of the takeover.  This finds a
  voter that still follows the old leader.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from random import Random

from ..explore.calibration import FailoverMeasurement, log_uniform
from ..explore.nemeses.base import built_in
from ..explore.nemeses.context import Context
from ..explore.nemeses.kinds import Kind, aim, cut_from_peers, with_tag
from ..explore.nemeses.plans import Intent, Plan, draw_intents, sort_plan
from ..sim.fault import ANY, Cast, Fault, draw_from_mix, vary_fault
from ..sim.faults import Partition
from ..sim.schedule import Action, Boundary, Inject

__all__ = ["StaleLeader", "stale_leader"]


@built_in("a first role that one host holds at a time and another takes over, and a fault tagged crash or halt")
def stale_leader(ctx: Context) -> Iterator[Action] | None:
    """Depose the leader between writes, bring it back as its successor is deposed, and read at the end."""
    if ctx.failover is None or not ctx.with_tag("crash", "halt"):
        return None
    ctx.unlimited()  # the next leader is deposed while the previous one is still away
    return ctx.follow(StaleLeader(ctx.random, ctx.cast, ctx.failover, ctx.clients, ctx.kinds, ctx.place.can_retarget).plan())


class StaleLeader:
    """Draws the plan of one schedule.  Its private methods count time in multiples of the failover time.

    Args:
        replacement: The calibration's measurement of a change of leader.
        kinds: The scenario's mix.
        may_strike_others: Returns True if a fault's target may be replaced.
    """

    def __init__(
        self,
        random: Random,
        cast: Cast,
        replacement: FailoverMeasurement,
        clients: Sequence[str],
        kinds: Sequence[Kind],
        may_strike_others: Callable[[Fault], bool],
    ) -> None:
        self._random = random
        self._cast = cast
        self._failover = replacement.seconds
        self._places = [*replacement.meanwhile, *replacement.after]
        self._clients = clients
        self._kinds = with_tag(kinds, cast, "crash", "halt")
        self._can_retarget = may_strike_others

    def plan(self) -> Plan:
        """Draw the whole plan, in order of time."""
        random = self._random
        at = random.uniform(1.5, 2.5)  # the first election takes about as long as a failover
        plan: Plan = []
        rounds = [self._diverging_logs, self._short_reign, self._early_return]
        for draw in random.choices(rounds, [1, 2, 2], k=random.choice([1, 1, 2, 3])):  # the first needs the least luck
            entries, reign = draw(at)
            plan += entries
            at += reign
        plan.append(self._depose(at, random.uniform(2.0, 4.0)))
        for wait in (1.5, 4.0):
            plan += self._calls(at + wait, len(self._clients), changing=False)
        return sort_plan(plan)

    def _diverging_logs(self, at: float) -> tuple[Plan, float]:
        random = self._random
        reign = random.uniform(3.0, 4.5)
        entries: Plan = [self._depose(at, reign + log_uniform(random, 0.01, 0.5), "partition")]
        entries += self._calls(at + 0.005, random.choice([1, len(self._clients)]), changing=True)
        if random.random() < 0.5:
            entries += self._calls(at + reign - 0.8, 1, changing=False)
        return entries + self._calls(at + reign - 0.5, 1, changing=True), reign

    def _short_reign(self, at: float) -> tuple[Plan, float]:
        random = self._random
        reign = random.uniform(1.0, 1.8)
        entries: Plan = [*self._calls(at - log_uniform(random, 0.005, 0.3), 1, changing=True)]
        entries.append(self._depose(at, reign + log_uniform(random, 0.01, 0.5)))
        if random.random() < 0.8:
            entries.append(self._in_takeover(at, log_uniform(random, 0.02, 0.5)))
        return entries, reign

    def _early_return(self, at: float) -> tuple[Plan, float]:
        random = self._random
        reign, away = random.uniform(3.0, 4.5), random.uniform(0.9, 1.6)
        entries: Plan = [self._depose(at, away, "partition"), self._in_takeover(at, random.uniform(0.5, 1.5), "pause")]
        entries += self._calls(at + away - log_uniform(random, 0.005, 0.3), random.choice([1, len(self._clients)]), changing=True)
        return entries + self._calls(at + reign - 0.8, 1, changing=False), reign

    def _calls(self, at: float, count: int, *, changing: bool) -> list[Intent]:
        return draw_intents(at * self._failover, self._clients, count, self._random, changing=changing)

    def _depose(self, at: float, lasting: float, preferred: str = "") -> Inject:
        return Inject(round(at * self._failover, 4), self._fault(self._cast.roles[0], lasting, preferred))

    def _in_takeover(self, deposed: float, lasting: float, preferred: str = "") -> Inject:
        """Hit the host that reaches one injection point, usually a kill point, while the deposed leader is being replaced."""
        random = self._random
        points = [place for place in self._places if place.sort == "killpoint"]
        places = points if points and random.random() < 0.8 else self._places
        at, fault = round((deposed + 0.5) * self._failover, 4), self._fault(ANY, lasting, preferred)
        if not places:
            return Inject(at, fault, Boundary(ANY, "send"))
        place = random.choice(places)
        return Inject(at, fault, Boundary(ANY, place.event, phase=place.phase))

    def _fault(self, target: str, lasting: float, preferred: str) -> Fault:
        """Draw a fault, usually of the preferred kind.  A partition usually isolates its target."""
        random = self._random
        kinds = [kind for kind in self._kinds if kind[0] == preferred]
        fault = draw_from_mix(random.choice(kinds if kinds and random.random() < 0.8 else self._kinds), random, self._cast)
        if isinstance(fault, Partition) and random.random() < 0.8:
            fault = vary_fault(fault, shape="isolate")
        return aim(cut_from_peers(fault, self._cast), target, round(lasting * self._failover, 4), self._can_retarget)
