"""numba versions of the stack and priority queue checkers, for histories with hundreds of thousands of operations.

`specialized/stack.py`, `specialized/interval_trees.py` and `specialized/priority_queue.py` explain the algorithms.  Extracting the times
from the operations (`specialized/value_intervals.py`) stays in Python, and takes longer than these sweeps.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
from numba import njit
from numpy.typing import NDArray

from ..specialized import priority_queue as priorities
from ..specialized.interval_trees import GONE, find_uncovered_moment, remove_interval, take_containing
from ..specialized.result import NEVER
from ..specialized.value_intervals import Lifetimes

__all__ = ["all_found_empty", "find_invalid_poll", "held_values"]

Words = NDArray[np.int64]

_first_disappointed: Any = njit(cache=True)(priorities.sweep_for_invalid_poll)
_find_uncovered_moment: Any = njit(cache=True)(find_uncovered_moment)
_remove_interval: Any = njit(cache=True)(remove_interval)
_take_containing: Any = njit(cache=True)(take_containing)


def find_invalid_poll(lives: Lifetimes, ranks: Sequence[int]) -> int:
    """Run the function of the same name in `priority_queue.py` in compiled code, unless the ranks are too large for 64 bits."""
    try:
        numbers = np.asarray(ranks, np.int64)
    except OverflowError:
        return priorities.find_invalid_poll(lives, ranks)
    nothing = int(numbers.max(initial=0)) + 1
    if nothing > NEVER:
        return priorities.find_invalid_poll(lives, ranks)
    begins, ends = np.asarray(lives.put_returned), _lifetime_ends_array(lives)
    (inside,) = np.nonzero(begins < ends)
    events = np.zeros(lives.last + 2, np.int64)
    events[begins[inside]], events[ends[inside]] = inside + 1, -1 - inside
    values, taken = len(begins), len(lives.takes)
    returned = np.concatenate([np.asarray(lives.take_returned), np.asarray(lives.empty_returned)])
    events[returned] = values + 1 + np.arange(len(returned))
    later = np.maximum(np.asarray(lives.put_called)[:taken], np.asarray(lives.take_called))
    polls = np.concatenate([later, np.asarray(lives.empty_called)])
    place: int = _first_disappointed(events, numbers, values, polls, taken, nothing)
    return place


def held_values(lives: Lifetimes) -> list[int]:
    """Return the indices of the values that the stack algorithm cannot eliminate."""
    called, begins, ends = np.asarray(lives.put_called), np.asarray(lives.put_returned), _lifetime_ends_array(lives)
    (nested,) = np.nonzero(begins < ends)
    popped = nested[nested < len(lives.takes)]
    marks = _find_stuck_values(called[nested], begins[nested], ends[popped], np.asarray(lives.take_returned)[popped], lives.last)
    held: list[int] = nested[marks].tolist()
    return held


def all_found_empty(lives: Lifetimes) -> bool:
    """Return True if each removal that found the container empty spans a moment at which no value was certainly inside."""
    if not lives.empties:
        return True
    begins, ends = np.asarray(lives.put_returned), _lifetime_ends_array(lives)
    inside = begins < ends
    change = np.bincount(begins[inside], minlength=lives.last + 2) - np.bincount(ends[inside], minlength=lives.last + 2)
    free = np.maximum.accumulate(np.where(np.cumsum(change) == 0, np.arange(lives.last + 2), -1))
    return bool((free[np.asarray(lives.empty_returned) - 1] >= np.asarray(lives.empty_called)).all())


def _lifetime_ends_array(lives: Lifetimes) -> Words:
    """Return `Lifetimes.end_times` as a numpy array."""
    return np.concatenate([np.asarray(lives.take_called), np.full(lives.unremoved_count, lives.last + 1)])


@njit(cache=True)
def _find_stuck_values(push_called: Words, push_returned: Words, pop_called: Words, pop_returned: Words, last: int) -> NDArray[np.bool_]:
    """Return a mask of the values that cannot be eliminated.

    The values after the last pop entry are never popped.  Each pop must be called after its push returned.
    """
    count, popped = len(push_called), len(pop_called)
    slots, end = _assign_event_slots(push_called, push_returned, pop_called, pop_returned, last)
    lows, highs = np.full(2 * count, end, np.int64), np.full(2 * count, end, np.int64)
    for value in range(count):
        lows[value], highs[value] = slots[push_called[value]], slots[push_returned[value]]
    for value in range(popped):
        lows[count + value], highs[count + value] = slots[pop_called[value]], slots[pop_returned[value]]
    least, added = _build_coverage_arrays(highs[:count], lows[count:], end + 1)
    order, ends, until = _build_span_arrays(lows, highs, end + 1)
    marked = np.zeros(count, np.int64)
    while True:
        moment = _find_uncovered_moment(least, added)
        if moment < 0:
            break
        at = until[moment]
        while at:
            at = _take_containing(ends, at, moment)
            if at < 0:
                break
            value = order[at] % count
            marked[value] += 1
            low, high = highs[value] + 1, lows[count + value] - 1
            if marked[value] == 2 and low <= high:
                _remove_interval(least, added, low, high)
    return marked < 2


@njit(cache=True)
def _assign_event_slots(push_called: Words, push_returned: Words, pop_called: Words, pop_returned: Words, last: int) -> tuple[Words, int]:
    """Return the slot of each event, and the number of slots."""
    kinds, slots = np.zeros(last + 1, np.uint8), np.zeros(last + 1, np.int64)
    for value in range(len(push_called)):
        kinds[push_called[value]], kinds[push_returned[value]] = 1, 2
    for value in range(len(pop_called)):
        kinds[pop_called[value]], kinds[pop_returned[value]] = 1, 2
    slot, calls = -1, False
    for event in range(last + 1):
        if kinds[event] == 1:
            calls = True
            slots[event] = slot + 1
        elif kinds[event]:
            if calls:
                slot += 1
                calls = False
            slots[event] = slot
    return slots, slot + 1


@njit(cache=True)
def _build_coverage_arrays(highs: Words, lows: Words, size: int) -> tuple[Words, Words]:
    """Build the arrays of the coverage tree in `interval_trees.py`.  Each value covers the moments strictly between `highs` and `lows`."""
    leaves = 1
    while leaves < size + 2:
        leaves *= 2
    change = np.zeros(size + 1, np.int64)
    for value in range(len(highs)):
        change[highs[value] + 1] += 1
        change[lows[value]] -= 1
    least, added = np.full(2 * leaves, GONE, np.int64), np.zeros(2 * leaves, np.int64)
    inside = 0
    for moment in range(size):
        inside += change[moment]
        least[leaves + 1 + moment] = inside
    for node in range(leaves - 1, 0, -1):
        least[node] = min(least[2 * node], least[2 * node + 1])
    return least, added


@njit(cache=True)
def _build_span_arrays(lows: Words, highs: Words, size: int) -> tuple[Words, Words, Words]:
    """Build the arrays of `Spans`: the intervals sorted by start, the tree of their ends, and the count of starts up to each moment."""
    order = np.argsort(lows, kind="mergesort")
    leaves = 1
    while leaves < len(order):
        leaves *= 2
    ends, until = np.full(2 * leaves, -1, np.int64), np.zeros(size + 1, np.int64)
    for place in range(len(order)):
        ends[leaves + place] = highs[order[place]]
        until[lows[place]] += 1
    for node in range(leaves - 1, 0, -1):
        ends[node] = max(ends[2 * node], ends[2 * node + 1])
    for moment in range(1, size + 1):
        until[moment] += until[moment - 1]
    return order, ends, until
