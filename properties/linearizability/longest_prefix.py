"""Find the longest partial linearization of an invalid history, for use in its explanation."""

from collections.abc import Sequence

from ..history import Operation
from ..specification import Specification
from .search import FARTHEST, LinearizationSearch, PartialLinearization

__all__ = ["find_longest_prefix"]

PASSING = 20
"""The step budget per operation for searching a prefix that an earlier search has mostly passed."""


def find_longest_prefix(
    specification: Specification, operations: Sequence[Operation], refuted: LinearizationSearch, budget: int, impossible: int | None = None
) -> PartialLinearization:
    """Return the longest partial linearization, after the search `refuted` has shown that no full one exists.

    The search backtracks as soon as it sees an impossible read up to `FARTHEST` returns ahead, so it may stop before the operation that is
    really at fault.  This function bisects on the number of returns that can be passed, which takes a few more searches.  If `budget` runs
    out, it returns the best order found.  `impossible` is the rank of a return that is known to be impassable.  The prefix before it is
    tried first.
    """
    best = refuted
    low, high = refuted.passed_returns, min(refuted.passed_returns + FARTHEST, refuted.return_count)
    if impossible is not None and low < impossible:
        high = impossible
        search = LinearizationSearch(specification, operations, goal=high, fast=refuted.fast)
        if search.run(max(budget, PASSING * len(operations))):
            best, low = search, high
    while high - low > 1 and budget > 0:
        goal = (low + high) // 2
        search = LinearizationSearch(specification, operations, goal=goal, fast=refuted.fast)
        reached = search.run(budget)
        budget -= search.steps
        if reached:
            best, low = search, goal
        elif reached is None:
            break
        else:
            high = goal
    deepest = best.longest_partial_linearization()
    assert deepest is not None
    return deepest
