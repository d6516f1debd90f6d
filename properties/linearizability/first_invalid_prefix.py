"""Take prefixes of a history, and find the shortest one that is not linearizable.

Linearizability is prefix-closed.  So with a fast checker, bisection finds the first return that no order can explain.
"""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import msgspec

from ..history import Operation, Outcome

if TYPE_CHECKING:
    # Importing `specialized` at run time would be circular, because its queue checker imports this module.
    from .specialized.result import Conflict

__all__ = ["find_first_invalid_event", "history_prefix"]


def history_prefix(operations: Sequence[Operation], end: int, *, inclusive: bool) -> list[Operation]:
    """Return the prefix of a history before the event `end`, or through it if `inclusive`.  Operations open at that point become pending."""
    known = []
    for one in operations:
        if one.invoked >= end:
            continue
        if one.completed is not None and (one.completed < end or (inclusive and one.completed == end)):
            known.append(one)
        else:
            known.append(msgspec.structs.replace(one, outcome=Outcome.INFO, result=None, error=None, completed=None, completed_at=None))
    return known


def find_first_invalid_event(
    operations: Sequence[Operation],
    judge: Callable[[Sequence[Operation]], Conflict | None],
    looks: float = float("inf"),
    suspect: int | None = None,
) -> int | None:
    """Return the event index that ends the shortest invalid prefix of an invalid history, or None if `judge` cannot decide a prefix.

    The last return in a conflict is a good guess, but not always the answer.  For example, a read becomes invalid only once the write of
    its value has failed.  So the search probes that event, or `suspect`, and then the return just before it.

    Cost: two calls of `judge` if the guess is right, and at most about 2 log n otherwise.  After `looks` operations have been checked in
    total, the best bound so far is returned.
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
        prefix = history_prefix(operations, ends[middle], inclusive=True)
        looked += len(prefix)
        found = judge(prefix)
        if found is None:
            return None
        if found.operations:
            high = middle
            likely = bisect_left(ends, max(one.completed for one in found.operations if one.completed is not None))
        else:
            low = middle + 1
    return ends[high]
