"""Check a FIFO queue with unique values in O(n log n), by looking for four violation patterns.

The history is linearizable if and only if none of these occurs:

1. A value is dequeued that was never enqueued, or before its enqueue was called.
2. A value is dequeued twice.
3. b overtakes a: enqueue(a) returned before enqueue(b) was called, and dequeue(b) returned before any dequeue(a) was called.
4. A dequeue found the queue empty, although at every moment of it some value's enqueue had returned and its dequeue had not been called.

For pattern 3, the values are sorted by the call of their dequeue.  Among the values after b, only the earliest enqueue return matters.
That rules out most b at once.  For the others, bisection finds the values whose dequeue was called after dequeue(b) returned.

**Pending dequeues** may each have removed one *remaining* value, which is a value that no completed dequeue returned.  A remaining value a
has a *deadline*: the first return of a dequeue of any b that was enqueued after a.  It needs its own pending dequeue that was called before
the deadline.  So it is enough to compare the n-th deadline with the n-th of those calls.  A pending dequeue never returns, so it constrains
no other value.

If the queue was also found empty, the time at which the remaining values were removed matters.  The history is valid if they can all have
stayed, and invalid if it has a violation even without them.  Otherwise `queue_matching.py` is tried, as it is for repeated values.

Sources: Henzinger, Sezgin & Vafeiadis, "Aspect-oriented linearizability proofs" (2013), and Bouajjani, Emmi, Enea & Hamza 2015.  The O(n
log n) bound is from Lee & Mathur, OOPSLA 2025, arXiv 2410.04581.
"""

from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate

from ...history import Operation, render
from ...models.queues import FifoQueue
from .result import NEVER, NONE, Conflict
lazy from . import queue_matching as pairs
lazy from .repeated_values import refute_by_projection
lazy from .value_intervals import Lifetimes, empty_conflict, lifetimes
lazy from .value_projection import are_container_operations

__all__ = ["conflict"]

OVERTAKEN = "{} was in the queue before {} was put in, and {} was out before anybody took {}"


def conflict(specification: FifoQueue, operations: Sequence[Operation]) -> Conflict | None:
    """Return the first conflict, `NONE` if the history is linearizable, or None if this checker cannot decide."""
    found = _check_patterns(specification, operations)
    if found is None and are_container_operations(specification, operations):
        return refute_by_projection(specification, operations, _check_patterns) or pairs.conflict(specification, operations)
    return found


def _check_patterns(specification: FifoQueue, operations: Sequence[Operation]) -> Conflict | None:
    """Look for the four patterns.  Return None if values repeat or the patterns do not decide."""
    intervals = lifetimes(specification, operations)
    if not isinstance(intervals, Lifetimes):
        return intervals
    found = _find_overtaking(intervals)
    if not found and intervals.unremoved_count:
        # Check whether there are enough pending dequeues for the values that must have been removed.
        found = _check_deadlines(intervals)
    if found or not intervals.empties:
        return found or NONE
    found = empty_conflict(intervals, intervals.put_returned, intervals.end_times())
    if not intervals.pending or not intervals.unremoved_count:
        return found or NONE
    # Pending dequeues may have emptied the queue, so the history is certainly valid only if it needs none of them.
    if not found and not _check_deadlines(intervals, ignore_pending=True):
        return NONE
    gone = intervals.without_unremoved()
    return empty_conflict(gone, gone.put_returned, gone.take_called)


def _find_overtaking(intervals: Lifetimes) -> Conflict | None:
    """Return a conflict if one dequeued value overtook another: it was enqueued strictly later, but dequeued strictly earlier."""
    taken = intervals.take_called
    # For each value, the earliest enqueue return among it and the values dequeued later.
    earliest = [*accumulate(reversed(intervals.put_returned[: len(taken)]), min, initial=NEVER)][::-1]
    for b, (called, returned) in enumerate(zip(intervals.put_called, earliest[1:], strict=False)):
        if returned <= called and earliest[bisect_right(taken, intervals.take_returned[b])] <= called:
            a = next(place for place in reversed(range(len(taken))) if intervals.put_returned[place] <= called)
            one, other = intervals.insert_operation(a), intervals.insert_operation(b)
            why = OVERTAKEN.format(*map(render, (one.argument, other.argument, other.argument, one.argument)))
            return Conflict((one, other, intervals.takes[b], intervals.takes[a]), why)
    return None


def _check_deadlines(intervals: Lifetimes, *, ignore_pending: bool = False) -> Conflict | None:
    """Look for pattern 3 among the remaining values: more were overtaken than the pending dequeues can have removed in time.

    With `ignore_pending`, assume that no pending dequeue took effect.
    """
    # A value can overtake a remaining one only if it was enqueued after the earliest of them.
    count = len(intervals.takes)
    stays = intervals.put_returned[count:]
    since = min(stays)
    later = sorted((called, gone) for called, gone in zip(intervals.put_called, intervals.take_returned, strict=False) if called > since)
    if not later:
        return None
    calls_later = [called for called, _gone in later]
    first = [*accumulate((gone for _called, gone in reversed(later)), min, initial=NEVER)][::-1]
    overdue = sorted((first[bisect_right(calls_later, end)], place) for place, end in enumerate(stays))
    calls = [] if ignore_pending else sorted(zip(intervals.pending_called, range(len(intervals.pending)), strict=True))
    for number, (deadline, place) in enumerate(overdue):
        if deadline == NEVER:
            return None
        if number < len(calls) and calls[number][0] < deadline:
            continue
        stay = [intervals.insert_operation(count + at) for _deadline, at in overdue[: number + 1]]
        ends = {met for met, _place in overdue[: number + 1]}
        others = [at for at, gone in enumerate(intervals.take_returned) if gone in ends]
        b = next(intervals.insert_operation(at) for at in others if intervals.take_returned[at] == deadline)
        a = intervals.insert_operation(count + place).argument
        why = OVERTAKEN.format(*map(render, (a, b.argument, b.argument, a)))
        if number:
            why += f"; {number + 1} values were overtaken, and {number} pending dequeue{'s' if number > 1 else ''} began in time"
        takers = [intervals.pending[at] for _called, at in calls[:number]]
        return Conflict((*stay, *map(intervals.insert_operation, others), *(intervals.takes[at] for at in others), *takers), why)
    return None
