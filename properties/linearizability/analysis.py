"""The result of a linearizability check."""

from collections.abc import Hashable
from dataclasses import dataclass

from ..history import Operation
from ..specification import Specification
from ..verdict import Status
from .search import PartialLinearization

__all__ = ["LinearizabilityAnalysis"]


@dataclass(frozen=True)
class LinearizabilityAnalysis:
    """The result of `analyse`.

    Attributes:
        status: `invalid` if any part is not linearizable.
        steps: The number of search steps taken.
        part: The part that was refuted or left undecided.
        deepest: The longest partial linearization of that part, if one was found.
        linearizations: One linearization per searched part, if `orders` was requested.
        reason: Why the result is `unknown`, or a short explanation of an `invalid` one.
        method: How the history was decided, such as "by zones" or "by search, in 312 steps".
        specification: The specification to explain `deepest` with, if it differs from the given one (see `Conflict`).
        stuck: The operation that could not be placed, if the analysis was interrupted before it computed `deepest`.
    """

    status: Status
    steps: int
    part: Hashable = None
    deepest: PartialLinearization | None = None
    linearizations: tuple[tuple[Operation, ...], ...] = ()
    reason: str = ""
    method: str = ""
    specification: Specification | None = None
    stuck: Operation | None = None
