"""Refute a history from one short segment, ignoring everything before it.

A late violation makes the search backtrack through all earlier orders, although they are irrelevant.  So the returns from `low` to `high`
are checked by themselves, starting from *every* state.  If no order passes them, the whole history has no linearization.  If one does,
nothing is concluded.  This needs a *closed* model, whose states can be enumerated (see `transitions.py`).

**Why it is sound.**  Let `begin` be the return before `low`.  In any linearization, the operations that returned by `begin` precede all
that are called after it, so the order can be cut between the two groups.  The prefix leads to some state.  The suffix consists of the later
operations and some of those that are open at `begin`.  So the suffix passes the segment from that state if the operations open at `begin`
are *optional*: they may be placed before their return, or not at all.  Pure ones among them change nothing and are dropped.  Operations
called after `high` are dropped too, because they follow every operation that returned by then.

The state of a busy register soon stops depending on its past.  With twenty clients, five values and 10,000 operations, a wrong read costs
the plain search ten million steps.  Segments of 16 or 64 returns refute it in hundreds to tens of thousands, whatever the history's length
(`benchmarks/histories/cases/hard.py`).

**Locating the violation.**  A refuted segment extends a few returns past the point where the search is stuck.  Bisecting on its end finds
the first return that cannot be passed.
"""

from collections.abc import Callable, Sequence

from ..history import Operation
from ..specification import Specification, State, call_of
from .search import FARTHEST, LinearizationSearch
from .suffix_model import SuffixModel
from .transitions import TransitionTable, enumerate_states

__all__ = ["SegmentChecker"]

REACHES = (16, 64, 256)
"""The segment lengths to try, in returns before the one at which the search is stuck."""

TURN = 16_384
"""The number of steps between deadline checks."""


class SegmentChecker:
    """The segment checker for one part of a history.  It takes the same `operations` as `LinearizationSearch`, and counts its work in
    `steps`."""

    def __init__(self, specification: Specification, operations: Sequence[Operation]) -> None:
        self.steps = 0
        self._specification = specification
        self._operations = operations
        self._returns: list[int] = []
        self._states: Sequence[State] | None = None
        self._rank = self._high = 0
        """The rank at which the search was stuck, and the rank of the segment's last return."""

    def refute_around(self, rank: int, budget: int, expired: Callable[[], bool] | None = None) -> bool:
        """Return True if a segment around the return `rank` proves that the history is not linearizable.

        Take at most about `budget` steps, and check `expired` every `TURN` steps.
        """
        if not self._returns:
            self._returns = sorted(one.completed for one in self._operations if one.completed is not None)
            table = enumerate_states(TransitionTable(self._specification, self._operations), len(self._returns))
            self._states = None if table is None else table.states
        if self._states is None:
            return False
        ends = self.steps + budget
        self._rank, self._high = rank, min(rank + FARTHEST, len(self._returns) - 1)
        return self._refute_up_to(self._high, ends, expired)

    def find_first_impassable_return(self, budget: int, expired: Callable[[], bool] | None = None) -> int:
        """Return the rank of the first impassable return, or an upper bound if `budget` runs out.

        Call this after `refute_around` succeeds.
        """
        ends = self.steps + budget
        low = self._rank - 1
        while self._high - low > 1:
            middle = (low + self._high) // 2
            if self._refute_up_to(middle, ends, expired):
                self._high = middle
            else:
                low = middle
        return self._high

    def _refute_up_to(self, high: int, ends: int, expired: Callable[[], bool] | None) -> bool:
        return any(self._refute_segment(self._rank - reach, high, ends, expired) for reach in REACHES if reach < self._rank)

    def _refute_segment(self, low: int, high: int, ends: int, expired: Callable[[], bool] | None) -> bool:
        """Return True if the returns from `low` to `high` cannot be passed from any state."""
        assert self._states is not None
        members, optional = self._segment_operations(self._returns[low - 1], self._returns[high])
        goal = sum(one.completed is not None and one.completed <= self._returns[high] for one in members)
        for state in self._states:
            search = LinearizationSearch(SuffixModel(self._specification, state, reduces=True), members, goal=goal, optional=optional)
            while search.outcome is None and self.steps < ends and not (expired is not None and expired()):
                before = search.steps
                search.run(min(TURN, ends - self.steps))
                self.steps += search.steps - before
            if search.outcome is not False:
                return False
        return True

    def _segment_operations(self, begin: int, end: int) -> tuple[list[Operation], frozenset[int]]:
        """Return the operations of the segment between two event indices, and the ids of those that are optional."""
        members = []
        optional = []
        for one in self._operations:
            if one.invoked > end or (one.completed is not None and one.completed <= begin):
                continue
            if one.completed is not None and one.invoked <= begin:
                if self._specification.pure(call_of(one)):
                    continue
                optional.append(one.id)
            members.append(one)
        return members, frozenset(optional)
