"""Double crashes: a first crash involves unsynced data, and a second one soon after exposes the loss.

A process is killed before it has synced a write, and restarts at once.  The write is still in the page cache, so the new process reads it
and may treat it as durable.  Only a power loss of the same host before the next sync exposes that.

Independent crashes hardly ever line up like this, and any later write may sync the earlier data.  So each round has just one write, the two
crashes, and reads.
"""

from collections.abc import Callable, Iterator, Sequence
from random import Random

from ...sim.fault import AT_ONCE, draw_from_mix
from ...sim.faults import Kill, PowerLoss
from ...sim.schedule import UNSYNCED, Action, Boundary, Call, Inject
from ..calibration import log_uniform
from .base import built_in
from .context import Context
from .rehearsed.rehearsal import sample_entry

__all__ = ["CRASHES", "DoubleCrash", "can_crash_twice", "double_crash"]

CRASHES = ("kill", "power-loss")
"""A scenario must allow both kinds, because the pairs depend on the difference between them."""


def can_crash_twice(ctx: Context) -> bool:
    """Return True if `double_crash` accepts some schedules.  It declines one whose crashes are drawn for an outsider."""
    names = {kind[0] for kind in ctx.kinds if any(map(ctx.place.can_retarget, sample_entry(kind, ctx.cast)))}
    return names.issuperset(CRASHES) and ctx.swarm.uses_disk


@built_in("hosts that use their disks, and both kills and power losses")
def double_crash(ctx: Context) -> Iterator[Action] | None:
    """Kill hosts in the middle of a write, read from them, cut their power, and read again."""
    apart = Random(ctx.header.seed)  # leaves the schedule unchanged if this nemesis does not apply
    crashes = {kind[0] for kind in ctx.kinds if kind[0] in CRASHES and ctx.place.can_retarget(draw_from_mix(kind, apart, ctx.cast))}
    if not crashes.issuperset(CRASHES) or not ctx.swarm.uses_disk:
        return None
    ctx.unlimited()
    return ctx.repeat(DoubleCrash(ctx.hosts, ctx.calls.writes_then_reads), gap=0.3, span=log_uniform(ctx.random, 4.0, 12.0))


class DoubleCrash:
    """The rounds of one schedule.  `volley` draws writes and reads from a time on, with a gap between them."""

    def __init__(self, hosts: Sequence[str], volley: Callable[[float, float, Random], list[Call]]) -> None:
        self._hosts = hosts
        self._volley = volley

    def next(self, at: float, random: Random) -> list[Action]:
        """Draw the round that starts at `at` seconds, in order of time."""
        # Replicas cover for one another, so often all of them are killed at the same point.
        hosts = random.choice([self._hosts, [random.choice(self._hosts)]])
        gap = log_uniform(random, 0.02, 0.6)
        calls = self._volley(at, gap, random)
        place = random.randint(1, 6)  # a write passes a few injection points before all of it is synced
        kills = [Inject(at, Kill(target=host, duration=AT_ONCE), Boundary(host, UNSYNCED, place)) for host in hosts]
        lost_at = round(random.choice(calls[:-1]).at + 0.9 * gap, 4)
        losses = [Inject(lost_at, PowerLoss(target=host, keep="none", duration=AT_ONCE)) for host in hosts]
        return sorted([*kills, *calls, *losses], key=lambda action: action.at)
