"""Search for a visibility relation, for the isolation levels that need no total order.

Consistent view, parallel snapshot isolation and cursor stability constrain which transactions *see* each other.  Visibility is transitive.
A reader sees the writer that it read from, and the later of two writers of a key sees the earlier.  With sessions, a transaction also sees
its session's earlier transactions.

Visibility must be a partial order, and each read must return the newest visible version.  Equivalently, no cycle has fewer than two `rw`
edges (Adya 1999, section 4.3; Cerone & Gotsman 2016).  Cursor stability requires the newest version only if the reader then writes the key.

The unknown is the order of each key's writers.  If R read `x` from W, and X also wrote `x`:

- If R sees X, then X precedes W.
- If R also wrote `x` and X follows W, then R precedes X.

These rules are applied until nothing changes or a cycle appears.  The remaining order is then guessed, following real time where possible.
If the guess fails, the search picks a guessed pair that contributed to the failure and tries both orders.  The search is complete, because
each branch fixes one more pair.

Cost: visibility is one bit set per transaction, so a pass takes about n^2 / 64 word operations.  The search has a budget.
"""

from collections.abc import Iterator, Sequence
from heapq import heapify, heappop, heappush
from itertools import pairwise
from typing import NamedTuple

from ..history import Value
from .arbitration import INITIAL_WRITER
from .commit_order import LONGEST, LevelSpec
from .paths import trace_path
from .scc import strong_components
from .weak import CommitIndex

__all__ = ["VisibilitySearch"]

MAX_TRANSACTIONS = 20_000
"""The maximum number of transactions.  Larger bit sets would take too much memory."""

WORK, OVERHEAD = 1 << 33, 5_000
"""The search budget in bits (a few seconds of work), and the fixed cost in bits of one transaction in one pass."""

MAX_DEPTH = 300
"""The maximum depth of nested decisions."""

AT_ONCE = 16
"""The maximum number of edges that one rule derives from one read in one pass.  Most others follow by transitivity."""

type Edge = tuple[int, int]


class Read(NamedTuple):
    """A read of `key` from `writer`.  `updates` is True if the reader then wrote the key."""

    reader: int
    key: Value
    writer: int
    updates: bool


class Refuted(NamedTuple):
    """The cause of a conflict: the decided edges that it depends on, and the transactions involved."""

    choices: frozenset[Edge]
    involved: frozenset[int]


class VisibilitySearch:
    """A search for a visibility relation over the transactions `numbers` that satisfies an isolation level."""

    def __init__(self, commits: CommitIndex, promise: LevelSpec, numbers: Sequence[int]) -> None:
        self.commits = commits
        self.promise = promise
        times = commits.history.dependencies
        ends = {number: min(times.completed[number], times.invoked[number] + LONGEST) for number in numbers}
        self.numbers = sorted(numbers, key=lambda number: times.invoked[number] + ends[number])
        places = {number: place for place, number in enumerate(self.numbers)}
        self._successors: list[list[int]] = [[] for _ in self.numbers]
        self._writers: dict[Value, int] = {}
        self._reads: list[Read] = []
        self._trail: list[Edge] = []  # derived and decided edges, in order
        self._needs: dict[Edge, tuple[int, Edge | None]] = {}  # per edge: its trail index and premise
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
            changed = (
                {one for one in commits.history.external_reads(number, early=True) if one[0] in written} if commits.reads[number] else ()
            )
            for key, writer in dict.fromkeys(commits.reads[number]):
                if writer == INITIAL_WRITER or writer in places:
                    seen = INITIAL_WRITER if writer == INITIAL_WRITER else places[writer]
                    self._reads.append(Read(place, key, seen, (key, writer) in changed))
                    if seen != INITIAL_WRITER:
                        self._successors[seen].append(place)
        for one, other in commits.versions:
            if one in places and other in places:
                self._successors[places[one]].append(places[other])
        if promise.updates:
            self._reads = [read for read in self._reads if read.updates]

    def is_satisfiable(self) -> bool | None:
        """Return whether a valid relation exists, or None if the search exceeds its limits."""
        return self._search_from_depth() if len(self.numbers) <= MAX_TRANSACTIONS else None

    def conflicting_transactions(self) -> list[int]:
        """Return a subset of the transactions that has no valid relation.  Call this after `is_satisfiable` returns False."""
        return sorted(self.numbers[place] for place in self._refuted.involved)

    def _search_from_depth(self, deep: int = 0) -> bool | None:
        """Search from the current edges at decision depth `deep`.  On returning False, leave the cause in `_refuted`."""
        before, length = self._propagate_rules(), len(self._trail)
        if before is None:
            return False
        guessed = self._try_guess(before)
        if guessed is None:
            return True
        found = Refuted(frozenset(), frozenset(guessed))
        for edge in (guessed[::-1], guessed):
            if self._spent > WORK or deep == MAX_DEPTH:
                return None
            self._add_edge(edge, None)
            possible = self._search_from_depth(deep + 1)
            self._undo_edges(length)
            if possible is not False:
                return possible
            if edge not in self._refuted.choices:  # the conflict does not depend on this decision
                return False
            found = Refuted(found.choices | self._refuted.choices - {edge}, found.involved | self._refuted.involved)
        self._refuted = found
        return False

    # -- propagation ------------------------------------------------------------------------------------

    def _propagate_rules(self) -> list[int] | None:
        """Apply the rules to a fixed point.  Return each transaction's visible set as bits, or None if there is a cycle."""
        while True:
            closure = self._compute_closure()
            if closure is None:
                return None
            before, after = closure
            found = dict(self._derive_edges(before, after))
            if not found:
                return before
            for edge, need in found.items():
                self._add_edge(edge, need)

    def _compute_closure(self) -> tuple[list[int], list[int]] | None:
        """Return the ancestors and descendants of each transaction as bit sets, or None if there is a cycle."""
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
            self._analyse_conflict()
            return None
        for place in reversed(order):
            for target in successors[place]:
                after[place] |= after[target] | 1 << target
        return before, after

    def _derive_edges(self, before: Sequence[int], after: Sequence[int]) -> Iterator[tuple[Edge, Edge]]:
        """Yield each newly derivable edge with its premise, a pair in which the first transaction is visible to the second."""
        for reader, key, writer, updates in self._reads:
            others = self._writers[key] & ~(1 << reader) if key in self._writers else 0
            if writer == INITIAL_WRITER:
                for other in _set_bits(before[reader] & others):
                    yield (reader, other), (other, reader)
                for other in _set_bits(others & ~after[reader]) if updates else ():
                    yield (reader, other), (reader, reader)
                continue
            others &= ~(1 << writer)
            for other in _set_bits(before[reader] & others & ~before[writer]):
                yield (other, writer), (other, reader)
            for other in _set_bits(after[writer] & others & ~after[reader]) if updates else ():
                yield (reader, other), (writer, other)

    def _add_edge(self, edge: Edge, need: Edge | None) -> None:
        self._needs[edge] = len(self._trail), need
        self._trail.append(edge)
        self._successors[edge[0]].append(edge[1])

    def _undo_edges(self, length: int) -> None:
        while len(self._trail) > length:
            source, target = self._trail.pop()
            self._successors[source].pop()
            del self._needs[source, target]

    # -- guessing ---------------------------------------------------------------------------------------

    def _try_guess(self, before: Sequence[int]) -> Edge | None:
        """Guess the remaining order.  Return None if the guess is valid, or else a guessed edge that contributed to its failure."""
        length = len(self._trail)
        rows = self._guess_writer_order()
        for row in rows.values():
            for edge in pairwise(row):
                if edge not in self._needs and not before[edge[1]] >> edge[0] & 1:
                    self._add_edge(edge, None)
        closure = self._compute_closure()
        assert closure is not None, "a guess never contradicts the known edges"
        found = None
        for reader, key, writer, _updates in self._reads:
            wrong = closure[0][reader] & self._writers.get(key, 0) & ~(1 << reader)
            if writer != INITIAL_WRITER:
                wrong &= ~(1 << writer) & ~closure[0][writer]
            if wrong:
                other = next(_set_bits(wrong))
                row = rows[key]
                passed = row[row.index(writer) if writer != INITIAL_WRITER else row.index(other) : row.index(other) + 1]
                path = [*pairwise(passed), *self._shortest_path(other, reader, len(self._trail))]
                found = next(edge for edge in reversed(path) if edge in self._needs and self._needs[edge][0] >= length)
                break
        self._undo_edges(length)
        return found

    def _guess_writer_order(self) -> dict[Value, list[int]]:
        """Return an order of each key's writers that respects the known edges and otherwise follows real time.

        Where possible, a read-modify-write directly follows the writer that it read from.
        """
        written = [self.commits.writes[number] for number in self.numbers]
        changing = {(read.key, read.writer): read.reader for read in self._reads if read.updates}
        latest: dict[Value, int] = dict.fromkeys(self._writers, INITIAL_WRITER)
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
            else:  # every ready transaction is held back, so the guess will fail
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

    # -- conflict analysis ------------------------------------------------------------------------------

    def _analyse_conflict(self) -> None:
        """Store in `_refuted` the decisions and transactions on which a cycle depends."""
        component = min((one for one in strong_components(self._successors) if len(one) > 1), key=len)
        start = min(component)
        among = frozenset(component)
        first = next(target for target in self._successors[start] if target in among)
        needed = dict.fromkeys([(start, first), *self._shortest_path(first, start, len(self._trail))])
        choices = set()
        left = [*needed]
        while left:
            edge = left.pop()
            when, need = self._needs.get(edge, (0, edge))
            if need is None:
                choices.add(edge)
            elif need != edge:
                new = dict.fromkeys(one for one in self._shortest_path(*need, when) if one not in needed)
                needed.update(new)
                left += new
        seen = (place for edge in needed for place in (*edge, *(self._needs.get(edge, (0, None))[1] or ())))
        self._refuted = Refuted(frozenset(choices), frozenset(seen))

    def _shortest_path(self, start: int, end: int, when: int) -> list[Edge]:
        """Return the edges of a shortest path from `start` to `end`, using only edges added before trail index `when`."""
        parents = {start: start}  # `find_parents` would test every edge, which takes twice as long
        found = [start]
        for place in found:
            if end in parents:
                break
            for target in self._successors[place]:
                if target not in parents and self._needs.get((place, target), (-1, None))[0] < when:
                    parents[target] = place
                    found.append(target)
        return [] if start == end else list(pairwise(trace_path(parents, start, end)))


def _set_bits(bits: int) -> Iterator[int]:
    """Yield the indices of the set bits, highest first, up to `AT_ONCE` of them."""
    for _ in range(AT_ONCE):
        if not bits:
            return
        place = bits.bit_length() - 1
        yield place
        bits ^= 1 << place
