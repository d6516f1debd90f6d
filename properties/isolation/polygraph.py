"""Search for an order of events in which every read returns the latest version, or prove that none exists.

A *polygraph* (Papadimitriou 1979) is a graph plus constraints, each of which requires one of two edges.  The nodes here are the begin and
commit events of transactions.  Two versions V and W of a key give these constraints:

- Each reader of V began before W committed, or W committed before V's writer began.
- One of the two committed before the other's writer began.

There are too many constraints to list, so they are generated lazily.  The solver maintains a total order of the events
(`topological_order.py`).  For each version, leftmost first, it tests whether the key's next version commits too early: before a reader, or
with overlapping writers.  If so, it adds one of the two edges.

If both edges would close a cycle, the solver learns from the conflict as a SAT solver does (Marques-Silva & Sakallah 1996, first unique
implication point).  It backjumps to the second-latest relevant decision and reverses the latest relevant edge.

The search is complete.  If no constraint is violated, the current order is a solution.  If a conflict depends on no decision, no order
exists.  The search terminates because every backjump derives a new edge from fewer decisions, and edges are finite.

Cobra (Tan et al., OSDI 2020) and PolySI (Huang et al., VLDB 2023) also check histories with polygraphs, but pass all constraints to a
solver.

Cost: a few dozen events examined per version if there is little backtracking.  The problem is NP-complete, so the search has a budget.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Hashable, Iterable
from collections.abc import Sequence as Row
from itertools import pairwise
from typing import NamedTuple

from .topological_order import TopologicalOrder

__all__ = ["NOBODY", "Polygraph", "Version"]

NOBODY = -1

HINT_BUDGET = 100
"""The number of steps per event after which decisions follow the current order instead of the hints."""

type Edge = tuple[int, int]


class Version(NamedTuple):
    """A version of a key: its writer's begin and commit events (`NOBODY` for the initial version), and its readers' begin events."""

    key: Hashable
    begin: int
    commit: int
    readers: Row[int]


class Proof:
    """A node of a proof: the events that it uses and the proofs from which it was derived."""

    __slots__ = ("events", "sources")

    def __init__(self, events: Iterable[int], sources: Iterable[Proof] = ()) -> None:
        self.events = (*events,)
        self.sources = (*sources,)


class AddedEdge:
    """An edge that the solver added, with its trail index (`place`), decision `level` and antecedents (`because`).

    A decision has no `proof`.  An edge that depends on no decision is `is_unconditional` and is never undone.
    """

    __slots__ = ("because", "edge", "level", "place", "proof")

    def __init__(self, edge: Edge, place: int, level: int, because: tuple[AddedEdge, ...], proof: Proof | None) -> None:
        self.edge = edge
        self.place = place
        self.level = level
        self.because = because
        self.proof = proof

    @property
    def is_unconditional(self) -> bool:
        """True if the edge depends on no decision."""
        return self.proof is not None and not self.because


class Polygraph:
    """A solver over events with known `successors`, estimated times (`hints`) and the `versions` of all keys."""

    def __init__(self, successors: list[list[int]], hints: Row[int], versions: Row[Version]) -> None:
        self.order = TopologicalOrder(successors, hints)
        self.proof = Proof(self.order.circle)
        """The proof that no order exists, after `solve` returns False."""
        self._hints = hints
        self._versions = versions
        self._edges: dict[Edge, AddedEdge] = {}
        self._trail: list[AddedEdge] = []  # the added edges that are not certain
        self._decisions: list[int] = []  # the trail length before each decision
        self._reads: list[tuple[int, ...]] = [()] * len(successors)  # per event: the versions read at this begin
        self._writes: list[tuple[int, ...]] = [()] * len(successors)  # per event: the versions written at this commit
        self._begins: list[tuple[int, ...]] = [()] * len(successors)  # per event: the versions whose writer begins here
        self._commit_positions: dict[Hashable, list[int]] = {}  # per key: the sorted positions of its commits
        self._numbers: dict[tuple[Hashable, int], int] = {}  # version number by key and commit event
        places = self.order.places
        for number, (key, begin, commit, readers) in enumerate(versions):
            self._numbers[key, commit] = number
            line = self._commit_positions.setdefault(key, [])
            if commit != NOBODY:
                line.append(places[commit])
                self._writes[commit] += (number,)
                if begin != commit:
                    self._begins[begin] += (number,)
            for reader in readers:
                self._reads[reader] += (number,)
        for line in self._commit_positions.values():
            line.sort()
        self._waiting = bytearray(len(versions))
        self._queue: list[int] = []  # a stack of versions to check
        for number in sorted(range(len(versions)), key=lambda number: -self._commit_position(versions[number].commit)):
            self._enqueue(number)

    def solve(self, budget: int) -> bool | None:
        """Return True if `order.events` is a solution, False if none exists, or None after examining `budget` events."""
        if self.order.circle:
            return False
        while self._queue:
            number = self._queue.pop()
            self._waiting[number] = 0
            wanted = self._violated_constraint(self._versions[number])
            if wanted is not None:
                self._enqueue(number)
                if not self._add_either_edge(*wanted):
                    return False
                if self.order.steps > budget:
                    return None
        return True

    def proof_events(self) -> set[int]:
        """Return the events that the proof uses."""
        found = {self.proof: None}
        todo = [self.proof]
        for proof in todo:
            todo += [source for source in dict.fromkeys(proof.sources) if source not in found]
            found.update(dict.fromkeys(proof.sources))
        return {event for proof in found for event in proof.events}

    # -- violated constraints ---------------------------------------------------------------------------

    def _enqueue(self, number: int) -> None:
        if not self._waiting[number]:
            self._waiting[number] = 1
            self._queue.append(number)

    def _commit_position(self, commit: int) -> int:
        return NOBODY if commit == NOBODY else self.order.places[commit]

    def _violated_constraint(self, version: Version) -> tuple[Edge, Edge | None] | None:
        """Return the alternative edges of a constraint that the key's next version violates, or None if it violates none."""
        key, begin, commit, readers = version
        places = self.order.places
        line = self._commit_positions[key]
        place = self._commit_position(commit)
        at = bisect_right(line, place)
        if at == len(line):
            return None
        other = self.order.events[line[at]]
        if readers:
            latest = max(readers, key=places.__getitem__)
            if places[latest] > line[at]:
                return (latest, other), None if commit == NOBODY else (other, begin)
        if commit != NOBODY:
            started = self._versions[self._numbers[key, other]].begin
            if places[started] < place:
                return (commit, started), (other, begin)
        return None

    def _update_positions(self, moved: list[tuple[int, int]]) -> None:
        """Update the commit positions after events moved, and queue the affected versions."""
        versions, lines, places, writes = self._versions, self._commit_positions, self.order.places, self._writes
        changed = [(lines[versions[number].key], event, before) for event, before in moved for number in writes[event]]
        for line, _event, before in changed:
            del line[bisect_left(line, before)]
        for line, event, _before in changed:
            insort(line, places[event])
        others: list[int] = []
        for event, before in moved:
            if places[event] > before:
                others += self._reads[event]
            for number in (*writes[event], *self._begins[event]):
                key, _begin, commit, _readers = versions[number]
                line = lines[key]
                at = bisect_left(line, places[commit])
                others += number, self._numbers[key, self.order.events[line[at - 1]] if at else NOBODY]
        for number in others:
            if not self._waiting[number]:
                self._enqueue(number)

    # -- decisions and conflicts ------------------------------------------------------------------------

    def _add_either_edge(self, one: Edge, other: Edge | None) -> bool:
        """Add one of two alternative edges.  Return False if that proves that no order exists."""
        way = self.order.find_path(one[1], one[0])
        if other is None:
            return self._resolve_conflict(*self._explain_paths([way], one)) if way else self._add_edge(one, (), Proof(one))
        back = self.order.find_path(other[1], other[0])
        if way and back:
            return self._resolve_conflict(*self._explain_paths([way, back], ()))
        if way or back:
            return self._add_edge(other if way else one, *self._explain_paths([way or back or []], (*one, *other)))
        self._decisions.append(len(self._trail))
        return self._add_edge(one if self._prefer_first(one, other) else other, (), None)

    def _prefer_first(self, one: Edge, other: Edge) -> bool:
        """Return True if `one` should be tried first, because it agrees better with the hints or the current order."""
        when = self._hints if self.order.steps < HINT_BUDGET * len(self._hints) else self.order.places
        return when[one[0]] - when[one[1]] <= when[other[0]] - when[other[1]]

    def _add_edge(self, edge: Edge, because: tuple[AddedEdge, ...], proof: Proof | None) -> bool:
        found = AddedEdge(edge, len(self._trail), len(self._decisions), because, proof)
        self._edges[edge] = found
        if not found.is_unconditional:
            self._trail.append(found)
        self._update_positions(self.order.add_edge(*edge))
        return True

    def _explain_paths(self, ways: Iterable[Row[int]], events: Iterable[int]) -> tuple[tuple[AddedEdge, ...], Proof]:
        """Return the edges on the paths `ways` that depend on decisions, and a proof that covers the other edges."""
        because: dict[AddedEdge, None] = {}
        sources = []
        seen = [*events]
        for way in ways:
            seen += way
            for edge in pairwise(way):
                put = self._edges.get(edge)
                if put is None:
                    continue
                if put.is_unconditional and put.proof is not None:
                    sources.append(put.proof)
                else:
                    because[put] = None
        return (*because,), Proof(seen, sources)

    def _resolve_conflict(self, reasons: Iterable[AddedEdge], proof: Proof) -> bool:
        """Resolve a conflict among `reasons` by backjumping and reversing the latest relevant edge.  Return False if no order exists."""
        because = {put.place: put for put in reasons}
        sources = [proof]
        while because:
            last = because.pop(max(because))
            alone = all(put.level < last.level for put in because.values())
            if last.proof is not None and not (alone and any(put.level == last.level for put in last.because)):
                sources.append(last.proof)
                because.update((put.place, put) for put in last.because)
                continue
            self._backjump(max((put.level for put in because.values()), default=0))
            source, target = last.edge
            proof = Proof((), sources)
            way = self.order.find_path(source, target)
            if not way:
                return self._add_edge((target, source), (*because.values(),), proof)
            more, also = self._explain_paths([way], ())
            because.update((put.place, put) for put in more)
            sources = [proof, also]
        self.proof = Proof((), sources)
        return False

    def _backjump(self, level: int) -> None:
        """Keep the first `level` decisions, and undo every uncertain edge from the next decision on."""
        if level < len(self._decisions):
            length = self._decisions[level]
            for put in reversed(self._trail[length:]):
                self.order.take_back(*put.edge)
                del self._edges[put.edge]
            del self._trail[length:], self._decisions[level:]
