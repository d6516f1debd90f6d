"""The question whether some transactions can have seen each other as a level promises that has no single order for all of them.

Consistent view, parallel snapshot isolation and cursor stability do not ask that transactions fit into one order.  They ask who **saw**
whom: whoever read something of another, or of somebody who saw it; of two that wrote the same key the later one the earlier; and
with sessions, each transaction those before it.  That must be an order, if only a partial one, and what somebody read must be the newest
that he saw.  (Adya 1999, section 4.3; Cerone & Gotsman 2016: no cycle has fewer than two `rw` edges.)  Cursor stability asks the latter
only of those who then write the key.

What has to be found is the order of those who wrote the same key.  Where R read `x` as W left it, and X wrote `x` too,

- if R saw X, X came before W;
- if R wrote `x` as well and X came after W, R came before X.

What follows so is put down until nothing new does, or until somebody would have seen himself.  Then the rest is guessed, in the order of
time as far as possible.  If the guess is right, there is an order.  Else two that it put in order without need, and that are part of what
is wrong with it, are tried in both orders.

**It is complete**, since each step leaves one pair less.  Who saw whom is a set of bits per transaction, so a pass takes n^2 / 64 steps in
all, which are quick; there is a budget of them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from heapq import heapify, heappop, heappush
from itertools import pairwise
from typing import NamedTuple, TypeAlias

from ..history import Value
from .arbitration import BEGINNING
from .commit_order import LONGEST, Promise
from .scc import strong_components
from .weak import Commits

__all__ = ["Sights"]

MOST = 20_000
"""Transactions up to which this is tried: the bits of more take too much memory."""

WORK, OVERHEAD = 1 << 33, 5_000
"""Bits that may be looked at before this gives up, some seconds, and those that a transaction counts as in each pass."""

DEEPEST = 300
"""How many choices may depend on each other."""

AT_ONCE = 16
"""How many conclusions from one read are drawn in one pass: most others follow from them."""

Edge: TypeAlias = tuple[int, int]


class Read(NamedTuple):
    """Who read which key from whom; `updates` if he then wrote it."""

    reader: int
    key: Value
    writer: int
    updates: bool


class Refuted(NamedTuple):
    """Why something cannot be: edges that were tried and not concluded, and who is involved."""

    choices: frozenset[Edge]
    involved: frozenset[int]


class Sights:
    """Some transactions, by their numbers, and whether they can have seen each other as was promised."""

    def __init__(self, commits: Commits, promise: Promise, numbers: Sequence[int]) -> None:
        self.commits = commits
        self.promise = promise
        times = commits.history.dependencies
        ends = {number: min(times.completed[number], times.invoked[number] + LONGEST) for number in numbers}
        self.numbers = sorted(numbers, key=lambda number: times.invoked[number] + ends[number])
        places = {number: place for place, number in enumerate(self.numbers)}
        self._successors: list[list[int]] = [[] for _ in self.numbers]
        self._writers: dict[Value, int] = {}
        self._reads: list[Read] = []
        self._trail: list[Edge] = []  # what was put down beyond what is known
        self._needs: dict[Edge, tuple[int, Edge | None]] = {}  # of each: after how many others, and who had to have been seen by whom
        self._spent = 0
        self._refuted = Refuted(frozenset(), frozenset())
        last: dict[int, int] = {}
        for number in sorted(numbers):
            place, session = places[number], commits.sessions[number]
            if promise.sessions and session in last:
                self._successors[last[session]].append(place)
            last[session] = place
            written = commits.writes[number]
            for key in written:
                self._writers[key] = self._writers.get(key, 0) | 1 << place
            changed = {one for one in commits.history.observed(number, early=True) if one[0] in written} if commits.reads[number] else ()
            for key, writer in dict.fromkeys(commits.reads[number]):
                if writer == BEGINNING or writer in places:
                    seen = BEGINNING if writer == BEGINNING else places[writer]
                    self._reads.append(Read(place, key, seen, (key, writer) in changed))
                    if seen != BEGINNING:
                        self._successors[seen].append(place)
        for one, other in commits.versions:
            if one in places and other in places:
                self._successors[places[one]].append(places[other])
        if promise.updates:
            self._reads = [read for read in self._reads if read.updates]

    def possible(self) -> bool | None:
        """Whether they can; None if that is not known within the budget."""
        return self._decide() if len(self.numbers) <= MOST else None

    def involved(self) -> list[int]:
        """If they cannot: transactions that cannot among themselves."""
        return sorted(self.numbers[place] for place in self._refuted.involved)

    def _decide(self, deep: int = 0) -> bool | None:
        """The same, given what was put down, and so many choices; if they cannot, `_refuted` says what that needs."""
        before, length = self._conclude(), len(self._trail)
        if before is None:
            return False
        doubtful = self._doubtful(before)
        if doubtful is None:
            return True
        found = Refuted(frozenset(), frozenset(doubtful))
        for edge in (doubtful[::-1], doubtful):
            if self._spent > WORK or deep == DEEPEST:
                return None
            self._put(edge, None)
            possible = self._decide(deep + 1)
            self._take_back(length)
            if possible is not False:
                return possible
            if edge not in self._refuted.choices:  # then it is wrong whatever comes first
                return False
            found = Refuted(found.choices | self._refuted.choices - {edge}, found.involved | self._refuted.involved)
        self._refuted = found
        return False

    # -- what follows -----------------------------------------------------------------------------------

    def _conclude(self) -> list[int] | None:
        """For each transaction the bits of those that it saw, once nothing new follows; None if one would have seen itself."""
        while True:
            closure = self._closure()
            if closure is None:
                return None
            before, after = closure
            found = dict(self._further(before, after))
            if not found:
                return before
            for edge, need in found.items():
                self._put(edge, need)

    def _closure(self) -> tuple[list[int], list[int]] | None:
        """Whom each saw, and who saw each."""
        successors = self._successors
        count = len(successors)
        self._spent += count * (count + OVERHEAD)
        waiting = [0] * count
        for targets in successors:
            for target in targets:
                waiting[target] += 1
        order = [place for place, others in enumerate(waiting) if not others]
        before, after = [0] * count, [0] * count
        for place in order:
            seen = before[place] | 1 << place
            for target in successors[place]:
                before[target] |= seen
                waiting[target] -= 1
                if not waiting[target]:
                    order.append(target)
        if len(order) < count:
            self._blame()
            return None
        for place in reversed(order):
            for target in successors[place]:
                after[place] |= after[target] | 1 << target
        return before, after

    def _further(self, before: Sequence[int], after: Sequence[int]) -> Iterator[tuple[Edge, Edge]]:
        """Edges that are not known yet, each with who must have been seen by whom for it to follow."""
        for reader, key, writer, updates in self._reads:
            others = self._writers[key] & ~(1 << reader) if key in self._writers else 0
            if writer == BEGINNING:
                for other in _places(before[reader] & others):
                    yield (reader, other), (other, reader)
                for other in _places(others & ~after[reader]) if updates else ():
                    yield (reader, other), (reader, reader)
                continue
            others &= ~(1 << writer)
            for other in _places(before[reader] & others & ~before[writer]):
                yield (other, writer), (other, reader)
            for other in _places(after[writer] & others & ~after[reader]) if updates else ():
                yield (reader, other), (writer, other)

    def _put(self, edge: Edge, need: Edge | None) -> None:
        self._needs[edge] = len(self._trail), need
        self._trail.append(edge)
        self._successors[edge[0]].append(edge[1])

    def _take_back(self, length: int) -> None:
        while len(self._trail) > length:
            source, target = self._trail.pop()
            self._successors[source].pop()
            del self._needs[source, target]

    # -- what is guessed --------------------------------------------------------------------------------

    def _doubtful(self, before: Sequence[int]) -> Edge | None:
        """Two of which the guess put one before the other, and which may be why it is wrong; None if it is right."""
        length = len(self._trail)
        rows = self._guess()
        for row in rows.values():
            for edge in pairwise(row):
                if edge not in self._needs and not before[edge[1]] >> edge[0] & 1:
                    self._put(edge, None)
        closure = self._closure()
        assert closure is not None, "a guess goes with what is known"
        found = None
        for reader, key, writer, _updates in self._reads:
            wrong = closure[0][reader] & self._writers.get(key, 0) & ~(1 << reader)
            if writer != BEGINNING:
                wrong &= ~(1 << writer) & ~closure[0][writer]
            if wrong:
                other = next(_places(wrong))
                row = rows[key]
                passed = row[row.index(writer) if writer != BEGINNING else row.index(other) : row.index(other) + 1]
                way = [*pairwise(passed), *self._way(other, reader, len(self._trail))]
                found = next(edge for edge in reversed(way) if edge in self._needs and self._needs[edge][0] >= length)
                break
        self._take_back(length)
        return found

    def _guess(self) -> dict[Value, list[int]]:
        """Who wrote each key, in an order that goes with what is known, and with time.

        Who changes what he read comes next after who wrote that, if that can be.
        """
        written = [self.commits.writes[number] for number in self.numbers]
        changing = {(read.key, read.writer): read.reader for read in self._reads if read.updates}
        latest: dict[Value, int] = dict.fromkeys(self._writers, BEGINNING)
        rows: dict[Value, list[int]] = {key: [] for key in self._writers}
        waiting = [0] * len(written)
        for targets in self._successors:
            for target in targets:
                waiting[target] += 1
        ready = [place for place, others in enumerate(waiting) if not others]
        held: list[int] = []
        while ready or held:
            if ready:
                place = heappop(ready)
                if any(changing.get((key, latest[key]), place) != place for key in written[place]):
                    held.append(place)
                    continue
            else:  # nobody can, so the guess will be wrong
                place = min(held)
                held.remove(place)
            for key in written[place]:
                latest[key] = place
                rows[key].append(place)
            for target in self._successors[place]:
                waiting[target] -= 1
                if not waiting[target]:
                    heappush(ready, target)
            if written[place] and held:
                ready += held
                held.clear()
                heapify(ready)
        return rows

    # -- why not ----------------------------------------------------------------------------------------

    def _blame(self) -> None:
        """Put down what a circle needs."""
        component = min((one for one in strong_components(self._successors) if len(one) > 1), key=len)
        start = min(component)
        among = frozenset(component)
        first = next(target for target in self._successors[start] if target in among)
        needed = dict.fromkeys([(start, first), *self._way(first, start, len(self._trail))])
        choices = set()
        left = [*needed]
        while left:
            edge = left.pop()
            when, need = self._needs.get(edge, (0, edge))
            if need is None:
                choices.add(edge)
            elif need != edge:
                new = dict.fromkeys(one for one in self._way(*need, when) if one not in needed)
                needed.update(new)
                left += new
        seen = (place for edge in needed for place in (*edge, *(self._needs.get(edge, (0, None))[1] or ())))
        self._refuted = Refuted(frozenset(choices), frozenset(seen))

    def _way(self, start: int, end: int, when: int) -> list[Edge]:
        """Edges of a shortest way from one to another, of those that were known before so many had been put down."""
        came = {start: start}
        found = [start]
        for place in found:
            if end in came:
                break
            for target in self._successors[place]:
                if target not in came and self._needs.get((place, target), (-1, None))[0] < when:
                    came[target] = place
                    found.append(target)
        way: list[Edge] = []
        while end != start:
            way.append((came[end], end))
            end = came[end]
        return way[::-1]


def _places(bits: int) -> Iterator[int]:
    """The places of some bits, the last ones first, at most `AT_ONCE`."""
    for _ in range(AT_ONCE):
        if not bits:
            return
        place = bits.bit_length() - 1
        yield place
        bits ^= 1 << place
