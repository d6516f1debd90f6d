"""List plans that try each choice once, and then each pair of choices.

Not every pair is possible.  The list is therefore a greedy cover of the pairs that occur in a sample of drawn plans.
"""

from collections.abc import Hashable, Iterable, Sequence
from heapq import heapify, heappop, heappush
from itertools import combinations, cycle, islice
from random import Random

from .plans import Length, Plan, PlanDrawer

__all__ = ["list_plans"]

_CANDIDATES = 600


def list_plans(drawer: PlanDrawer, random: Random) -> list[Plan]:
    """Return the list for one pass.  It ends with a long outage of each host whose part another host has played."""
    others = [host for host in drawer.hosts if host not in drawer.leading]
    candidates = [drawer.draw(random, host) for host in islice(cycle(drawer.leading), _CANDIDATES)]
    return [*_cover(candidates, drawer.leading), *(_outlast_timers(drawer, random, host) for host in others)]


def _outlast_timers(drawer: PlanDrawer, random: Random, host: str) -> Plan:
    """Draw a plan whose first outage lasts beyond all timers, as far as the mix has a kind for that."""
    plans = [drawer.draw(random, host) for _ in range(_CANDIDATES // 10)]
    return next((plan for plan in plans if plan.first.length is Length.TIMERS), plans[0])


def _cover(plans: Sequence[Plan], leading: Sequence[str]) -> list[Plan]:
    """Return the plan with the most untried choices, or else pairs, again and again until none is left."""
    bits: dict[Hashable, int] = {}

    def to_mask(items: Iterable[Hashable]) -> int:
        return sum(1 << bits.setdefault(item, len(bits)) for item in items)

    choices = [plan.list_choices(leading) for plan in plans]
    singles = [to_mask(each) for each in choices]
    pairs = [to_mask(combinations(each, 2)) for each in choices]
    tried = 0

    def rank(place: int) -> tuple[int, int, int]:
        return -(singles[place] & ~tried).bit_count(), -(pairs[place] & ~tried).bit_count(), place

    # A rank only gets worse, so one that is still right at the top of the heap is the best.
    heap = list(map(rank, range(len(plans))))
    heapify(heap)
    chosen = []
    while heap:
        stale = heappop(heap)
        _, new_pairs, place = current = rank(stale[-1])
        if current != stale:
            heappush(heap, current)
        elif new_pairs:
            chosen.append(plans[place])
            tried |= singles[place] | pairs[place]
    return chosen
