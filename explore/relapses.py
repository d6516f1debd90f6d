"""Relapses: a crash takes what was not synced yet, and soon another one shows the harm.

- A process is killed before it has synced what it wrote, and comes back at once.  What it wrote is still in the kernel's cache.  So its
  successor reads it, and may take it for durable: it tells others that it has it, and has no reason to write it again.  Only a power loss
  of the same host before the next sync shows the fault.
- A host loses power before it has synced what it has told others that it has.  That shows when another one falls that still had it.

Crashes that are drawn one by one hardly ever meet so; in some schedules, therefore, every crash becomes such a pair.

Where any later write syncs all that came before, such a pair is only seen if nothing is written between its crashes, or before the next
look.  So other schedules consist of `Relapses`: rounds of one write, the pair, and reads.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Sequence
from random import Random

import msgspec

from ..sim.aim import UNSYNCED
from ..sim.faults import Kill, PowerLoss
from ..sim.mix import AT_ONCE
from ..sim.schedule import Action, Boundary, Call, Inject
from .census import log_uniform

__all__ = ["Relapses", "relapsing"]


def relapsing(actions: Sequence[Action], hosts: Sequence[str], outsiders: Container[str], random: Random) -> Iterator[Action]:
    """The actions of a schedule, with a pair of crashes of one of these hosts for every kill and power loss that strikes no outsider."""
    for action in actions:
        fault = action.fault if isinstance(action, Inject) else None
        if not isinstance(fault, Kill | PowerLoss) or fault.target in outsiders:
            yield action
            continue
        host = fault.target if fault.target in hosts else random.choice(hosts)
        keep = fault.keep if isinstance(fault, PowerLoss) else "none"
        first = 1 + min(int(random.expovariate(1.0)), 10)
        later = int(log_uniform(random, 3.0, 80.0))  # boundaries: a recovery has some, and then somebody must ask what is there
        others = [other for other in hosts if other != host]
        if others and random.random() < 0.5:
            yield Inject(action.at, PowerLoss(target=host, keep="none", duration=AT_ONCE), Boundary(host, UNSYNCED, first))
            yield Inject(action.at, msgspec.structs.replace(fault, target=random.choice(others)), Boundary(host, "deliver", first + later))
        else:
            yield Inject(action.at, Kill(target=host, duration=AT_ONCE), Boundary(host, UNSYNCED, first))
            yield Inject(action.at, PowerLoss(target=host, keep=keep, duration=fault.duration), Boundary(host, UNSYNCED, first + later))


class Relapses:
    """The rounds of one schedule: hosts are killed in the middle of a write, answer reads, lose power, and are read again.

    `hosts` are those of the system.  `volley` draws a write or two and then reads, from some time on, with a gap between them.
    """

    def __init__(self, hosts: Sequence[str], volley: Callable[[float, float, Random], list[Call]]) -> None:
        self._hosts = hosts
        self._volley = volley

    def next(self, at: float, random: Random) -> list[Action]:
        """The actions of the next round, which begins at `at` (seconds), in order."""
        # Replicas cover for one another, so often all of them are struck at the same place.
        hosts = random.choice([self._hosts, [random.choice(self._hosts)]])
        gap = log_uniform(random, 0.02, 0.6)
        calls = self._volley(at, gap, random)
        place = random.randint(1, 6)  # a write crosses a few boundaries before all of it is synced
        kills = [Inject(at, Kill(target=host, duration=AT_ONCE), Boundary(host, UNSYNCED, place)) for host in hosts]
        lost_at = round(random.choice(calls[:-1]).at + 0.9 * gap, 4)
        losses = [Inject(lost_at, PowerLoss(target=host, keep="none", duration=AT_ONCE)) for host in hosts]
        return sorted([*kills, *calls, *losses], key=lambda action: action.at)
