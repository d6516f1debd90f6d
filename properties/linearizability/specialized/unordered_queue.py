"""Queues without an order whose values are all different: linearizable or not in O(n log n), by three patterns.

They are those of a queue (`fifo_queue.py`) without the one that is about order: a value is taken that nobody put in, or before that
began; a value is taken twice; the queue was found empty although at each moment of that operation there was a value whose enqueue had
returned and whose dequeue had not been called.

*Sufficient.*  Values do not concern each other but for the findings that nothing is there.  Put each of these at a moment of its
interval that no value covers, each enqueue as late as can be and each dequeue right after both were called: then at such a moment every
value has been taken or is not yet in, since its enqueue can wait until it is over if it has not returned, and its dequeue, if it was
called, come before.

**Pending dequeues** may have taken values that stay, each one.  So nothing need be there at a moment at which no value covers it that
was taken, and by which at least as many dequeues that are pending had been called as enqueues of values that stay had returned.  (If that
holds at several moments, those values and dequeues can be paired in the order of their times.)  That is to say, the n-th of these values
to be in covers what comes between that return and the n-th of these calls.
"""

from __future__ import annotations

from collections.abc import Sequence

from ...history import Operation
from ...models.unordered_queue import UnorderedQueue
from .repeated_values import refuted
from .result import NONE, Conflict, returned
from .value_intervals import Lifetimes, empty_conflict, lifetimes
from .value_projection import understood

__all__ = ["conflict"]


def conflict(specification: UnorderedQueue, operations: Sequence[Operation]) -> Conflict | None:
    """The first conflict found, one without operations if there is none, None if values occur twice or it cannot tell."""
    lives = lifetimes(specification, operations)
    if lives is None and understood(specification, operations):
        # Nobody minds the order but who found nothing, so each value is by itself.
        found_empty = any(one.function in specification.takes and one.result is None and one.completed is not None for one in operations)
        return refuted(specification, operations, conflict) or (None if found_empty else NONE)
    if not isinstance(lives, Lifetimes):
        return lives
    if not lives.empties:
        return NONE
    staying = sorted(range(len(lives.takes), len(lives.order)), key=lives.put_returned.__getitem__)
    ends = lives.ends()
    for place, called in zip(staying, sorted(lives.pending_called), strict=False):
        ends[place] = called
    found = empty_conflict(lives, lives.put_returned, ends)
    if found is None:
        return NONE
    # Which of them took a value nobody knows, so all that stay belong to it, and all who may have taken one.
    empty = found.operations[-1]
    others = [lives.put(place) for place in staying if lives.put_returned[place] < returned(empty)]
    others += [one for one in lives.pending if one.invoked < returned(empty)]
    certain = [one for one in found.operations if one not in others] if others else found.operations
    return found._replace(operations=(*certain, *others))
