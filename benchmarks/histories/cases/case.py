"""The description of one generated history and its check."""

from collections.abc import Callable
from typing import Any, NamedTuple

from killpoint.properties import Operation, Specification, Status


class Result(NamedTuple):
    """A checker's verdict, and its method, steps or reason."""

    status: Status
    detail: str


class Case(NamedTuple):
    """A generated history and its check."""

    generate: Callable[[int], list[Operation]]
    """Takes the number of operations."""
    check: Callable[..., Result]
    """Takes the operations, and the keyword `fast` if the case has a choice."""
    size: int
    valid: bool | None = True
    """The correct verdict, or None if the generator does not determine it."""
    repeats: int = 1
    comparisons: int = 0
    """If not 0, a history of ten times the size is measured too, and the growth is the median of this many comparisons."""
    fast: bool | None = None
    """Whether the compiled search is used by default, or None if the case has no choice."""
    specification: Specification | None = None
    """The model, for the comparison with Porcupine."""


def judge(checker: Any, operations: list[Operation]) -> Result:
    """Check operations with a property's method `judge`."""
    verdict = checker.judge(operations)
    return Result(verdict.status, verdict.reason)
