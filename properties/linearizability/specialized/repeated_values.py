"""Find violations in containers with repeated values, without the general search.

The container checkers need unique values, but a history can be projected onto some of its values (see `value_projection.py`).  So each
value is checked alone, for being removed more often than it was inserted.  Then the values that were inserted only once go to the normal
checker.  Cost: O(n log n).
"""

from collections.abc import Callable, Sequence

from ...history import Operation, render
from ...models.queues import Container
from ...models.unordered_queue import UnorderedQueue
from .queue_matching import QueueMatcher
from .result import Conflict, note_unwritten
from .value_projection import Values, are_container_operations

__all__ = ["refute_by_projection"]


def refute_by_projection(
    specification: Container | UnorderedQueue, operations: Sequence[Operation], decide: Callable[..., Conflict | None]
) -> Conflict | None:
    """Return a conflict, or None if none is found.  `decide` is the checker for unique values."""
    if not are_container_operations(specification, operations):
        return None
    values = Values(specification, operations)
    for value in values.members:
        alone = values.project_onto(value)
        if QueueMatcher(specification, alone).search() is False:
            there = any(one.function in specification.puts for one in alone)
            why = f"{render(value)} was taken more often than it was there" if there else note_unwritten(value, "nobody put {} in")
            return Conflict(tuple(alone), why)
    found = decide(specification, values.project_onto_unique())
    return found if found and found.operations else None
