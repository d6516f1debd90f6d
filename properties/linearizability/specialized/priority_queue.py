"""Priority queues whose values are all different: linearizable or not in O(n log n).

After the patterns that concern one value (see `lifetimes`) only one thing can be wrong: a value is polled although one of higher
priority is inside.  A value is *certainly inside* from the return of its insert to the call of its poll, for ever if it is never polled.
So a poll of v, which cannot take effect before the insert of v was called, needs a moment at which no value of higher priority is
certainly inside; and one that found nothing needs a moment at which no value is.  That suffices: let each poll take effect at the first
such moment.  A higher value that is polled later than it might have been was delayed by still higher ones, which are certainly inside
until then and so keep v waiting as well.  (Lee & Mathur, OOPSLA 2025, arXiv 2410.04581; LiMo, PLDI 2025, arXiv 2509.17795.)

One sweep in the order of time keeps the values that are certainly inside in a heap.  What a poll asks for is the *lowest* priority that
the first of them had since some moment.  Of the moments at which the first was another than before, only those matter after which
none was as low again; they lie on a stack, where bisection finds the one that is asked for.  That nothing was found is to find a value of
the lowest priority of all.  Values that were polled while others were first stay in the heap until they are first themselves; a second heap
says which these are.  Cost: O(n log n), on what is at hand: neither all values nor all moments are sorted.

Pending polls took values that stay, or nothing.  If all that stay may have stayed, the history is linearizable; if it is not even
without any of them, then not at all, since containers are closed under projection; otherwise this monitor does not decide.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Sequence
from heapq import heappop, heappush
from itertools import chain
from typing import Any

from ...history import Operation, render
from ...models.queues import PriorityQueue
from .repeated_values import refuted
from .result import NONE, Conflict
from .value_intervals import Lifetimes, covering, empty_conflict, lifetimes

__all__ = ["conflict", "disappointed", "first_disappointed"]


def conflict(specification: PriorityQueue, operations: Sequence[Operation], sweeps: Any = None) -> Conflict | None:
    """The first conflict found, one without operations if there is none, None if it cannot tell.

    `sweeps` is the module of that name where it may be used: the answer is the same.
    """
    lives = lifetimes(specification, operations)
    if not isinstance(lives, Lifetimes):
        return refuted(specification, operations, conflict) if lives is None else lives
    try:
        puts = lives.puts
        ranks = _ranks([puts[place].argument for place in lives.order], greatest_first=specification.greatest_first)
    except TypeError:
        return None  # values that do not compare, of which the specification speaks
    find = disappointed if sweeps is None else sweeps.disappointed
    found = _judge(lives, ranks, find)
    if not lives.pending or not lives.staying:
        return found or NONE
    return _judge(lives.without_staying(), ranks, find) if found else NONE


def _ranks(values: Sequence[Any], *, greatest_first: bool) -> Sequence[int]:
    """A number for each value, the less the higher its priority.

    Raises:
        TypeError: values do not compare.
    """
    if {*map(type, values)} <= {int}:
        return [-value for value in values] if greatest_first else values
    ranks = [0] * len(values)
    for rank, place in enumerate(sorted(range(len(values)), key=values.__getitem__, reverse=greatest_first)):
        ranks[place] = rank
    return ranks


def _judge(lives: Lifetimes, ranks: Sequence[int], find: Callable[[Lifetimes, Sequence[int]], int]) -> Conflict | None:
    """As if pending polls had not happened."""
    place = find(lives, ranks)
    if place < 0:
        return None
    begins, ends = lives.put_returned, lives.ends()
    if place >= len(lives.takes):
        return empty_conflict(lives, begins, ends)
    return _explain(lives, begins, ends, [other for other in range(len(begins)) if ranks[other] < ranks[place]], place)


def disappointed(lives: Lifetimes, ranks: Sequence[int]) -> int:
    """The first poll to return that has no moment: its place, or a greater number than any if it found nothing; -1: each has one."""
    events = array("q", [0]) * (lives.last + 2)
    for number, (begin, end) in enumerate(zip(lives.put_returned, lives.ends(), strict=True), 1):
        if begin < end:
            events[begin], events[end] = number, -number
    for number, returned in enumerate(chain(lives.take_returned, lives.empty_returned), len(lives.put_called) + 1):
        events[returned] = number
    polls = [*map(max, lives.put_called, lives.take_called), *lives.empty_called]
    return first_disappointed(events, ranks, len(lives.put_called), polls, len(lives.takes), max(ranks, default=0) + 1)


def first_disappointed(events: Sequence[int], ranks: Sequence[int], values: int, polls: Sequence[int], taken: int, nothing: int) -> int:
    """As `disappointed`; so that it can be compiled (`properties/linearizability/compiled/sweeps.py`), it is given numbers only.

    `events` says what each event is: n if value n - 1 of so many `values` is certainly inside from then on, -n if it is no more, and
    n + 1 + `values` if poll n returned; 0 if it does not matter.  `polls` are the events after which polls may have taken effect: first
    those that `taken` values were given to, then those that found `nothing`, which is greater than all `ranks`.
    """
    inside = [nothing]
    gone = [nothing]
    # The lowest priority that the first value had since each of these moments.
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


def _explain(lives: Lifetimes, begins: Sequence[int], ends: Sequence[int], higher: Sequence[int], place: int) -> Conflict:
    """The value that was polled, and values of higher priority, one of which always was inside."""
    low, high = max(lives.take_called[place], lives.put_called[place]), lives.take_returned[place]
    inside = [higher[at] for at in covering([begins[at] for at in higher], [ends[at] for at in higher], low, high)]
    members = [lives.put(at) for at in inside] + [lives.takes[at] for at in inside if at < len(lives.takes)]
    put, take = lives.put(place), lives.takes[place]
    why = f"there was a value of higher priority than {render(take.result)} in it all the time"
    return Conflict((*members, put, take), why)
