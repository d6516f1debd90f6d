"""The values of a container, and when each was put in and taken out: what monitors of queues, stacks and priority queues begin with.

They apply where all values that are put in are different.  A value that somebody was given was certainly put in.  One whose putting
in is pending, and that nobody was given, can be left out of any linearization together with whatever pending operation took it: the
other values do not notice.  (Containers are *closed under projection*: forget a value, and what remains is a history of the same
container.)  So it is left out here.

What is left are values that were taken, values that were put in and never taken by anybody that we know of (they **stay**), findings
that the container was empty, and pending takings, each of which took some value that stays, or none.

**Times** are event indices, `NEVER` for the return of what is pending, in arrays: a million operations lie all over the memory, and to
look at each once more costs as much as all that a monitor computes.  They are those of the operations, or numbered anew where there are so
many other events that lists with a place for each would be long, and in small histories, which may be made by hand, where two
events have one number: then a return is before a call.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Sequence
from itertools import compress, count, islice, repeat
from operator import gt, itemgetter, le, lt
from typing import NamedTuple, TypeAlias

from ...history import Operation, Value, render
from ...models.queues import Container
from ...models.unordered_queue import UnorderedQueue
from .result import NEVER, NEVER_PUT, Conflict

__all__ = ["Lifetimes", "covering", "empty_conflict", "lifetimes", "uncovered"]

Times: TypeAlias = "array[int]"

SPARSE, FEW = 8, 4096
"""Events per operation, and events altogether, up to which lists may have a place for each event."""

BLOCK = 1024
"""Operations that are looked at together, several times each: with their values they fit the processor's cache."""

UNKNOWN = -1
"""The place of a value that nobody was seen to put in so far."""


class Lifetimes(NamedTuple):
    """Values by their places: first those that were taken, in the order in which that was called, then those that stay.

    `put_called` and `put_returned` have a time for each value, `take_called` and `take_returned` for each that was taken; `empty_called`
    and `empty_returned` are of the findings that nothing was there, `pending_called` of takings of which nobody knows what they found.
    `last` is the last event.  The operations themselves are for telling.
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

    def put(self, place: int) -> Operation:
        """What put this value in."""
        return self.puts[self.order[place]]

    @property
    def staying(self) -> int:
        """How many values stay."""
        return len(self.put_called) - len(self.takes)

    def without_staying(self) -> Lifetimes:
        """As if those values had never been put in."""
        taken = len(self.takes)
        return self._replace(put_called=self.put_called[:taken], put_returned=self.put_returned[:taken])

    def ends(self) -> Times:
        """When each value ceased to be certainly inside: those that stay, after everything."""
        return self.take_called + array("q", [self.last + 1]) * self.staying


def lifetimes(specification: Container | UnorderedQueue, operations: Sequence[Operation]) -> Lifetimes | Conflict | None:
    """The values' lifetimes, or a conflict that concerns a single value, or None if a value was put in twice.

    Cost: one pass over the operations, which are in the order of their calls; else they are sorted.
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
        put_called += array("q", [one.invoked for one in into])
        put_returned += array("q", [NEVER if one.completed is None else one.completed for one in into])
        told = [one for one in out if one.result is not None and one.completed is not None]
        if len(told) < len(out):
            pending += [one for one in out if one.completed is None]
            empties += [one for one in out if one.result is None and one.completed is not None]
        values = [one.result for one in told]
        try:
            order += array("q", [*map(places.__getitem__, values)])
        except KeyError:
            # Whoever put it in may have been called later.
            early += [len(takes) + at for at, value in enumerate(values) if value not in places]
            order += array("q", [places.get(value, UNKNOWN) for value in values])
        takes += told
        take_called += array("q", [one.invoked for one in told])
        take_returned += array("q", [one.completed for one in told])  # type: ignore[misc]  # these did return
    if None in places:
        return None
    pending_called.extend([one.invoked for one in pending])
    empty_called.extend([one.invoked for one in empties])
    empty_returned.extend([one.completed for one in empties])  # type: ignore[misc]  # as above
    if any(map(gt, take_called, islice(take_called, 1, None))):
        return lifetimes(specification, sorted(operations, key=lambda one: one.invoked))
    for at in early:
        if takes[at].result not in places:
            return Conflict((takes[at],), NEVER_PUT.format(render(takes[at].result)))
        order[at] = places[takes[at].result]
    stays = bytearray(b"\1") * len(puts)
    for place in order:
        stays[place] = False
    if stays.count(False) < len(order):
        return _twice(puts, order, takes)
    order += array("q", [place for place in compress(count(), stays) if put_returned[place] < NEVER])
    times[0] = array("q", [put_called[place] for place in order])
    times[1] = array("q", [put_returned[place] for place in order])
    last = _numbered(times, len(operations))
    lives = Lifetimes(last, puts, order, takes, empties, pending, *times)
    if any(map(lt, lives.take_returned, lives.put_called)):
        place = next(place for place, end in enumerate(lives.take_returned) if end < lives.put_called[place])
        one, take = lives.put(place), lives.takes[place]
        return Conflict((one, take), f"{render(take.result)} was taken before it was put in")
    return lives


def _twice(puts: Sequence[Operation], order: Sequence[int], takes: Sequence[Operation]) -> Conflict:
    """The first value that was taken again."""
    before: dict[int, Operation] = {}
    for place, take in zip(order, takes, strict=True):
        if place in before:
            return Conflict((puts[place], before[place], take), f"{render(take.result)} was put in once and taken twice")
        before[place] = take
    raise ValueError("each value was taken once")


def _numbered(times: list[Times], size: int) -> int:
    """The last event; these times, if need be, are numbered anew, calls and returns in turns but for the last, which are calls."""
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


def uncovered(begins: Sequence[int], ends: Sequence[int]) -> tuple[list[int], list[int]]:
    """When none of the intervals (begin, end) holds a moment, in order: after which events, and before which later ones.

    Those without extent hold none.  Whichever belong together, after as many ends as begins nothing is held until the next begin.
    """
    extended = [*map(lt, begins, ends)]
    closed = [-1, *sorted(compress(ends, extended))]
    opened = [*sorted(compress(begins, extended)), NEVER]
    free = [*map(lt, closed, opened)]
    return [*compress(closed, free)], [*compress(opened, free)]


def covering(begins: Sequence[int], ends: Sequence[int], low: int, high: int) -> list[int]:
    """A smallest selection of the intervals (begin, end), by their places, that covers all moments between `low` and `high`.

    Raises:
        ValueError: they do not cover them.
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


def empty_conflict(lives: Lifetimes, begins: Sequence[int], ends: Sequence[int]) -> Conflict | None:
    """A finding that the container was empty, while it was not: one during which there always was a value that must have been in it.

    `begins` and `ends` say of each value during which interval it was certainly inside.  Cost: O(n log n).
    """
    if not lives.empties:
        return None
    since, until = uncovered(begins, ends)
    # The last free stretch that began before a finding returned must not have ended before that was called.
    latest = map(bisect_left, repeat(since), lives.empty_returned)
    wrong = [*map(le, map([-1, *until].__getitem__, latest), lives.empty_called)]
    if True not in wrong:
        return None
    at = wrong.index(True)
    called, end = lives.empty_called[at], lives.empty_returned[at]
    inside = covering(begins, ends, called, end)
    members = [lives.put(place) for place in inside]
    members += [lives.takes[place] for place in inside if place < len(lives.takes)]
    return Conflict((*members, lives.empties[at]), "there was a value in it all the time")
