"""Beginnings of a history, and the first of them that is wrong.

Linearizability is closed under prefixes: a history that keeps it has kept it at each of its events.  So where a monitor says quickly of any
beginning whether it is wrong, the first return that nothing can explain is found by halving.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Sequence

import msgspec

from ..history import Operation, Outcome
from .specialized.result import Conflict, returned

__all__ = ["first_wrong", "until"]


def until(operations: Sequence[Operation], end: int, *, inclusive: bool) -> list[Operation]:
    """The operations as they were known at this event (`inclusive`), or just before."""
    known = []
    for one in operations:
        if one.invoked >= end:
            continue
        if returned(one) < end or (inclusive and returned(one) == end):
            known.append(one)
        else:
            known.append(msgspec.structs.replace(one, outcome=Outcome.INFO, result=None, error=None, completed=None, completed_at=None))
    return known


def first_wrong(
    operations: Sequence[Operation],
    judge: Callable[[Sequence[Operation]], Conflict | None],
    looks: float = float("inf"),
    suspect: int | None = None,
) -> int | None:
    """The event at which these operations, which are wrong, were so first; None if `judge` cannot tell.

    What excludes each other need not have done so when the last of it returned: a read of a value is wrong once its write has failed, and
    not while it may still take effect.  So that moment, or a `suspect` event, is only where to look next, and then just before it.

    Cost: judging it twice if that was right, else as often as the history can be halved, or twice that; once `looks` operations were looked
    at, the best so far has to do.
    """
    ends = sorted(one.completed for one in operations if one.completed is not None)
    low, high = 0, len(ends) - 1
    looked = 0
    likely = -1 if suspect is None else bisect_left(ends, suspect)
    before = True
    while low < high and looked < looks:
        if low <= likely < high:
            middle = likely
        elif likely == high and before:
            middle, before = high - 1, False
        else:
            middle, before = (low + high) // 2, True
        beginning = until(operations, ends[middle], inclusive=True)
        looked += len(beginning)
        found = judge(beginning)
        if found is None:
            return None
        if found.operations:
            high = middle
            likely = bisect_left(ends, max(one.completed for one in found.operations if one.completed is not None))
        else:
            low = middle + 1
    return ends[high]
