"""Check a counter: exactly in O(n log n) if all additions are equal, and by bounds otherwise.

**Equal amounts.**  If every addition adds k, a read of initial + w * k comes after exactly w additions.  So the additions take positions 1,
2, 3, ..., and a read of w goes after position w.  No read may return before a read of a smaller w is called.  An addition can take position
p if:

- it was called before any read of p or more returned, and
- it returned after every read of less than p was called.

Both conditions are monotonic in p, so each addition has a first and a last possible position.  Filling the positions is then a scheduling
problem for unit jobs with release times and deadlines, which *earliest deadline first* solves (Jackson 1955).  Real time among the
additions needs no extra check: if a returned before b was called, then a's range starts and ends no later than b's, so the two can be
swapped into the right order.  A pending addition has no deadline and may be left out.

If a position cannot be filled, a read counts more additions than were called before it returned.  If a deadline is missed, more additions
lie strictly between two reads than their difference allows.  In both cases only a sum matters.  So the conflict holds the read and a few
additions, with a counter whose initial value is the sum of the rest.

**Different amounts.**  This is the subset sum problem, so only bounds are checked, as in Jepsen's counter checker.  A read is at least the
sum of all certain additions and all possible decrements, and at most the same with the possible increments.  A read outside its bounds is a
violation.  If the two bounds are equal for every read, the history is valid.  Otherwise the search must decide.
"""

from bisect import bisect_left
from collections.abc import Sequence
from heapq import heappop, heappush
from itertools import accumulate
from operator import itemgetter

from ...history import Operation, render
from ...models.counter import Counter
from ...specification import SpecificationError
from .result import NEVER, NONE, Conflict, returned

__all__ = ["conflict"]

SHOWN = 6
"""The number of additions that a conflict shows.  The others are folded into the counter's initial value."""

type Addition = tuple[int, Operation]
"""An amount and the operation that adds it."""


def conflict(specification: Counter, operations: Sequence[Operation]) -> Conflict | None:
    """Return the first conflict, `NONE` if the history is linearizable, or None if this checker cannot decide."""
    additions: list[Addition] = []
    reads: list[Operation] = []
    amount = specification.amount
    for operation in operations:
        if operation.function == "read":
            if operation.completed is not None:
                if type(operation.result) is not int:
                    return None
                reads.append(operation)
            continue
        try:
            step = amount(operation.function, operation.argument)
        except SpecificationError:
            return None
        if type(step) is not int:
            return None
        if step:
            additions.append((step, operation))
    if not reads:
        return NONE
    found, exact = _check_bounds(specification, additions, reads)
    if found or exact:
        return found or NONE
    step = additions[0][0]
    if any(other != step for other, _operation in additions):
        return None
    return _EqualStepsChecker(specification, step, [operation for _step, operation in additions], reads).find_conflict()


def _check_bounds(specification: Counter, additions: Sequence[Addition], reads: Sequence[Operation]) -> tuple[Conflict | None, bool]:
    """Return a conflict for the first read outside its bounds, or None.  Also return whether each read has only one possible value."""
    by_return = sorted(((end, step) for step, one in additions if (end := one.completed) is not None), key=itemgetter(0))
    by_call = sorted(((one.invoked, step) for step, one in additions), key=itemgetter(0))
    returns = [end for end, _step in by_return]
    calls = [called for called, _step in by_call]
    certain = [0, *accumulate(step for _end, step in by_return)]
    certain_less = [0, *accumulate(min(step, 0) for _end, step in by_return)]
    certain_more = [0, *accumulate(max(step, 0) for _end, step in by_return)]
    less = [0, *accumulate(min(step, 0) for _called, step in by_call)]
    more = [0, *accumulate(max(step, 0) for _called, step in by_call)]
    exact = True
    for read in reads:
        shown = read.result
        assert isinstance(shown, int)
        done, begun = bisect_left(returns, read.invoked), bisect_left(calls, returned(read))
        sure = specification.initial_value + certain[done]
        low, high = sure + less[begun] - certain_less[done], sure + more[begun] - certain_more[done]
        if not low <= shown <= high:
            sign = 1 if shown > high else -1
            counted = [
                one for one in additions if returned(one[1]) < read.invoked or (one[0] * sign > 0 and one[1].invoked < returned(read))
            ]
            bound, word = (high, "most") if sign > 0 else (low, "least")
            why = f"the additions by then total {render(bound)} at {word}"
            return _build_folded_conflict(specification, bound, counted, read, why), False
        exact = exact and low == high
    return None, exact


def _build_folded_conflict(
    specification: Counter, total: int, counted: Sequence[Addition], read: Operation, why: str, earlier: Operation | None = None
) -> Conflict:
    """Build a conflict from the read and the last few additions, folding the rest of `total` into the counter's initial value.

    `earlier` is a read that establishes the value before these additions.
    """
    shown = sorted(counted, key=lambda one: one[1].invoked)[-SHOWN:]
    begins = total - sum(step for step, _operation in shown)
    members = (*(operation for _step, operation in shown), read)
    if len(shown) < len(counted):
        why += f", with {len(counted) - len(shown)} operations before these"
    elif earlier is not None:
        members = (earlier, *members)
    return Conflict(members, why, None if begins == specification.initial_value else Counter(begins))


class _EqualStepsChecker:
    """The exact checker for a history in which every addition adds `step`."""

    def __init__(self, specification: Counter, step: int, additions: list[Operation], reads: Sequence[Operation]) -> None:
        self.specification = specification
        self.step = step
        self.additions = sorted(additions, key=lambda one: one.invoked)
        self.reads = reads

    def find_conflict(self) -> Conflict:
        """Return the first conflict, or `NONE`.  All reads must already be within their bounds."""
        initial, step = self.specification.initial_value, self.step
        first: dict[int, int] = {}
        last: dict[int, int] = {}
        for read in self.reads:
            assert isinstance(read.result, int)
            gap, rest = divmod(read.result - initial, step)
            if rest:
                below = Counter(initial + gap * step)
                return Conflict((read,), f"it goes in steps of {render(abs(step))}, and begins with {render(initial)}", below)
            end = returned(read)
            if gap not in first or end < first[gap]:
                first[gap] = end
            if gap not in last or read.invoked > last[gap]:
                last[gap] = read.invoked
        gaps = sorted(first)
        ends = [*accumulate((first[gap] for gap in reversed(gaps)), min)][::-1]
        begins = [-1, *accumulate((last[gap] for gap in gaps), max)]
        for gap, latest in zip(gaps, begins, strict=False):
            if first[gap] < latest:
                early = next(read for read in self.reads if returned(read) == first[gap])
                late = next(read for read in self.reads if read.invoked == latest)
                assert isinstance(early.result, int)
                why = "it only ever " + ("grows" if step > 0 else "shrinks")
                return Conflict((early, late), why, Counter(early.result))
        return self._schedule_additions(gaps, ends, begins)

    def _schedule_additions(self, gaps: Sequence[int], ends: Sequence[int], begins: Sequence[int]) -> Conflict:
        """Assign additions to the gaps between reads, earliest deadline first.

        An addition in gap i must be called before `ends[i]` and return after `begins[i]`.
        """
        additions = self.additions
        waiting: list[int] = []
        tops: list[int] = []
        at = filled = 0
        for place, gap in enumerate(gaps):
            end = ends[place]
            while at < len(additions) and additions[at].invoked < end:
                heappush(waiting, returned(additions[at]))
                at += 1
            if waiting and waiting[0] < begins[place]:
                return self._missed_deadline_conflict(place, ends, begins, tops)
            top = -1
            while filled < gap:
                if not waiting:
                    return self._too_few_additions_conflict(end)
                top = heappop(waiting)
                filled += 1
            tops.append(top)
        remaining = min((returned(one) for one in additions[at:]), default=NEVER)
        if (waiting and waiting[0] < begins[-1]) or remaining < begins[-1]:
            return self._missed_deadline_conflict(len(gaps), ends, begins, tops)
        return NONE

    def _too_few_additions_conflict(self, end: int) -> Conflict:
        """Build the conflict for a read that counts more additions than were called.  The bounds check normally catches this first."""
        read = next(read for read in self.reads if returned(read) == end)
        counted = [(self.step, one) for one in self.additions if one.invoked < end]
        total = self.specification.initial_value + self.step * len(counted)
        return _build_folded_conflict(self.specification, total, counted, read, "too few additions had begun by then")

    def _missed_deadline_conflict(self, place: int, ends: Sequence[int], begins: Sequence[int], tops: Sequence[int]) -> Conflict:
        """Build the conflict for an addition that returned before the call of a read that does not count it.

        The conflict starts after the last gap that took an addition with a later deadline.  No relevant addition was still waiting then.
        """
        until = begins[place]
        before = next((at for at in range(place - 1, -1, -1) if tops[at] >= until), None)
        since = -1 if before is None else ends[before]
        read = next(read for read in self.reads if read.invoked == until)
        counted = [(self.step, one) for one in self.additions if one.invoked > since and returned(one) < until]
        total = self.specification.initial_value
        earlier = None
        if before is not None:
            earlier = next(read for read in self.reads if returned(read) == since)
            assert isinstance(earlier.result, int)
            total = earlier.result
        total += self.step * len(counted)
        return _build_folded_conflict(self.specification, total, counted, read, f"the earlier additions total {render(total)}", earlier)
