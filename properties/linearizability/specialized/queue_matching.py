"""FIFO queues in which values occur again: a search that does not mind how long the queue is.

A search over states of the queue has to say in which order concurrent enqueues took effect, and learns whether that was right when
their values come out, which may be thousands of operations later.  So this one asks position by position instead: **which enqueue put
the n-th value in, and which dequeue took it?**  What is put in n-th is taken n-th, so both have the same value, and whatever is wrong shows
within a few positions.

**What is allowed.**  Let the pairs (e1, d1), (e2, d2), ... be in the order of their positions, and a dequeue z that found nothing stand
between two of them: all of the pairs before it comes before it, all of the others after it.  Besides, ei comes before ej and di before dj
for i < j, and ei before di.  This and real time make an order if and only if nothing that must come later by it returned before what must
come earlier was called.  (A circle with two steps of real time, from a to b and from c to d, has a shorter one: a returned before d was
called, or c before b.  So one with a single such step is enough.)  At each position that is asked of everything that is left:

- the next enqueue was called before anything that is left returned;
- the next dequeue was called before any dequeue that is left returned;
- a z that stands here was called before anything that is left returned, and all dequeues so far before any enqueue that is left did.

Enqueues that are left in the end stay in the queue, in the order of their calls.  A pending enqueue may be left out, and a pending dequeue
may be left out or have taken whatever was there.

**What need not be tried.**  Of two enqueues of one value that could be next, the one that returned first is next: in any order that takes
the other, the two can change places.  Likewise two dequeues, if that one was also called first or nothing that is left found nothing.
A z stands as early as it can, where it minds nobody.  So the search branches over different values only, and configurations that
failed are remembered: there are as many as positions, times what concurrency allows.

**What is wrong** would take long to find where there are many clients, since everything before it is tried as well.  But values can be
forgotten: in an order of all operations those on some values are an order of theirs, as both halves of a pair have one value.  So if the
search fails or takes long, what it was waiting for is looked at together with each other value.  (Alone they were looked at before:
`repeated_values.py`.)

Cost: O(n log n) with few clients.  The algorithm is ours; `tests/properties/linearizability/test_queue_matching.py` holds it against the
search.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Sequence
from operator import attrgetter, itemgetter
from typing import NamedTuple, TypeAlias

from ...history import Operation, Value
from ...models.queues import Container, FifoQueue
from ...models.unordered_queue import UnorderedQueue
from ..first_invalid_prefix import until
from ..search import Deepest
from .result import NEVER, NONE, Conflict, returned
from .value_projection import Values

__all__ = ["Pairs", "conflict"]

PER_OPERATION, AT_LEAST = 16, 50_000
"""Configurations that are looked at, for each operation and in all, before this gives up."""

FIRST = 2
"""How many for each operation, before values are looked at in twos: an order that is there is mostly found without a wrong turn."""

SOON = (1, 32)
"""How many returns from the first on that was not explained are looked at, before all are."""


def conflict(specification: FifoQueue, operations: Sequence[Operation]) -> Conflict | None:
    """Operations that are wrong together, up to the first return that nothing explains; none if all is right; None if it cannot tell.

    All operations put a value in or take one, and no value by itself is wrong.
    """
    pairs = Pairs(specification, operations)
    if pairs.search(FIRST * len(operations) + 1):
        return NONE
    ends = sorted(one.completed for one in operations if one.completed is not None)
    stuck = bisect_left(ends, pairs.farthest)
    for count in (*SOON, len(ends)):
        known = until(operations, ends[min(stuck + count, len(ends)) - 1], inclusive=True)
        if wrong := _in_twos(specification, Values(specification, known), pairs):
            return _told(specification, wrong)
    found = Pairs(specification, operations).search()
    return None if found is None else NONE if found else _told(specification, operations)


def _in_twos(specification: FifoQueue, values: Values, pairs: Pairs) -> list[Operation]:
    """The operations on two values that are wrong together, one of them of what these pairs were waiting for; none if none were found."""
    left = AT_LEAST
    for value in dict.fromkeys(map(values.of, pairs.waiting())):
        for other in [*values.members]:
            if value is not None and other != value and left > 0:
                both = values.only(value, other)
                if Pairs(specification, both).search() is False:
                    return both
                left -= len(both)
    return []


def _told(specification: FifoQueue, operations: Sequence[Operation]) -> Conflict:
    """What was known of these operations, which are wrong, at the first return that nothing explains."""
    ends = sorted(one.completed for one in operations if one.completed is not None)
    pairs = Pairs(specification, operations)
    pairs.search(FIRST * len(operations))
    # Whoever passes all returns before one explains what was known until then; and what is wrong mostly shows soon.
    low, high, step = bisect_left(ends, pairs.farthest), len(ends) - 1, 1
    while low < high:
        middle = min(low + step, high) - 1 if step else (low + high) // 2
        if Pairs(specification, until(operations, ends[middle], inclusive=True)).search() is not False:
            low, step = middle + 1, 2 * step
        else:
            high, step = middle, 0
    known = until(operations, ends[low], inclusive=True)
    return Conflict(tuple(known), deepest=_deepest(specification, operations, known, ends[low]))


def _deepest(specification: FifoQueue, operations: Sequence[Operation], known: Sequence[Operation], end: int) -> Deepest | None:
    """An order of what had returned before, and the dequeue that it does not explain."""
    pairs = Pairs(specification, until(operations, end, inclusive=False))
    if not pairs.search():
        return None
    named = {one.id: one for one in known}
    stuck = next(one for one in known if one.completed == end)
    placed: list[Operation] = []
    inside: deque[Value] = deque()
    for one in pairs.order():
        if one.id == stuck.id:  # it may have taken something, but not what it says
            break
        placed.append(named[one.id])
        if one.function in specification.puts:
            inside.append(one.argument)
        elif inside:
            inside.popleft()
    done = {one.id for one in placed}
    others = [one for one in known if one.id not in done and one is not stuck]
    first = min(map(returned, others), default=NEVER)
    return Deepest(placed, tuple(inside), stuck, [stuck, *(one for one in others if one.invoked < first)])


class Left(NamedTuple):
    """What is left of operations in the order of their calls: none before `low`, and from there on all but the bits of `gone`."""

    low: int = 0
    gone: int = 0

    def without(self, place: int) -> Left:
        """The same without this one."""
        low, gone = self.low, self.gone | 1 << place - self.low
        while gone & 1:
            low, gone = low + 1, gone >> 1
        return Left(low, gone)


class Configuration(NamedTuple):
    """What is left of enqueues, of dequeues, and of those that found nothing.

    `guesses` has a bit for each pending enqueue that happened, `pending_takes` says how many pending dequeues took something, those that
    were called first; and `latest` when the last dequeue so far was called.
    """

    puts: Left = Left()
    takes: Left = Left()
    empties: Left = Left()
    guesses: int = 0
    pending_takes: int = 0
    latest: int = -1


class _Column:
    """Operations of one kind in the order of their calls, with their times side by side."""

    def __init__(self, operations: Sequence[Operation]) -> None:
        self.operations = operations
        self.calls = [one.invoked for one in operations]
        self.ends = [*map(returned, operations)]

    def first(self, left: Left) -> tuple[int, list[int]]:
        """The first return of those that are left, and which of them were called before it."""
        calls, ends, (low, gone) = self.calls, self.ends, left
        least, found = NEVER, []
        for place in range(low, len(calls)):
            if calls[place] > least:
                break
            if not gone >> place - low & 1:
                found.append(place)
                if ends[place] < least:
                    least = ends[place]
        return least, found


Step: TypeAlias = tuple[Operation, ...]
"""An enqueue with its dequeue, or a finding of nothing alone."""


class Pairs:
    """The search for pairs.  `farthest` is the last return that some configuration waits for."""

    def __init__(self, specification: Container | UnorderedQueue, operations: Sequence[Operation]) -> None:
        ordered = sorted(operations, key=attrgetter("invoked"))
        puts = [one for one in ordered if one.function in specification.puts]
        takes = [one for one in ordered if one.function in specification.takes]
        self._puts = _Column([one for one in puts if one.completed is not None])
        self._takes = _Column([one for one in takes if one.completed is not None and one.result is not None])
        self._empties = _Column([one for one in takes if one.completed is not None and one.result is None])
        self._pending_puts = [one for one in puts if one.completed is None]
        self._pending_by_value: defaultdict[Value, int] = defaultdict(int)
        for place, one in enumerate(self._pending_puts):
            self._pending_by_value[one.argument] |= 1 << place
        self._pending_takes = [one for one in takes if one.completed is None]
        self._looks = AT_LEAST + PER_OPERATION * len(ordered)
        self._path: list[Step] = []
        self._end = Configuration()
        self.farthest = -1
        self._stuck = Configuration()

    def search(self, looks: int | None = None) -> bool | None:
        """True: there is an order; False: there is none; None: it takes more than so many looks to tell."""
        failed: set[Configuration] = set()
        frames: list[tuple[Configuration, int, list[tuple[Step, Configuration]]]] = []
        at = Configuration()
        for _ in range(self._looks if looks is None else looks):
            if at not in failed:
                here = self._emptied(at)
                if here.takes.low == len(self._takes.calls) and here.empties.low == len(self._empties.calls):
                    self._end = here
                    return True
                frames.append((at, len(self._path), self._following(here)))
            while frames and not frames[-1][2]:
                failed.add(frames.pop()[0])
            if not frames:
                return False
            _at, depth, following = frames[-1]
            del self._path[depth:]
            step, at = following.pop()
            self._path.append(step)
        return None

    def _emptied(self, at: Configuration) -> Configuration:
        """The same, after everything that can have found the queue empty here."""
        puts, _open = self._puts.first(at.puts)
        takes, _open = self._takes.first(at.takes)
        while True:
            empties, open_now = self._empties.first(at.empties)
            least = min(puts, takes, empties)
            found = next((place for place in open_now if self._empties.calls[place] <= least and at.latest <= puts), None)
            if found is None:
                if self.farthest < least < NEVER:
                    self.farthest, self._stuck = least, at
                return at
            self._path.append((self._empties.operations[found],))
            at = at._replace(empties=at.empties.without(found))

    def _following(self, at: Configuration) -> list[tuple[Step, Configuration]]:
        """The pairs that can be next, the likeliest last, and what they leave."""
        first_put, open_puts = self._puts.first(at.puts)
        first_take, open_takes = self._takes.first(at.takes)
        first_empty, _open = self._empties.first(at.empties)
        taking = min(first_take, first_empty)
        least = min(first_put, taking)
        givers: dict[Value, int] = {}
        for place in sorted(open_puts, key=self._puts.ends.__getitem__):
            if self._puts.calls[place] <= least:
                givers.setdefault(self._puts.operations[place].argument, place)
        found: list[tuple[Step, Configuration]] = []
        # When the first dequeue of each value was called that could be next.
        called: dict[Value, int] = {}
        for place in sorted(open_takes, key=self._takes.ends.__getitem__):
            take, call = self._takes.operations[place], self._takes.calls[place]
            known = called.get(take.result, NEVER)
            if call > taking or (known < NEVER and (first_empty == NEVER or known < call)):
                continue
            called[take.result] = min(call, known)
            left = at._replace(takes=at.takes.without(place), latest=max(at.latest, call))
            if take.result in givers:
                put = givers[take.result]
                found.append(((self._puts.operations[put], take), left._replace(puts=at.puts.without(put))))
            elif unused := self._pending_by_value.get(take.result, 0) & ~at.guesses:
                bit = unused & -unused
                guess = self._pending_puts[bit.bit_length() - 1]
                if guess.invoked <= least:
                    found.append(((guess, take), left._replace(guesses=at.guesses | bit)))
        if at.pending_takes < len(self._pending_takes):
            take = self._pending_takes[at.pending_takes]
            if take.invoked <= taking:
                left = at._replace(pending_takes=at.pending_takes + 1, latest=max(at.latest, take.invoked))
                for value, put in givers.items():
                    known = called.get(value, NEVER)
                    if known == NEVER or (first_empty < NEVER and take.invoked < known):
                        found.append(((self._puts.operations[put], take), left._replace(puts=at.puts.without(put))))
        return found[::-1]

    def waiting(self) -> list[Operation]:
        """The operations that were open where it came no farther."""
        at = self._stuck
        columns = ((self._puts, at.puts), (self._takes, at.takes), (self._empties, at.empties))
        return [column.operations[place] for column, left in columns for place in column.first(left)[1]]

    def order(self) -> list[Operation]:
        """The operations in the order that was found, those that stay in the queue included."""
        found: list[tuple[int, int, Operation]] = []
        putting = taking = -1
        for put, *takes in self._path:
            if takes:
                putting = max(putting, put.invoked)
                taking = max(taking, putting, takes[0].invoked)
                found += [(putting, len(found), put), (taking, len(found) + 1, takes[0])]
            else:  # it found nothing
                putting = taking = max(putting, taking, put.invoked)
                found.append((putting, len(found), put))
        low, gone = self._end.puts
        for place in range(low, len(self._puts.calls)):
            if not gone >> place - low & 1:
                putting = max(putting, self._puts.calls[place])
                found.append((putting, len(found), self._puts.operations[place]))
        return [one for _moment, _number, one in sorted(found, key=itemgetter(0, 1))]
