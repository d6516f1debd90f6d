"""Bridge restarts: two quorums share a single host, and that host restarts while both are at work.

A quorum protocol is safe because the host in which two quorums overlap remembers what it told the first.  A Paxos acceptor that keeps its
promises only in memory does harm only if it is the sole overlap and restarts between the two phases of both proposers.  On a healthy
network the other hosts cover for it.  So the plan splits the system into two halves that both reach one host (the `bridge` partition).  It
slows the network so that each phase takes a while, and restarts that host a few times in every round of calls.
"""

from collections.abc import Iterator, Sequence
from random import Random

from ...sim.fault import AT_ONCE, Fault, draw_from_mix, vary_fault
from ...sim.faults import Delay, Partition
from ...sim.noise import LATENCY
from ...sim.schedule import Action, Inject
from ..calibration import log_uniform
from .base import built_in
from .context import Context
from .plans import Intent, Plan, sort_plan
from .quorum_contention import can_contend
from .rehearsed.rehearsal import sample_entry

__all__ = ["bridge_restart", "can_bridge", "plan_bridge_restarts"]

LEAST, MOST = 0.005, 0.04
"""The range of message delays in seconds: long compared to a host's work, short compared to its timeouts."""


def can_bridge(ctx: Context) -> bool:
    """Return True if `bridge_restart` accepts some schedules.  It declines one whose crashes are drawn for an outsider."""
    crashes = (fault for kind in ctx.with_tag("crash") for fault in sample_entry(kind, ctx.cast))
    return any(map(ctx.place.can_retarget, crashes)) and _can_split_quorums(ctx)


def _can_split_quorums(ctx: Context) -> bool:
    return "partition" in dict(ctx.kinds) and can_contend(ctx)


@built_in("three hosts without a single leader, two clients, partitions, and a fault tagged crash")
def bridge_restart(ctx: Context) -> Iterator[Action] | None:
    """Restart the only host that two quorums share while clients call about one key."""
    apart = Random(ctx.header.seed)  # leaves the schedule unchanged if this nemesis does not apply
    crashes = [crash for kind in ctx.with_tag("crash") if ctx.place.can_retarget(crash := draw_from_mix(kind, apart, ctx.cast))]
    if not crashes or not _can_split_quorums(ctx):
        return None
    bridge, crash = ctx.random.choice(ctx.hosts), ctx.random.choice(crashes)
    return ctx.follow(
        plan_bridge_restarts(ctx.swarm.start, bridge, crash, ctx.clients, ctx.random, slow=ctx.adds_faults and ctx.allows(Delay))
    )


def plan_bridge_restarts(start: float, bridge: str, crash: Fault, clients: Sequence[str], random: Random, *, slow: bool) -> Plan:
    """Plan rounds from `start` seconds on.  Clients call at once while `bridge` restarts, and read when that has settled.

    The target and duration of `crash` are replaced.  Messages are delayed only if `slow`.  In half of the plans only the first call of a
    round is a write: a read that writes back can undo a write, and a second write would hide that.
    """
    delay = round(log_uniform(random, LEAST, MOST), 3) if slow else 0.0
    hop = LATENCY + delay
    restart = vary_fault(crash, target=bridge, duration=AT_ONCE)
    restarts, all_change = random.randint(1, 4), random.random() < 0.5
    plan: Plan = []
    at = start
    for subject in range(random.randint(3, 6)):
        # Two phases take four hops, after the one from the client.
        plan += [Inject(round(at + hop * random.uniform(1.0, 7.0), 4), restart) for _ in range(restarts)]
        for place, client in enumerate(random.sample(clients, min(random.choice([2, 3]), len(clients)))):
            plan.append(Intent(round(at, 4), client, all_change or not place, subject))
            at += hop * log_uniform(random, 0.01, 0.5)
        at += hop * random.uniform(15.0, 30.0)
        for client in random.sample(clients, random.choice([1, 2])):
            plan.append(Intent(round(at, 4), client, False, subject))
            at += hop * random.uniform(8.0, 16.0)
    lasting: list[Fault] = [Partition(target=bridge, shape="bridge", duration=round(at, 4))]
    if delay:
        lasting.append(Delay(target="all", seconds=delay, duration=round(at, 4)))
    return sort_plan([*(Inject(0.0, fault) for fault in lasting), *plan])
