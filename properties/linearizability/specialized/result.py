"""The result type of the specialized checkers."""

from __future__ import annotations

from typing import NamedTuple

from ...history import Operation
from ...specification import Specification
from ..search import PartialLinearization

__all__ = ["NEVER", "NEVER_ADDED", "NEVER_PUT", "NONE", "Conflict", "returned"]

NEVER = 1 << 62
"""The return time of a pending operation, later than every event.  It is an integer because integers compare fastest."""

NEVER_PUT, NEVER_ADDED = "nobody put {} in", "nobody added {}"
"""The reasons for observing a value that was never inserted into a container, or never added to a set."""


class Conflict(NamedTuple):
    """A set of operations that cannot be linearized together.  An empty one (`NONE`) means that the history is linearizable.

    A conflict has only a handful of operations for registers, sets, counters and key-value stores, however long the history is.  A cas
    chain or a queue that is never empty can need many.  Their values are unique, so the search still refutes them in a few steps each.
    `tests/properties/linearizability/test_specialized_cores.py` measures this.

    Attributes:
        operations: The conflicting operations.
        why: A short reason.
        specification: A substitute model to check the operations against, such as a register with another initial value.  Any linearization
            of the whole history must give an order of `operations` that this model accepts.
        deepest: The longest partial linearization, if the search would be too slow to find it again.
    """

    operations: tuple[Operation, ...]
    why: str = ""
    specification: Specification | None = None
    deepest: PartialLinearization | None = None


NONE = Conflict(())


def returned(operation: Operation) -> int:
    """Return the event index of an operation's completion, or `NEVER` if it is pending."""
    return NEVER if operation.completed is None else operation.completed
