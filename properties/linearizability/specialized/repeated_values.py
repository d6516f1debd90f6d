"""Containers in which values repeat: what is wrong with them for all that, found without a search.

Where it is not known who took what, the monitors of containers do not apply.  But values can be forgotten (see `value_projection.py`).  So
each is
looked at alone, which has no order to mind: was more of it taken than there was?  And those that occur once go to the monitor by
themselves.  Cost: O(n log n).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from ...history import Operation, render
from ...models.queues import Container
from ...models.unordered_queue import UnorderedQueue
from .queue_matching import Pairs
from .result import NEVER_PUT, Conflict
from .value_projection import Values, understood

__all__ = ["refuted"]


def refuted(
    specification: Container | UnorderedQueue, operations: Sequence[Operation], decide: Callable[..., Conflict | None]
) -> Conflict | None:
    """Operations that are wrong together, if any are found; `decide` is the monitor for values that are all different."""
    if not understood(specification, operations):
        return None
    values = Values(specification, operations)
    for value in values.members:
        alone = values.only(value)
        if Pairs(specification, alone).search() is False:
            there = any(one.function in specification.puts for one in alone)
            why = f"{render(value)} was taken more often than it was there" if there else NEVER_PUT.format(render(value))
            return Conflict(tuple(alone), why)
    found = decide(specification, values.once())
    return found if found and found.operations else None
