"""Check a stack with unique values in O(n log n).

A value is *certainly inside* from the return of its push to the call of its pop, or forever if it is never popped.  A value whose push and
pop overlap can be pushed and popped at the same moment, so it is ignored.  The stack can be empty exactly at the moments when no value is
certainly inside.  A push or pop that spans such a moment is *outermost*.

A value whose push and pop are both outermost can lie at the bottom of the stack, so it is eliminated.  That uncovers more moments and makes
more operations outermost.  The history is linearizable if and only if all values are eliminated (LiMo, "Efficient Linearizability
Monitoring", PLDI 2025, arXiv 2509.17795, and Lee & Mathur, OOPSLA 2025, arXiv 2410.04581).

Time is compressed into **slots**.  Only the order of returns relative to calls matters, so there is one slot between each run of calls and
the following run of returns.  Every operation spans at least one slot.

Cost: each value, slot and operation is processed once, using the segment trees in `interval_trees.py`.

A violation leaves values that block each other.  Any superset of a violation is also one, so bisection finds a minimal subset: the shortest
violating prefix reveals one necessary value, and the process repeats on the values before it.  This takes about 2 log n checks per value
found.

Pending pops are handled as in `priority_queue.py`.
"""

from array import array
from bisect import bisect_left
from collections.abc import Sequence
from itertools import chain
from typing import Any

from ...history import Operation, render
from ...models.queues import Stack
from .result import NONE, Conflict
lazy from .interval_trees import CoverageTree, Spans
lazy from .repeated_values import refute_by_projection
lazy from .value_intervals import Lifetimes, empty_conflict, lifetimes

__all__ = ["conflict"]


def conflict(specification: Stack, operations: Sequence[Operation], sweeps: Any = None) -> Conflict | None:
    """Return the first conflict, `NONE` if the history is linearizable, or None if this checker cannot decide.

    `sweeps` is the module `compiled.sweeps`, or None to use Python.  The result is the same.
    """
    intervals = lifetimes(specification, operations)
    if not isinstance(intervals, Lifetimes):
        return refute_by_projection(specification, operations, conflict) if intervals is None else intervals
    found = _find_conflict(intervals, sweeps)
    if not intervals.pending or not intervals.unremoved_count:
        return found or NONE
    return _find_conflict(intervals.without_unremoved(), sweeps) if found else NONE


def _find_conflict(intervals: Lifetimes, sweeps: Any) -> Conflict | None:
    """Return the first conflict, assuming that no pending pop took effect."""
    begins, ends = intervals.put_returned, intervals.end_times()
    if sweeps is not None:
        places = sweeps.held_values(intervals)
        if not places and sweeps.all_found_empty(intervals):
            return None
    else:
        places = _find_stuck_values(intervals, [place for place, (begin, end) in enumerate(zip(begins, ends, strict=True)) if begin < end])
    if not places:
        return empty_conflict(intervals, begins, ends)
    smallest = _minimize_blocking_values(intervals, places)
    members = [intervals.insert_operation(place) for place in smallest] + [
        intervals.takes[place] for place in smallest if place < len(intervals.takes)
    ]
    values = ", ".join(render(intervals.insert_operation(place).argument) for place in smallest[:4]) + (
        ", ..." if len(smallest) > 4 else ""
    )
    return Conflict(tuple(members), f"no order of pushes lets {values} be popped at those times in last-in, first-out order")


def _find_stuck_values(intervals: Lifetimes, places: Sequence[int]) -> list[int]:
    """Return the values among `places` that cannot be eliminated.  `places` must be sorted, and no push may overlap its pop."""
    count, taken, last = len(places), bisect_left(places, len(intervals.takes)), intervals.last
    push_called, push_returned = [[*map(times.__getitem__, places)] for times in (intervals.put_called, intervals.put_returned)]
    pop_called, pop_returned = [[*map(times.__getitem__, places[:taken])] for times in (intervals.take_called, intervals.take_returned)]
    kinds = bytearray(last + 1)
    for event in chain(push_called, pop_called):
        kinds[event] = 1
    for event in chain(push_returned, pop_returned):
        kinds[event] = 2
    slots = array("q", bytes(8 * (last + 1)))
    slot, calls = -1, False
    for event, kind in enumerate(kinds):
        if kind == 1:
            calls = True
            slots[event] = slot + 1
        elif kind:
            if calls:
                slot += 1
                calls = False
            slots[event] = slot
    # Values that are never popped get a pop in an extra slot after all others.
    end = slot + 1
    never = [end] * (count - taken)
    push_lows, push_highs = [*map(slots.__getitem__, push_called)], [*map(slots.__getitem__, push_returned)]
    pop_lows, pop_highs = [*map(slots.__getitem__, pop_called), *never], [*map(slots.__getitem__, pop_returned), *never]
    counts = [0] * (end + 2)
    for high, low in zip(push_highs, pop_lows, strict=True):
        counts[high + 1] += 1
        counts[low] -= 1
    inside = 0
    for moment, change in enumerate(counts):
        inside += change
        counts[moment] = inside
    counts.pop()
    coverage = CoverageTree(counts)
    spans = Spans(push_lows + pop_lows, push_highs + pop_highs, end + 1)
    half = bytearray(count)
    left = count
    free, take, drop = coverage.next_uncovered_moment, spans.pop_containing, coverage.remove_interval
    while left:
        moment = free()
        if moment < 0:
            break
        for place in take(moment):
            value = place if place < count else place - count
            if not half[value]:
                half[value] = 1
                continue
            half[value] = 2
            left -= 1
            low, high = push_highs[value] + 1, pop_lows[value] - 1
            if low <= high:
                drop(low, high)
    return [places[value] for value in range(count) if half[value] < 2] if left else []


def _minimize_blocking_values(intervals: Lifetimes, held: Sequence[int]) -> list[int]:
    """Return a minimal subset of `held` whose values still block each other, in push order."""

    def is_violation(places: Sequence[int]) -> bool:
        return bool(_find_stuck_values(intervals, sorted(places)))

    kept: list[int] = []
    rest = sorted(held, key=intervals.put_called.__getitem__)
    while not is_violation(kept):
        low, high = 0, 1
        while high < len(rest) and not is_violation([*kept, *rest[:high]]):
            low, high = high, 2 * high
        high = min(high, len(rest))
        while high - low > 1:
            middle = (low + high) // 2
            if is_violation([*kept, *rest[:middle]]):
                high = middle
            else:
                low = middle
        kept.append(rest[high - 1])
        rest = rest[: high - 1]
    return sorted(kept, key=intervals.put_called.__getitem__)
