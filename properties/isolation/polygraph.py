"""Orders of events in which everybody reads the latest version, and the proof where there is none.

A **polygraph** (Papadimitriou 1979) is a graph with alternatives: what is known to come before what, and of other edges that one of two
is needed.  Here they are between events, the beginnings and commits of transactions, which may be one event.  For two versions of a key

- who read the one began before the other was committed, or the other was committed before whoever wrote the one began;
- one was committed before whoever wrote the other began.

There are too many alternatives to write them all down.  So an order of all events is kept (`topological_order.py`), and of each version,
the
leftmost first, it is asked whether the next of its key stands where it must not: before a reader, or in the middle of a transaction.
Then one of the two edges is put down.  If neither can be, as its target already leads to its source, the edges on these ways that
somebody chose cannot all be right.  That is learnt as solvers do it (Marques-Silva & Sakallah 1996: the first implication point): the
choices since the last but one that matters are taken back, and the last edge that matters is turned round, since of two events one comes
first.

**It is complete.**  If nothing stands wrong, the order is one that was asked for.  If an edge would have to be turned round and depends
on no choice, there is no order: each conclusion follows from known edges, alternatives of which one must hold, and earlier conclusions.
And it ends: whenever something is taken back, fewer choices have at least one more conclusion, and there are finitely many edges.

Systems that check recorded histories by polygraphs are Cobra (Tan et al., OSDI 2020) and PolySI (Huang et al., VLDB 2023), which hand all
alternatives to a solver.  Cost: where little has to be taken back, some dozens of events per version are looked at; the problem is
NP-complete, so there is a budget.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Hashable, Iterable
from collections.abc import Sequence as Row
from itertools import pairwise
from typing import NamedTuple, TypeAlias

from .topological_order import Sequence

__all__ = ["NOBODY", "Polygraph", "Version"]

NOBODY = -1

TRUST = 100
"""How many events may be looked at, for each there is, before hints are taken to lead nowhere."""

Edge: TypeAlias = tuple[int, int]


class Version(NamedTuple):
    """What was written to a key: when its writer began and committed (`NOBODY`: it was there in the beginning), when its readers began."""

    key: Hashable
    begin: int
    commit: int
    readers: Row[int]


class Proof:
    """Why something holds: events on which it depends, and what it was concluded from."""

    __slots__ = ("events", "sources")

    def __init__(self, events: Iterable[int], sources: Iterable[Proof] = ()) -> None:
        self.events = (*events,)
        self.sources = (*sources,)


class Put:
    """An edge that was put down: the how-manieth, after how many choices, because of which others, and why.

    A choice has no `proof`; what depends on no choice is `certain`, and never taken back.
    """

    __slots__ = ("because", "edge", "level", "place", "proof")

    def __init__(self, edge: Edge, place: int, level: int, because: tuple[Put, ...], proof: Proof | None) -> None:
        self.edge = edge
        self.place = place
        self.level = level
        self.because = because
        self.proof = proof

    @property
    def certain(self) -> bool:
        """True if it depends on no choice."""
        return self.proof is not None and not self.because


class Polygraph:
    """Events with the `successors` that are known, `hints` when each may have been, and all versions of all keys."""

    def __init__(self, successors: list[list[int]], hints: Row[int], versions: Row[Version]) -> None:
        self.order = Sequence(successors, hints)
        self.proof = Proof(self.order.circle)
        """Of there being no order, once that is known."""
        self._hints = hints
        self._versions = versions
        self._edges: dict[Edge, Put] = {}
        self._trail: list[Put] = []  # all that are not certain
        self._choices: list[int] = []  # how long the trail was before each
        self._reads: list[tuple[int, ...]] = [()] * len(successors)  # per event: which versions a transaction read that began then,
        self._writes: list[tuple[int, ...]] = [()] * len(successors)  # wrote that committed then,
        self._begins: list[tuple[int, ...]] = [()] * len(successors)  # or will write
        self._lines: dict[Hashable, list[int]] = {}  # per key: places of the commits that wrote it
        self._numbers: dict[tuple[Hashable, int], int] = {}  # versions by key and commit
        places = self.order.places
        for number, (key, begin, commit, readers) in enumerate(versions):
            self._numbers[key, commit] = number
            line = self._lines.setdefault(key, [])
            if commit != NOBODY:
                line.append(places[commit])
                self._writes[commit] += (number,)
                if begin != commit:
                    self._begins[begin] += (number,)
            for reader in readers:
                self._reads[reader] += (number,)
        for line in self._lines.values():
            line.sort()
        self._waiting = bytearray(len(versions))
        self._queue: list[int] = []  # versions to look at, the next one last
        for number in sorted(range(len(versions)), key=lambda number: -self._place(versions[number].commit)):
            self._ask(number)

    def solve(self, budget: int) -> bool | None:
        """True: `order.events` is an order.  False: there is none.  None: not known after looking at so many events."""
        if self.order.circle:
            return False
        while self._queue:
            number = self._queue.pop()
            self._waiting[number] = 0
            wanted = self._wanted(self._versions[number])
            if wanted is not None:
                self._ask(number)
                if not self._settle(*wanted):
                    return False
                if self.order.steps > budget:
                    return None
        return True

    def involved(self) -> set[int]:
        """The events that the proof needs."""
        found = {self.proof: None}
        todo = [self.proof]
        for proof in todo:
            todo += [source for source in dict.fromkeys(proof.sources) if source not in found]
            found.update(dict.fromkeys(proof.sources))
        return {event for proof in found for event in proof.events}

    # -- what stands wrong ------------------------------------------------------------------------------

    def _ask(self, number: int) -> None:
        if not self._waiting[number]:
            self._waiting[number] = 1
            self._queue.append(number)

    def _place(self, commit: int) -> int:
        return NOBODY if commit == NOBODY else self.order.places[commit]

    def _wanted(self, version: Version) -> tuple[Edge, Edge | None] | None:
        """Edges of which one is needed, as the version after this one stands wrong; None if it does not."""
        key, begin, commit, readers = version
        places = self.order.places
        line = self._lines[key]
        place = self._place(commit)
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

    def _moved(self, moved: list[tuple[int, int]]) -> None:
        """Keep the lines, and look again at the versions whose neighbours or readers may be others."""
        versions, lines, places, writes = self._versions, self._lines, self.order.places, self._writes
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
                self._ask(number)

    # -- choices and conclusions ------------------------------------------------------------------------

    def _settle(self, one: Edge, other: Edge | None) -> bool:
        """Put down one of two edges; False if there is no order."""
        way = self.order.way(one[1], one[0])
        if other is None:
            return self._learn(*self._explained([way], one)) if way else self._put(one, (), Proof(one))
        back = self.order.way(other[1], other[0])
        if way and back:
            return self._learn(*self._explained([way, back], ()))
        if way or back:
            return self._put(other if way else one, *self._explained([way or back or []], (*one, *other)))
        self._choices.append(len(self._trail))
        return self._put(one if self._likelier(one, other) else other, (), None)

    def _likelier(self, one: Edge, other: Edge) -> bool:
        """Whether the first of two edges is to be tried first: what goes less against the hints, or the order that there is."""
        when = self._hints if self.order.steps < TRUST * len(self._hints) else self.order.places
        return when[one[0]] - when[one[1]] <= when[other[0]] - when[other[1]]

    def _put(self, edge: Edge, because: tuple[Put, ...], proof: Proof | None) -> bool:
        found = Put(edge, len(self._trail), len(self._choices), because, proof)
        self._edges[edge] = found
        if not found.certain:
            self._trail.append(found)
        self._moved(self.order.put(*edge))
        return True

    def _explained(self, ways: Iterable[Row[int]], events: Iterable[int]) -> tuple[tuple[Put, ...], Proof]:
        """The edges on some ways that depend on choices, and a proof with all others."""
        because: dict[Put, None] = {}
        sources = []
        seen = [*events]
        for way in ways:
            seen += way
            for edge in pairwise(way):
                put = self._edges.get(edge)
                if put is None:
                    continue
                if put.certain and put.proof is not None:
                    sources.append(put.proof)
                else:
                    because[put] = None
        return (*because,), Proof(seen, sources)

    def _learn(self, reasons: Iterable[Put], proof: Proof) -> bool:
        """These edges cannot all be right: turn the last that matters round; False if there is no order."""
        because = {put.place: put for put in reasons}
        sources = [proof]
        while because:
            last = because.pop(max(because))
            alone = all(put.level < last.level for put in because.values())
            if last.proof is not None and not (alone and any(put.level == last.level for put in last.because)):
                sources.append(last.proof)
                because.update((put.place, put) for put in last.because)
                continue
            self._take_back(max((put.level for put in because.values()), default=0))
            source, target = last.edge
            proof = Proof((), sources)
            way = self.order.way(source, target)
            if not way:
                return self._put((target, source), (*because.values(),), proof)
            more, also = self._explained([way], ())
            because.update((put.place, put) for put in more)
            sources = [proof, also]
        self.proof = Proof((), sources)
        return False

    def _take_back(self, level: int) -> None:
        """Leave so many choices, and what was put down since."""
        if level < len(self._choices):
            length = self._choices[level]
            for put in reversed(self._trail[length:]):
                self.order.take_back(*put.edge)
                del self._edges[put.edge]
            del self._trail[length:], self._choices[level:]
