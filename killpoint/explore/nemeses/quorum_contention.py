"""Bare quorums: every broadcast arrives late and reaches only a majority, a different one each time.

On a healthy network every host hears every round of a quorum protocol, so the overlap of quorums is never tested.  Take a Paxos acceptor
that does not raise its promise when it accepts.  It must miss a prepare, get the accept that follows, and then get an older accept.  Two
other broadcasts must each miss one particular host.  Independent losses and delays almost never line up like that, because they also hit
the replies that are needed.  So losses are drawn per broadcast here, as in testing by communication-closed rounds (Drăgoi et al. 2020).
"""

from collections.abc import Iterator, Sequence
from random import Random

from ...sim.faults import Duplicate, PartialBroadcast
from ...sim.schedule import Action, Inject
from ..calibration import log_uniform
from .base import BACKGROUND, built_in, chance, when
from .context import Context
from .plans import Intent, Plan

__all__ = [
    "CONTENTION",
    "can_contend",
    "draw_lateness",
    "inject_partial_broadcasts",
    "partial_broadcasts",
    "plan_contention",
    "quorum_contention",
]

LEAST, MOST = 0.01, 0.2
"""The range of a schedule's longest broadcast delay, in seconds."""


@built_in("three hosts without a single leader, two clients, and `message_noise` with loss and reorder")
def quorum_contention(ctx: Context) -> Iterator[Action] | None:
    """Let clients write one key together while every broadcast reaches only a bare majority."""
    if not can_contend(ctx) or not ctx.allows(PartialBroadcast):
        return None
    late = draw_lateness(ctx.scenario.calm, ctx.stream("partial"))
    plan = plan_contention(ctx.swarm.start, ctx.clients, late, ctx.scenario.calm, ctx.random)
    plan = [entry for entry in plan if not isinstance(entry, Inject) or ctx.allows(type(entry.fault))]
    return ctx.follow([inject_partial_broadcasts(late, plan[-1].at), *plan])


@built_in("three hosts, and `message_noise` with loss and reorder", BACKGROUND)
def partial_broadcasts(ctx: Context) -> list[Action] | None:
    """Deliver every broadcast late and to a bare majority only."""
    if len(ctx.hosts) <= 2 or quorum_contention.name in ctx.used:  # that nemesis injects the same fault itself
        return None
    if not ctx.allows(PartialBroadcast):
        return None
    return [inject_partial_broadcasts(draw_lateness(ctx.scenario.calm, ctx.stream("partial")), ctx.end)]


def can_contend(ctx: Context) -> bool:
    """Return True if clients can contend for quorums: a majority leaves a host out, and no leader orders their requests."""
    return ctx.has_calls and len(ctx.clients) > 1 and len(ctx.hosts) > 2 and ctx.failover is None


def draw_lateness(calm: float, random: Random) -> float:
    """Draw the longest broadcast delay in seconds.  It is at most a third of the recovery phase of `calm` seconds."""
    return round(min(log_uniform(random, LEAST, MOST), calm / 3), 3)


def inject_partial_broadcasts(late: float, until: float) -> Inject:
    """Return the fault that lasts from the start to `until` seconds and delays broadcasts by up to `late` seconds."""
    return Inject(0.0, PartialBroadcast(target="all", seconds=late, duration=round(until, 4)))


def plan_contention(start: float, clients: Sequence[str], late: float, calm: float, random: Random) -> Plan:
    """Plan rounds from `start` seconds on.  Clients write one key at about the same time, and read when that has settled.

    `late` is the longest broadcast delay, and `calm` the length of the recovery phase.  In half of the plans some messages arrive again
    several protocol rounds later, so that a host can get a broadcast that it had missed.  Half of their rounds space the writes so that a
    copy arrives during the next write.  In all other rounds, the writes begin within one broadcast delay.
    """
    copies = round(min(late * random.uniform(2.0, 6.0), calm / 3), 3) if random.random() < 0.5 else 0.0
    plan: Plan = []
    at = start
    for subject in range(random.randint(3, 6)):
        gap = late * log_uniform(random, 0.01, 0.5)
        if copies and random.random() < 0.5:
            gap = copies * random.uniform(0.1, 0.7)
        for client in random.sample(clients, min(3, len(clients))):
            plan.append(Intent(round(at, 4), client, True, subject))
            at += gap
        at += copies + late * random.uniform(2.0, 8.0)
        for client in random.sample(clients, random.choice([1, 2])):
            plan.append(Intent(round(at, 4), client, False, subject))
            at += late * random.uniform(1.0, 3.0)
    if copies:
        plan.insert(0, Inject(0.0, Duplicate(target="all", rate=0.3, seconds=copies, duration=round(at, 4))))
    return plan


CONTENTION = when(lambda ctx: ctx.adds_faults and can_contend(ctx), chance(0.7, quorum_contention))
"""A nemesis to put before the default mix when contention is wanted.  It leaves some schedules to the other main nemeses, for variety."""
