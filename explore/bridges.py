"""Bridges: two quorums have just one host in common, and it restarts while both are at work.

A quorum protocol is safe because the host in which two quorums overlap remembers what it told the first.  Take an acceptor of Paxos that
keeps its promises in memory only.  It does harm only if it is the sole overlap, and restarts between the two phases of both proposers.  On
a healthy network the other hosts cover for it.  So a plan of this sort cuts the system into two halves that both reach one host (the
`bridge` partition), slows the network so that each phase takes a while, and restarts that host a few times in every round of calls.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

import msgspec

from ..sim.fault import Fault
from ..sim.mix import AT_ONCE
from ..sim.network import LATENCY
from ..sim.packets import Delay
from ..sim.partition_faults import Partition
from ..sim.schedule import Inject
from .census import log_uniform
from .plans import Intent, Plan, ordered

__all__ = ["bridging"]

LEAST, MOST = 0.005, 0.04
"""Virtual seconds by which messages are delayed: long against the work of a host, short against its time-outs."""


def bridging(start: float, bridge: str, crash: Fault, clients: Sequence[str], random: Random, *, slow: bool) -> Plan:
    """Rounds from `start` on (seconds): clients call about one thing at once while `bridge` restarts, and look when that has settled.

    `crash` is the fault that restarts it; its target and duration are replaced.  Messages are delayed only if `slow`.  In half of the
    plans only the first call of a round changes something: a read that writes back can undo a write, which another write would hide.
    """
    delay = round(log_uniform(random, LEAST, MOST), 3) if slow else 0.0
    hop = LATENCY + delay
    restart = msgspec.structs.replace(crash, target=bridge, duration=AT_ONCE)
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
    return ordered([*(Inject(0.0, fault) for fault in lasting), *plan])
