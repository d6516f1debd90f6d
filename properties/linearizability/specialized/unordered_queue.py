"""Check an unordered queue with unique values in O(n log n), by looking for three violation patterns.

These are the patterns of `fifo_queue.py` that do not involve order:

- A value is dequeued that was never enqueued, or before its enqueue was called.
- A value is dequeued twice.
- A dequeue found the queue empty, although at every moment of it some value's enqueue had returned and its dequeue had not been called.

*Sufficiency.*  Values interact only through empty dequeues.  Linearize each empty dequeue at a moment that no value covers.  At that
moment, each value's enqueue has not returned and can wait, or its dequeue was called and can come first.

**Pending dequeues** may each have removed one *remaining* value, which is a value that no completed dequeue returned.  They can be paired
in time order.  So the n-th remaining value covers the time from the return of its enqueue to the call of the n-th pending dequeue.
"""

from collections.abc import Sequence

from ...history import Operation
from ...models.unordered_queue import UnorderedQueue
from .result import NONE, Conflict, returned
lazy from .repeated_values import refute_by_projection
lazy from .value_intervals import Lifetimes, empty_conflict, lifetimes
lazy from .value_projection import are_container_operations

__all__ = ["conflict"]


def conflict(specification: UnorderedQueue, operations: Sequence[Operation]) -> Conflict | None:
    """Return the first conflict, `NONE` if the history is linearizable, or None if this checker cannot decide."""
    intervals = lifetimes(specification, operations)
    if intervals is None and are_container_operations(specification, operations):
        # Values repeat.  Only empty dequeues relate different values, so without those each value can be checked alone.
        found_empty = any(one.function in specification.takes and one.result is None and one.completed is not None for one in operations)
        return refute_by_projection(specification, operations, conflict) or (None if found_empty else NONE)
    if not isinstance(intervals, Lifetimes):
        return intervals
    if not intervals.empties:
        return NONE
    staying = sorted(range(len(intervals.takes), len(intervals.order)), key=intervals.put_returned.__getitem__)
    ends = intervals.end_times()
    for place, called in zip(staying, sorted(intervals.pending_called), strict=False):
        ends[place] = called
    found = empty_conflict(intervals, intervals.put_returned, ends)
    if found is None:
        return NONE
    # The pairing is unknown, so include all remaining values and all pending dequeues that began in time.
    empty = found.operations[-1]
    others = [intervals.insert_operation(place) for place in staying if intervals.put_returned[place] < returned(empty)]
    others += [one for one in intervals.pending if one.invoked < returned(empty)]
    certain = [one for one in found.operations if one not in others] if others else found.operations
    return found._replace(operations=(*certain, *others))
