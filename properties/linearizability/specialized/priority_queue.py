"""Check a priority queue with unique values in O(n log n).

After the single-value checks in `value_intervals.py`, only one violation remains: a value is polled while a value of higher priority is
inside.  A value is *certainly inside* from the return of its insert to the call of its poll, or forever if it is never polled.  A poll of v
needs a moment, after the call of v's insert, at which no higher value is certainly inside.  A poll that found the queue empty needs a
moment at which no value is.

This is also sufficient.  Linearize each poll at its first such moment.  If that delays the poll of a higher value, then still higher values
were certainly inside, and they delay v too (Lee & Mathur, OOPSLA 2025, arXiv 2410.04581, and LiMo, PLDI 2025, arXiv 2509.17795).

One sweep over time keeps the values that are certainly inside in a heap.  A second heap holds lazy deletions.  Each poll asks for the
*lowest* priority that the top of the heap has had since some moment.  A monotonic stack answers that by bisection.  An empty result counts
as a value of the lowest priority.

A pending poll removed one of the values that no completed poll returned, or nothing.  The history is valid if all those values can have
stayed, and invalid if it has a violation even without them.  Otherwise the search must decide.
"""

from array import array
from collections.abc import Callable, Sequence
from heapq import heappop, heappush
from itertools import chain
from typing import Any

from ...history import Operation, render
from ...models.queues import PriorityQueue
from .result import NONE, Conflict
lazy from .repeated_values import refute_by_projection
lazy from .value_intervals import Lifetimes, empty_conflict, find_minimal_cover, lifetimes

__all__ = ["conflict", "find_invalid_poll", "sweep_for_invalid_poll"]


def conflict(specification: PriorityQueue, operations: Sequence[Operation], sweeps: Any = None) -> Conflict | None:
    """Return the first conflict, `NONE` if the history is linearizable, or None if this checker cannot decide.

    `sweeps` is the module `compiled.sweeps`, or None to use Python.  The result is the same.
    """
    intervals = lifetimes(specification, operations)
    if not isinstance(intervals, Lifetimes):
        return refute_by_projection(specification, operations, conflict) if intervals is None else intervals
    try:
        puts = intervals.puts
        ranks = _rank_values([puts[place].argument for place in intervals.order], greatest_first=specification.greatest_first)
    except TypeError:
        return None  # the values are not comparable, which the specification reports
    find = find_invalid_poll if sweeps is None else sweeps.find_invalid_poll
    found = _find_conflict(intervals, ranks, find)
    if not intervals.pending or not intervals.unremoved_count:
        return found or NONE
    return _find_conflict(intervals.without_unremoved(), ranks, find) if found else NONE


def _rank_values(values: Sequence[Any], *, greatest_first: bool) -> Sequence[int]:
    """Return an integer for each value.  A smaller integer means a higher priority.

    Raises:
        TypeError: the values are not comparable.
    """
    if {*map(type, values)} <= {int}:
        return [-value for value in values] if greatest_first else values
    ranks = [0] * len(values)
    for rank, place in enumerate(sorted(range(len(values)), key=values.__getitem__, reverse=greatest_first)):
        ranks[place] = rank
    return ranks


def _find_conflict(intervals: Lifetimes, ranks: Sequence[int], find: Callable[[Lifetimes, Sequence[int]], int]) -> Conflict | None:
    """Return the first conflict, assuming that no pending poll took effect."""
    place = find(intervals, ranks)
    if place < 0:
        return None
    begins, ends = intervals.put_returned, intervals.end_times()
    if place >= len(intervals.takes):
        return empty_conflict(intervals, begins, ends)
    return _build_conflict(intervals, begins, ends, [other for other in range(len(begins)) if ranks[other] < ranks[place]], place)


def find_invalid_poll(intervals: Lifetimes, ranks: Sequence[int]) -> int:
    """Return the index of the first poll to return that has no valid linearization point, or -1.

    Polls that found the queue empty are numbered after all others.
    """
    events = array("q", [0]) * (intervals.last + 2)
    for number, (begin, end) in enumerate(zip(intervals.put_returned, intervals.end_times(), strict=True), 1):
        if begin < end:
            events[begin], events[end] = number, -number
    for number, returned in enumerate(chain(intervals.take_returned, intervals.empty_returned), len(intervals.put_called) + 1):
        events[returned] = number
    polls = [*map(max, intervals.put_called, intervals.take_called, strict=False), *intervals.empty_called]
    return sweep_for_invalid_poll(events, ranks, len(intervals.put_called), polls, len(intervals.takes), max(ranks, default=0) + 1)


def sweep_for_invalid_poll(events: Sequence[int], ranks: Sequence[int], values: int, polls: Sequence[int], taken: int, nothing: int) -> int:
    """Sweep the events, and return the index of the first poll that has no valid linearization point, or -1.

    The arguments are plain integers so that `compiled/sweeps.py` can compile this function.

    Args:
        events: For each event index, n if value n - 1 becomes certainly inside, -n if it stops being so, `values` + 1 + n if poll n
            returns, or 0.
        ranks: Each value's rank.  Smaller ranks are polled first.
        values: The number of values.
        polls: For each poll, the event after which it may take effect.
        taken: The number of polls that returned a value.  They come before those that found the queue empty.
        nothing: The rank of an empty result, greater than all `ranks`.
    """
    inside = [nothing]
    gone = [nothing]
    # A monotonic stack: the lowest priority that the top of the heap has had since each of these moments.
    since, lowest = [-1], [nothing]
    for event in range(len(events)):
        what = events[event]
        if what > values:
            poll = what - values - 1
            rank = ranks[poll] if poll < taken else nothing
            if lowest[-1] >= rank:
                continue
            low, high = 0, len(since)
            while low < high:
                middle = (low + high) // 2
                if since[middle] > polls[poll]:
                    high = middle
                else:
                    low = middle + 1
            if lowest[low - 1] < rank:
                return poll
        elif what > 0:
            rank = ranks[what - 1]
            heappush(inside, rank)
            if rank < lowest[-1]:
                since.append(event)
                lowest.append(rank)
        elif what:
            heappush(gone, ranks[-what - 1])
            while gone[0] < nothing and inside[0] == gone[0]:
                heappop(inside)
                heappop(gone)
            if inside[0] > lowest[-1]:
                begin = event
                while lowest and lowest[-1] <= inside[0]:
                    lowest.pop()
                    begin = since.pop()
                since.append(begin)
                lowest.append(inside[0])
    return -1


def _build_conflict(intervals: Lifetimes, begins: Sequence[int], ends: Sequence[int], higher: Sequence[int], place: int) -> Conflict:
    """Build the conflict from the polled value and enough higher values to cover its whole poll."""
    low, high = max(intervals.take_called[place], intervals.put_called[place]), intervals.take_returned[place]
    inside = [higher[at] for at in find_minimal_cover([begins[at] for at in higher], [ends[at] for at in higher], low, high)]
    members = [intervals.insert_operation(at) for at in inside] + [intervals.takes[at] for at in inside if at < len(intervals.takes)]
    put, take = intervals.insert_operation(place), intervals.takes[place]
    why = f"there was a value of higher priority than {render(take.result)} in it all the time"
    return Conflict((*members, put, take), why)
