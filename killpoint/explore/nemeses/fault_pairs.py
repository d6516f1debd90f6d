"""Correlated fault pairs: one or two related faults, then a few calls that observe their effect.

Independent faults and calls rarely line up the way many bugs need.  Take a lease that is counted from the wrong moment.  The leader is
paused just after a renewal, then cut off, then resumed.  A client writes to the new leader, and another client reads the same key from the
old one.  Any write in between would have told the old leader that it was replaced.  So a round is quiet except for:

- One or two faults, usually on one host.  The second starts soon after the first or as it ends, and usually outlasts it.  Examples are late
  messages and then a partition, a failing fsync and then a power loss, or a kill and another kill during recovery.
- A write and then reads, by different clients, with the same arguments, within milliseconds.  They come during a change of leader, just
  after it, or when a fault has ended.

All durations are multiples of the failover time that calibration measured.  A shorter fault may go unnoticed, and a longer one changes
the leader.
"""

from collections.abc import Callable, Iterator, Sequence
from random import Random

from ...sim.fault import AT_ONCE, Cast, Fault, draw_from_mix, target_of, vary_fault
from ...sim.schedule import Action, Call, Inject
from ..calibration import log_uniform
from .base import built_in
from .context import Context
from .kinds import Kind, tags_of

__all__ = ["FaultPairs", "fault_pairs"]

GROUPS = {"delay": "late", "cut": "cut", "crash": "crash", "restart": "crash"}
"""The group of each tag.  Faults of one group affect a protocol in about the same way."""

PLAINEST_FIRST = (
    *("pause", "delay", "hold", "reorder", "slow-cpu", "slow-disk", "throttle"),
    *("partition", "flap", "swizzle"),
    *("kill", "power-loss", "disk-loss", "disk-swap", "out-of-memory", "rolling-restart"),
)
"""The first kind of each group is drawn more often than the rest."""

PATTERNS = (("late", "cut"), ("late", "cut"), ("cut", "crash"), ("crash", "crash"), ("other", "crash"), ("any",), ("any", "any"))
"""The sequences of groups that a round may inject."""


@built_in()
def fault_pairs(ctx: Context) -> Iterator[Action]:
    """Hit one host with one or two related faults, then write and read the same key within milliseconds."""
    random = ctx.random
    failover = ctx.election_seconds
    if failover is None:
        failover = log_uniform(random, 0.1, 2.0)
    gap = failover * random.choice([1.0, 3.0])
    span = max(log_uniform(random, 5.0, 20.0) * ctx.time_scale, 3 * failover)
    rounds = FaultPairs(random, ctx.kinds, ctx.cast, failover, ctx.place.at_target, ctx.calls.writes_then_reads, ctx.place.can_retarget)
    return ctx.repeat(rounds, gap=gap, span=span, write_first=True)


class FaultPairs:
    """The rounds of one schedule.

    Args:
        kinds: The scenario's mix.
        failover: The seconds that a change of leader takes.
        place: Turns a fault into an action at or after a time.
        volley: Draws writes and reads from a time on, with a gap between them.
        may_strike_others: Returns True if a fault's target may be replaced.
    """

    def __init__(
        self,
        random: Random,
        kinds: Sequence[Kind],
        cast: Cast,
        failover: float,
        place: Callable[[float, Fault, Random], Inject],
        volley: Callable[[float, float, Random], list[Call]],
        may_strike_others: Callable[[Fault], bool],
    ) -> None:
        self._cast = cast
        self._failover = failover
        self._place = place
        self._calls = volley
        self._can_retarget = may_strike_others
        self._groups: dict[str, list[Kind]] = {}
        for kind in sorted(kinds, key=_rank):
            tags = tags_of(kind, cast)
            self._groups.setdefault(next((group for tag, group in GROUPS.items() if tag in tags), "other"), []).append(kind)
        possible = [pattern for pattern in PATTERNS if all(name == "any" or name in self._groups for name in pattern)]
        self._patterns = random.sample(possible, min(2, len(possible))) if kinds else [()]

    def next(self, at: float, random: Random) -> list[Action]:
        """Draw the round that starts at `at` seconds, in order of time."""
        failover = self._failover
        actions: list[Action] = []
        moments: list[float] = []
        leads = self._cast.roles and random.random() < 0.5
        victim = self._cast.roles[0] if leads else target_of(random, self._cast)
        together = random.random() < 0.85
        start = end = at
        for name in random.choice(self._patterns):
            fault = self._draw_fault(name, random)
            if self._can_retarget(fault) and (together or random.random() < 0.5):
                fault = vary_fault(fault, target=victim)
            if actions and random.random() < 0.7:  # outlast the previous fault
                longer = max(end - start, 0.0) + failover * random.choice([0.5, 1.5, 3.0])
                fault = vary_fault(fault, duration=round(longer, 4))
            actions.append(self._place(round(start, 4), fault, random))
            end = start + fault.duration
            moments += [start + failover * random.uniform(0.5, 1.5), end]
            # The next fault usually comes soon, because a role means the same host only until the failover.
            start += failover * random.uniform(0.05, 0.9) if random.random() < 0.8 else fault.duration + log_uniform(random, 0.0005, 0.1)
        # The end of the last fault needs no calls of its own: the next round observes it.
        moments = moments[:-1] or [at]
        for _ in range(random.choice([1, 1, 2])):
            gap = log_uniform(random, 0.002, 0.2 * failover)
            actions += self._calls(random.choice(moments) + failover * random.choice([0.0, random.uniform(0.0, 0.5)]), gap, random)
        return sorted(actions, key=lambda action: action.at)

    def _draw_fault(self, group: str, random: Random) -> Fault:
        group = random.choice(sorted(self._groups)) if group == "any" else group
        kinds = self._groups[group]
        fault = draw_from_mix(kinds[0] if random.random() < 0.4 else random.choice(kinds), random, self._cast)
        if group == "crash" and random.random() < 0.5:
            duration = AT_ONCE
        else:
            duration = self._failover * random.choice([0.3, 1.3, 1.3, 3.0]) * random.uniform(0.8, 1.2)
        return vary_fault(fault, duration=max(round(duration, 4), AT_ONCE))


def _rank(kind: Kind) -> int:
    return PLAINEST_FIRST.index(kind[0]) if kind[0] in PLAINEST_FIRST else len(PLAINEST_FIRST)
