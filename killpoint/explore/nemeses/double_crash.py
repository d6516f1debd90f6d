"""Double crashes: a first crash involves unsynced data, and a second one soon after exposes the loss.

- A process is killed before it has synced a write, and restarts at once.  The write is still in the page cache, so the new process reads it
  and may treat it as durable.  Only a power loss of the same host before the next sync exposes that.
- A host loses power before it has synced data that it has acknowledged.  That shows when another host that still had the data crashes.

Independent crashes hardly ever line up like this, so the rewrite `crash_pairs` turns every crash of a schedule into such a pair.  Any later
write may sync the earlier data and hide the loss, so `double_crash` draws rounds of just one write, the pair, and reads.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Sequence
from random import Random

from ...sim.fault import AT_ONCE, draw_from_mix, vary_fault
from ...sim.faults import Kill, PowerLoss
from ...sim.schedule import UNSYNCED, Action, Boundary, Call, Inject
from ..calibration import log_uniform
from .base import REWRITE, built_in
from .context import Context
from .rehearsed.rehearsal import sample_entry

__all__ = ["CRASHES", "DoubleCrash", "can_crash_twice", "crash_pairs", "double_crash", "pair_crashes"]

CRASHES = ("kill", "power-loss")
"""A scenario must allow both kinds, because the pairs depend on the difference between them."""

NEEDS = "hosts that use their disks, and both kills and power losses"


def can_crash_twice(ctx: Context) -> bool:
    """Return True if `double_crash` accepts some schedules.  It declines one whose crashes are drawn for an outsider."""
    names = {kind[0] for kind in ctx.kinds if any(map(ctx.place.can_retarget, sample_entry(kind, ctx.cast)))}
    return names.issuperset(CRASHES) and ctx.swarm.uses_disk


@built_in(NEEDS)
def double_crash(ctx: Context) -> Iterator[Action] | None:
    """Kill hosts in the middle of a write, read from them, cut their power, and read again."""
    apart = Random(ctx.header.seed)  # leaves the schedule unchanged if this nemesis does not apply
    crashes = {kind[0] for kind in ctx.kinds if kind[0] in CRASHES and ctx.place.can_retarget(draw_from_mix(kind, apart, ctx.cast))}
    if not crashes.issuperset(CRASHES) or not ctx.swarm.uses_disk:
        return None
    ctx.unlimited()
    return ctx.repeat(DoubleCrash(ctx.hosts, ctx.calls.writes_then_reads), gap=0.3, span=log_uniform(ctx.random, 4.0, 12.0))


@built_in(NEEDS, REWRITE)
def crash_pairs(ctx: Context, actions: Sequence[Action]) -> Iterator[Action] | None:
    """Turn every crash into a pair of crashes that loses unsynced data."""
    if not {name for name, _ in ctx.kinds}.issuperset(CRASHES) or not ctx.swarm.uses_disk:
        return None
    return pair_crashes(actions, ctx.hosts, ctx.cast.outsiders, ctx.random)


def pair_crashes(actions: Sequence[Action], hosts: Sequence[str], outsiders: Container[str], random: Random) -> Iterator[Action]:
    """Yield the actions, replacing each kill and power loss of a system host with a pair of crashes."""
    for action in actions:
        fault = action.fault if isinstance(action, Inject) else None
        if not isinstance(fault, Kill | PowerLoss) or fault.target in outsiders:
            yield action
            continue
        host = fault.target if fault.target in hosts else random.choice(hosts)
        keep = fault.keep if isinstance(fault, PowerLoss) else "none"
        first = 1 + min(int(random.expovariate(1.0)), 10)
        later = int(log_uniform(random, 3.0, 80.0))  # injection points to skip: recovery passes some, and then a client must read
        others = [other for other in hosts if other != host]
        if others and random.random() < 0.5:
            yield Inject(action.at, PowerLoss(target=host, keep="none", duration=AT_ONCE), Boundary(host, UNSYNCED, first))
            yield Inject(action.at, vary_fault(fault, target=random.choice(others)), Boundary(host, "deliver", first + later))
        else:
            yield Inject(action.at, Kill(target=host, duration=AT_ONCE), Boundary(host, UNSYNCED, first))
            yield Inject(action.at, PowerLoss(target=host, keep=keep, duration=fault.duration), Boundary(host, UNSYNCED, first + later))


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
