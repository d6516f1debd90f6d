"""Search the likely orders of a history with lost calls first.

Each lost call doubles the orders of a full search.  So a user's model first gets some narrower searches:

1. A lost call with an argument that no other call has, such as a `unique` value, takes effect just before the first reply that shows the
   value.  If no reply shows it, the call is left out.
2. Few lost calls take effect between two replies.
3. A lost call takes effect only if it brings a plain class's result closer to the next reply, as for a balance or a listing.
4. Only the calls that no reply shows are left out.

Each is a guess, so only a success counts.  Its order is a linearization of the whole history, and is replayed before it is used.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import cast

from msgspec.structs import replace

from ..history import Operation, Value
from ..specification import Refusal, Specification
from .search import LinearizationSearch
from .suffix_model import find_plain_model
lazy from ..models.plain.results import list_leaves
lazy from .direct_orders import state_after

__all__ = ["FEW_LOST", "GUESSES", "find_likely_order"]

FEW_LOST = 3
"""A full search of up to this many lost calls is cheap."""

GUESSES = 6
"""The most searches that `find_likely_order` makes."""


def find_likely_order(specification: Specification, operations: Sequence[Operation], budget: int) -> tuple[list[Operation] | None, int]:
    """Return a linearization or None, and the steps taken.  None proves nothing.  Each search takes at most about `budget` steps."""
    steps = 0
    for search in _list_guesses(specification, operations):
        search.run(budget)
        steps += search.steps
        if (found := search.linearization()) is not None:
            originals = {operation.id: operation for operation in operations}
            order = [originals[operation.id] for operation in found]
            if not isinstance(state_after(specification, order), Refusal):
                return order, steps
    return None, steps


def _list_guesses(specification: Specification, operations: Sequence[Operation]) -> Iterator[LinearizationSearch]:
    lost = [operation for operation in operations if operation.pending]
    if len(lost) <= FEW_LOST:
        return
    uses = Counter(leaf for operation in operations for leaf in dict.fromkeys(list_leaves(operation.argument)))
    owners = {leaf: operation for operation in lost for leaf in list_leaves(operation.argument) if uses[leaf] == 1 and leaf is not None}
    marked = {operation.id for operation in owners.values()}
    shown = _time_shown_calls(operations, owners)
    likely = [operation for operation in operations if operation.id in shown or operation.id not in marked]
    if shown:
        yield LinearizationSearch(specification, [shown.get(operation.id, operation) for operation in likely], burst=1)
    yield LinearizationSearch(specification, operations, burst=1)
    if find_plain_model(specification) is not None:
        yield LinearizationSearch(specification, operations, approaches=True)
    for burst in (2, 3):
        yield LinearizationSearch(specification, operations, burst=burst)
    if len(likely) < len(operations):
        yield LinearizationSearch(specification, likely)


def _time_shown_calls(operations: Sequence[Operation], owners: dict[Value, Operation]) -> dict[int, Operation]:
    """Return the lost calls that a reply shows by id, each with the interval of the first such reply."""
    shown: dict[int, Operation] = {}
    replies = sorted((operation.completed, operation.id, operation) for operation in operations if operation.completed is not None)
    for end, _, reply in replies if owners else ():
        for leaf in list_leaves(reply.result):
            lost = owners.get(leaf)
            if lost is not None and lost.id not in shown and lost.invoked < end:
                # The search tries calls in the order of their returns.  Fractions put these before the reply, in the order of its result.
                returned = cast("int", end - 1 / (len(shown) + 2))
                shown[lost.id] = replace(lost, invoked=max(lost.invoked, reply.invoked), completed=returned)
    return shown
