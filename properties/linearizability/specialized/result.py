"""The result type of the specialized checkers."""

from typing import NamedTuple, Self

from ...history import Operation, Value, render
from ...specification import Specification
from ..search import PartialLinearization

__all__ = ["NEVER", "NONE", "Conflict", "Note", "note_unwritten", "returned"]

NEVER = 1 << 62
"""The return time of a pending operation, later than every event.  It is an integer because integers compare fastest."""


class Note(str):
    """A reason that rests on a write which is missing or began too late.  No order can show that, so an explanation always has it."""

    __slots__ = ("unwritten",)
    unwritten: str
    """The rendered value that no operation wrote, or ""."""

    def __new__(cls, text: str, unwritten: str = "") -> Self:
        """Create the note."""
        note = super().__new__(cls, text)
        note.unwritten = unwritten
        return note


def note_unwritten(value: Value, template: str = "nobody wrote {}") -> Note:
    """Return the reason for observing a value that no operation wrote."""
    return Note(template.format(render(value)), render(value))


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
