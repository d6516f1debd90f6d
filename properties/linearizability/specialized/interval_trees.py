"""Two segment trees for the stack checker: one finds uncovered moments, and one finds the intervals that contain a moment.

Both are stored in lists with 2^k leaves, in heap layout, and are updated bottom-up.  An update or a query takes about twenty loop
iterations for a million moments.  `compiled/sweeps.py` compiles the three functions with numba, so they must stay within its subset.
"""

from collections.abc import Sequence

__all__ = ["CoverageTree", "Spans", "find_uncovered_moment", "remove_interval", "take_containing"]

GONE = 1 << 40
"""The cover count given to a moment once it has been reported, so that it is never reported again."""


class CoverageTree:
    """A segment tree that counts the intervals covering each moment, and reports each uncovered moment once.

    `_least[node]` is the minimum count below a node, excluding the amounts added at its ancestors.
    """

    __slots__ = ("_added", "_least")

    def __init__(self, counts: Sequence[int]) -> None:
        # Shift the leaves by one, so that every interval has a leaf on each side.
        leaves = 1
        while leaves < len(counts) + 2:
            leaves *= 2
        least = [0] * leaves + [GONE] + [*counts] + [GONE] * (leaves - len(counts) - 1)
        for node in range(leaves - 1, 0, -1):
            left, right = least[2 * node], least[2 * node + 1]
            least[node] = left if left < right else right
        self._least = least
        self._added = [0] * (2 * leaves)

    def remove_interval(self, low: int, high: int) -> None:
        """Remove one interval that covers the moments from `low` to `high`, inclusive."""
        remove_interval(self._least, self._added, low, high)

    def next_uncovered_moment(self) -> int:
        """Return an uncovered moment that was not returned before, or -1 if there is none."""
        return find_uncovered_moment(self._least, self._added)


class Spans:
    """A set of intervals that supports removing every interval that contains a given moment.

    The intervals are sorted by start, under a tree of maximum ends.  Those that start by a given moment form a prefix, and one of them
    contains the moment if their maximum end reaches it.
    """

    __slots__ = ("_ends", "_order", "_until")

    def __init__(self, lows: Sequence[int], highs: Sequence[int], size: int) -> None:
        order = sorted(range(len(lows)), key=lows.__getitem__)
        leaves = 1
        while leaves < len(order):
            leaves *= 2
        ends = [-1] * leaves + [highs[place] for place in order] + [-1] * (leaves - len(order))
        for node in range(leaves - 1, 0, -1):
            left, right = ends[2 * node], ends[2 * node + 1]
            ends[node] = left if left > right else right
        self._ends, self._order = ends, order
        # The number of intervals that start at or before each moment.
        until = [0] * (size + 1)
        for low in lows:
            until[low] += 1
        for moment in range(1, size + 1):
            until[moment] += until[moment - 1]
        self._until = until

    def pop_containing(self, moment: int) -> list[int]:
        """Remove the intervals that contain this moment, and return their indices."""
        found: list[int] = []
        count = self._until[moment]
        while count:
            count = take_containing(self._ends, count, moment)
            if count < 0:
                break
            found.append(self._order[count])
        return found


def remove_interval(least: list[int], added: list[int], low: int, high: int) -> None:
    """Remove one interval from the arrays of a `CoverageTree`."""
    leaves = len(least) // 2
    # Climb from the leaves on both sides of the interval, and update each subtree between them as a whole.
    left, right = low + leaves, high + leaves + 2
    while left ^ right ^ 1:
        if not left & 1:
            least[left ^ 1] -= 1
            added[left ^ 1] -= 1
        if right & 1:
            least[right ^ 1] -= 1
            added[right ^ 1] -= 1
        left >>= 1
        right >>= 1
        one, other = least[2 * left], least[2 * left + 1]
        least[left] = (one if one < other else other) + added[left]
        one, other = least[2 * right], least[2 * right + 1]
        least[right] = (one if one < other else other) + added[right]
    left >>= 1
    while left:
        one, other = least[2 * left], least[2 * left + 1]
        least[left] = (one if one < other else other) + added[left]
        left >>= 1


def find_uncovered_moment(least: list[int], added: list[int]) -> int:
    """Return an uncovered moment from the arrays of a `CoverageTree`, and mark it as reported.  Return -1 if there is none."""
    leaves = len(least) // 2
    if least[1]:
        return -1
    node, wanted = 1, 0
    while node < leaves:
        # The amount added at this node applies to both children.
        wanted -= added[node]
        node *= 2
        if least[node] != wanted:
            node += 1
    found = node - leaves - 1
    least[node] += GONE
    node >>= 1
    while node:
        one, other = least[2 * node], least[2 * node + 1]
        least[node] = (one if one < other else other) + added[node]
        node >>= 1
    return found


def take_containing(ends: list[int], count: int, moment: int) -> int:
    """Remove the last of the first `count` intervals that contains `moment`, and return its position.  Return -1 if there is none."""
    leaves = len(ends) // 2
    # Move left from the last candidate until a subtree has an interval that reaches the moment.
    node = leaves + count - 1
    while ends[node] < moment:
        while not node & 1:
            node >>= 1
        if node == 1:
            return -1
        node -= 1
    while node < leaves:
        node = 2 * node + 1
        if ends[node] < moment:
            node -= 1
    found = node - leaves
    ends[node] = -1
    node >>= 1
    while node:
        left, right = ends[2 * node], ends[2 * node + 1]
        greatest = left if left > right else right
        if ends[node] == greatest:
            break
        ends[node] = greatest
        node >>= 1
    return found
