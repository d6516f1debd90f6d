"""Extract the insert and removal times of each value, as input for the queue, stack and priority queue checkers.

This requires unique inserted values.  A pending insert took effect if its value was removed.  Otherwise it is left out, together with any
pending removal that took it.  That is sound because containers are *closed under projection*: deleting all operations on one value leaves a
legal history.

Four groups are left: removed values, **remaining** values that no completed removal returned, removals that found the container empty, and
pending removals.  Each pending removal took one remaining value or nothing.

**Times** are event indices, with `NEVER` for the return of a pending operation.  They are copied into arrays, because one more pass over a
million scattered objects costs as much as the whole check.  They are renumbered if they are sparse.  They are also renumbered if two events
of a small, hand-written history share an index, and then the return goes first.
"""

from array import array
from bisect import bisect_left
from collections.abc import Sequence
from itertools import compress, count, islice, repeat
from operator import gt, itemgetter, le, lt
from typing import NamedTuple

from ...history import Operation, Value, render
from ...models.queues import Container
from ...models.unordered_queue import UnorderedQueue
from .result import NEVER, Conflict, note_unwritten

__all__ = ["Lifetimes", "empty_conflict", "find_gaps", "find_minimal_cover", "lifetimes"]

type Times = "array[int]"

SPARSE, FEW = 8, 4096
"""Event indices are too sparse to index a list if they exceed both `SPARSE` per operation and `FEW` in total."""

BLOCK = 1024
"""The number of operations processed together, so that several passes over them stay in the CPU cache."""

UNKNOWN = -1
"""The index of a removed value whose insert has not been scanned yet."""


class Lifetimes(NamedTuple):
    """The insert and removal times of a container's values, in parallel arrays.

    The removed values come first, sorted by the call of their removal.  The remaining values follow.

    Attributes:
        last: The last event index.
        put_called: The call of each value's insert.  `put_returned` has the returns.
        take_called: The call of each removed value's removal.  `take_returned` has the returns.
        empty_called: The call of each removal that found the container empty.  `empty_returned` has the returns.
        pending_called: The call of each pending removal.
        order: Each value's index in `puts`.  `puts`, `takes`, `empties` and `pending` hold the operations, for building conflicts.
    """

    last: int
    puts: Sequence[Operation]
    order: Sequence[int]
    takes: Sequence[Operation]
    empties: Sequence[Operation]
    pending: Sequence[Operation]
    put_called: Times
    put_returned: Times
    take_called: Times
    take_returned: Times
    empty_called: Times
    empty_returned: Times
    pending_called: Times

    def insert_operation(self, place: int) -> Operation:
        """Return the insert of the value at index `place`."""
        return self.puts[self.order[place]]

    @property
    def unremoved_count(self) -> int:
        """The number of values that no completed removal returned."""
        return len(self.put_called) - len(self.takes)

    def without_unremoved(self) -> Lifetimes:
        """Return a copy without the values that no completed removal returned."""
        taken = len(self.takes)
        return self._replace(put_called=self.put_called[:taken], put_returned=self.put_returned[:taken])

    def end_times(self) -> Times:
        """Return the time at which each value stops being certainly inside: the call of its removal, or after the last event."""
        return self.take_called + array("q", [self.last + 1]) * self.unremoved_count


def lifetimes(specification: Container | UnorderedQueue, operations: Sequence[Operation]) -> Lifetimes | Conflict | None:
    """Compute the values' lifetimes.  Return a conflict instead if a single value is invalid, or None if a value is inserted twice.

    Cost: one pass, plus a sort if the operations are not in call order.
    """
    puts_in, takes_out = specification.puts, specification.takes
    places: dict[Value, int] = {}
    puts: list[Operation] = []
    takes: list[Operation] = []
    empties: list[Operation] = []
    pending: list[Operation] = []
    order = array("q")
    early: list[int] = []
    times = [array("q") for _ in range(7)]
    put_called, put_returned, take_called, take_returned, empty_called, empty_returned, pending_called = times
    for begin in range(0, len(operations), BLOCK):
        block = operations[begin : begin + BLOCK]
        into = [one for one in block if one.function in puts_in]
        out = [one for one in block if one.function in takes_out]
        if len(into) + len(out) < len(block):
            return None
        places.update(zip([one.argument for one in into], count(len(puts))))
        puts += into
        if len(places) < len(puts):
            return None
        put_called += _call_times(into)
        put_returned += _return_times(into)
        removals = [one for one in out if one.result is not None and one.completed is not None]
        if len(removals) < len(out):
            for one in out:
                if one.completed is None:
                    pending.append(one)
                elif one.result is None:
                    empties.append(one)
        values = [one.result for one in removals]
        try:
            order += array("q", [*map(places.__getitem__, values)])
        except KeyError:
            # The insert may have been called later than the removal.
            early += [len(takes) + at for at, value in enumerate(values) if value not in places]
            order += array("q", [places.get(value, UNKNOWN) for value in values])
        takes += removals
        take_called += _call_times(removals)
        take_returned += array("q", [one.completed for one in removals])  # type: ignore[misc]  # these operations completed
    if None in places:
        return None
    pending_called += _call_times(pending)
    empty_called += _call_times(empties)
    empty_returned += _return_times(empties)
    if any(map(gt, take_called, islice(take_called, 1, None), strict=False)):
        return lifetimes(specification, sorted(operations, key=lambda one: one.invoked))
    for at in early:
        if takes[at].result not in places:
            return Conflict((takes[at],), note_unwritten(takes[at].result, "nobody put {} in"))
        order[at] = places[takes[at].result]
    stays = bytearray(b"\1") * len(puts)
    for place in order:
        stays[place] = False
    if stays.count(False) < len(order):
        return _duplicate_conflict(puts, order, takes)
    order += array("q", [place for place in compress(count(), stays) if put_returned[place] < NEVER])
    times[0] = array("q", [put_called[place] for place in order])
    times[1] = array("q", [put_returned[place] for place in order])
    last = _renumber_times(times, len(operations))
    intervals = Lifetimes(last, puts, order, takes, empties, pending, *times)
    taken_early = map(lt, intervals.take_returned, intervals.put_called, strict=False)
    first = next(compress(count(), taken_early), None)
    if first is None:
        return intervals
    take = intervals.takes[first]
    return Conflict((intervals.insert_operation(first), take), f"{render(take.result)} was taken before it was put in")


def _call_times(operations: Sequence[Operation]) -> array[int]:
    return array("q", [one.invoked for one in operations])


def _return_times(operations: Sequence[Operation]) -> array[int]:
    return array("q", [NEVER if one.completed is None else one.completed for one in operations])


def _duplicate_conflict(puts: Sequence[Operation], order: Sequence[int], takes: Sequence[Operation]) -> Conflict:
    """Build the conflict for the first value that was removed twice."""
    before: dict[int, Operation] = {}
    for place, take in zip(order, takes, strict=True):
        if place in before:
            return Conflict((puts[place], before[place], take), f"{render(take.result)} was put in once and taken twice")
        before[place] = take
    raise ValueError("expected a value that was removed twice, but found none")


def _renumber_times(times: list[Times], size: int) -> int:
    """Renumber `times` in place if they are sparse or ambiguous, and return a bound on the last event index.

    Even rows hold calls, and odd rows hold returns.
    """
    latest = [max(row, default=0) for row in times]
    last = max(most if most < NEVER else max(filter(NEVER.__gt__, row), default=0) for most, row in zip(latest, times, strict=True))
    if last <= FEW:
        every = [time for row in times for time in row if time < NEVER]
        if len(set(every)) == len(every):
            return last
    elif last <= SPARSE * size:
        return last
    rows = range(len(times))
    events = sorted((time, not row % 2, row, place) for row in rows for place, time in enumerate(times[row]) if time < NEVER)
    for number, (_time, _calling, row, place) in enumerate(events):
        times[row][place] = number
    return len(events)


def find_gaps(begins: Sequence[int], ends: Sequence[int]) -> tuple[list[int], list[int]]:
    """Return the gaps that no interval (begin, end) covers, as a sorted list of starts and a list of ends.

    Empty intervals are ignored.  A gap starts wherever as many intervals have ended as have begun.
    """
    extended = [*map(lt, begins, ends, strict=False)]
    closed = [-1, *sorted(compress(ends, extended))]
    opened = [*sorted(compress(begins, extended)), NEVER]
    free = [*map(lt, closed, opened, strict=False)]
    return [*compress(closed, free)], [*compress(opened, free)]


def find_minimal_cover(begins: Sequence[int], ends: Sequence[int], low: int, high: int) -> list[int]:
    """Return the indices of a smallest set of intervals (begin, end) that covers the time from `low` to `high`.

    Raises:
        ValueError: the intervals do not cover it.
    """
    ordered = sorted(((begin, place) for place, begin in enumerate(begins) if begin < ends[place]), key=itemgetter(0))
    chosen: list[int] = []
    reach, best, farthest = low, -1, low
    for begin, place in ordered:
        if begin > reach:
            if best < 0 or farthest <= reach:
                break
            chosen.append(best)
            reach, best = farthest, -1
            if reach >= high:
                return chosen
            if begin > reach:
                break
        if ends[place] > farthest:
            best, farthest = place, ends[place]
    if best >= 0 and farthest >= high:
        return [*chosen, best]
    raise ValueError(f"the intervals do not cover {low} to {high}")


def empty_conflict(intervals: Lifetimes, begins: Sequence[int], ends: Sequence[int]) -> Conflict | None:
    """Return a conflict for a removal that found the container empty although some value was certainly inside throughout.

    `begins` and `ends` give the interval in which each value was certainly inside.  Cost: O(n log n).
    """
    if not intervals.empties:
        return None
    since, until = find_gaps(begins, ends)
    # The last gap that starts before the removal returns must not end before the removal is called.
    latest = map(bisect_left, repeat(since), intervals.empty_returned)
    wrong = [*map(le, map([-1, *until].__getitem__, latest), intervals.empty_called, strict=False)]
    if True not in wrong:
        return None
    at = wrong.index(True)
    called, end = intervals.empty_called[at], intervals.empty_returned[at]
    inside = find_minimal_cover(begins, ends, called, end)
    members = [intervals.insert_operation(place) for place in inside]
    members += [intervals.takes[place] for place in inside if place < len(intervals.takes)]
    return Conflict((*members, intervals.empties[at]), "there was a value in it all the time")
