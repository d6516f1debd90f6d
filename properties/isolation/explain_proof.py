"""Why a few transactions fit into no order, in words.

What is known comes first: who read from whom, sessions, real time.  Then what follows from it: of two edges of which one is needed (see
`polygraph.py`) the other, where the one would close a circle.  If that ends in a circle, the circle is told, and before it what it
needs.  If nothing follows any more, both edges of a pair are supposed in turn, and each must end in a circle.

It is meant for a handful of transactions that have no order (`strong.py` finds them), and shares nothing with the search that says so.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import combinations
from typing import NamedTuple, TypeAlias

from ..history import Value
from .anomalies import Anomaly, Step, Why
from .arbitration import BEGINNING
from .commit_order import Promise
from .dependencies import FREE, KINDS, PROCESS, REALTIME, RW, WR, WW
from .explain_cycle import MOST, in_time, reasons
from .explain_transactions import shown
from .weak import Commits

__all__ = ["refutation"]

DEEPEST = 3
"""How many suppositions there may be, one within another."""

EFFORT = 200_000
"""How many edges all that are tried may have, together."""

Event: TypeAlias = tuple[int, bool]
"""A transaction, and whether it is its commit."""

Edge: TypeAlias = tuple[Event, Event]


class Reason(NamedTuple):
    """Why an edge is there: its kind, why in words, and the edges from which it follows."""

    kind: int
    why: Why
    needs: tuple[Edge, ...] = ()


Edges: TypeAlias = Mapping[Edge, Reason]
"""Those that hold, and why."""


class Pair(NamedTuple):
    """Two edges of which one is needed, with what is to be said of each if it is not the other, and of both.

    Or a single edge, which may only be needed if there is a way from one event to another.
    """

    edges: tuple[Edge, ...]
    reasons: tuple[Reason, ...]
    said: str = ""
    given: Edge | None = None


class Branch(NamedTuple):
    """What holds, and a circle in it; or a pair, and what comes of either edge."""

    edges: Edges
    circle: tuple[Edge, ...] = ()
    pair: Pair | None = None
    cases: tuple[Branch, ...] = ()


def refutation(commits: Commits, promise: Promise, numbers: Sequence[int]) -> Anomaly:
    """The anomaly that these transactions are, as they have no order that keeps the promise."""
    operations = commits.history.operations
    involved = [operations[number].id for number in numbers]
    found = Argument(commits, promise, numbers).found() if len(numbers) <= MOST else None
    words = Words(commits)
    lines = [] if found is None else words.lines(found)
    witnesses = (*words.witnesses,)
    if found is None or found.pair is not None:
        names = [f"T{identity}" for identity in involved]
        these = ", ".join(names[:MOST]) + (f" and {len(names) - MOST} more" if len(names) > MOST else "")
        return Anomaly(promise.kind, (f"No order of {these} explains what they read:", *lines), (*involved,), witnesses=witnesses)
    steps = words.steps(found)
    return Anomaly(promise.kind, (*lines,), (*dict.fromkeys([*(step.before for step in steps), *involved]),), steps, witnesses)


# -- the argument -------------------------------------------------------------------------------------


class Argument:
    """What is known of some transactions, and the pairs of edges of which one is needed."""

    def __init__(self, commits: Commits, promise: Promise, numbers: Sequence[int]) -> None:
        self._commits = commits
        self._promise = promise
        self._numbers = numbers
        self._name = commits.history.name
        self._effort = EFFORT
        self._known = dict(self._certain())
        self._pairs = [*(self._needed() if promise.order else self._needed_to_see())]

    def found(self) -> Branch | None:
        """The argument with the fewest suppositions; None if it would take too many."""
        for deep in range(DEEPEST + 1):
            branch = self._branch(self._known, deep)
            if branch is not None:
                return branch
        return None

    def _begin(self, number: int) -> Event:
        return number, False

    def _end(self, number: int) -> Event:
        return number, self._promise.snapshots and bool(self._commits.reads[number] and self._commits.writes[number])

    def _certain(self) -> Iterator[tuple[Edge, Reason]]:
        """Transactions begin before they end; reads, sessions and real time."""
        commits, history = self._commits, self._commits.history
        operations = history.operations
        invoked, completed = history.dependencies.invoked, history.dependencies.completed
        last: dict[int, int] = {}
        for number in self._numbers:
            begin, end = self._begin(number), self._end(number)
            if begin != end:
                yield (begin, end), Reason(FREE, Why(""))
            for other in self._numbers if self._promise.real_time else ():
                if completed[other] < invoked[number]:
                    yield (self._end(other), begin), Reason(REALTIME, Why(in_time(operations[other], operations[number], REALTIME)))
            session = commits.sessions[number]
            if session in last and self._promise.sessions:
                before = Why(in_time(operations[last[session]], operations[number], PROCESS))
                yield (self._end(last[session]), begin), Reason(PROCESS, before)
            last[session] = number
            for _key, writer in commits.reads[number]:
                if writer in self._numbers:
                    yield (self._end(writer), begin), Reason(WR, history.why(writer, number, WR))

        for one, other in commits.versions:
            if one in self._numbers and other in self._numbers:
                yield (self._end(one), self._begin(other)), Reason(WW, history.why(one, other, WW))

    def _needed(self) -> Iterator[Pair]:
        """For each version that was read, and each other one of its key, the pairs of `polygraph.py`."""
        writers: dict[Value, list[int]] = {}
        for number in self._numbers:
            for key in self._commits.writes[number]:
                writers.setdefault(key, []).append(number)
        for reader in self._numbers:
            for key, writer in dict.fromkeys(self._commits.reads[reader]):
                for other in writers.get(key, ()):
                    if other not in (reader, writer) and (writer == BEGINNING or writer in self._numbers):
                        yield self._read(key, writer, reader, other)
        for key, row in writers.items() if self._promise.snapshots else ():
            for one, other in combinations(row, 2):
                yield self._written(key, one, other)

    def _needed_to_see(self) -> Iterator[Pair]:
        """The same where there is no order of all, but only of those who saw each other: what `visibility.py` concludes."""
        writers: dict[Value, list[int]] = {}
        for number in self._numbers:
            for key in self._commits.writes[number]:
                writers.setdefault(key, []).append(number)
        for reader in self._numbers:
            for key, writer in dict.fromkeys(self._commits.reads[reader]):
                updates = reader in writers.get(key, ())
                if (updates or not self._promise.updates) and (writer == BEGINNING or writer in self._numbers):
                    for other in writers.get(key, ()):
                        if other not in (reader, writer):
                            yield from self._seen(key, writer, reader, other, updates=updates)
        for key, row in writers.items():
            for one, other in combinations(row, 2):
                edges = (self._end(one), self._begin(other)), (self._end(other), self._begin(one))
                names = self._name(one), self._name(other)
                reasons = tuple(Reason(WW, Why(f"{a} wrote {shown(key)} before {b} did", shown(key))) for a, b in (names, names[::-1]))
                yield Pair(edges, reasons, f"{names[0]} and {names[1]} both wrote {shown(key)}, one before the other:")

    def _seen(self, key: Value, writer: int, reader: int, other: int, *, updates: bool) -> Iterator[Pair]:
        """What follows from a read if its reader saw another who wrote the key, and if that was written later."""
        name, what = self._name, shown(key)
        after = ((self._begin(reader), self._end(other)),)
        if writer == BEGINNING:
            said = f"{name(reader)} read {what} as it was in the beginning, so {name(reader)} came before {name(other)}, which wrote it"
            yield Pair(after, (Reason(RW, Why(said, what)),), given=None if updates else (self._end(other), self._begin(reader)))
            return
        seen = f"{name(reader)} read {what} as {name(writer)} left it"
        before = f"{name(other)} wrote {what} before {name(writer)} did: {seen}, and had seen {name(other)}"
        first = self._end(other), self._begin(writer)
        yield Pair((first,), (Reason(WW, Why(before, what)),), given=(self._end(other), self._begin(reader)))
        if updates:
            why = Why(f"{seen} and wrote it, so {name(reader)} came before {name(other)}, which wrote it after {name(writer)}", what)
            yield Pair(after, (Reason(RW, why),), given=(self._end(writer), self._begin(other)))

    def _read(self, key: Value, writer: int, reader: int, other: int) -> Pair:
        name, what = self._name, shown(key)
        later = self._begin(reader), self._end(other)
        if writer == BEGINNING:
            found = f"{name(reader)} read {what} as it was in the beginning"
            why = Why(f"{found}, so {name(reader)} came before {name(other)}, which wrote it", what)
            return Pair((later,), (Reason(RW, why),))
        seen = f"{name(reader)} read {what} as {name(writer)} left it"
        after = f"{seen}, so {name(reader)} came before {name(other)}, which wrote it after {name(writer)}"
        before = f"{name(other)} wrote {what} before {name(writer)} did: it came before {name(reader)}, and {seen}"
        reasons = Reason(RW, Why(after, what)), Reason(WW, Why(before, what))
        said = f"{seen}, so {name(other)}, which wrote it too, came after {name(reader)} or before {name(writer)}:"
        return Pair((later, (self._end(other), self._begin(writer))), reasons, said)

    def _written(self, key: Value, one: int, other: int) -> Pair:
        first, second = self._name(one), self._name(other)
        what = shown(key)
        edges = (self._end(one), self._begin(other)), (self._end(other), self._begin(one))
        reasons = tuple(
            Reason(WW, Why(f"{early} committed before {late} began: both wrote {what}, and {early} began before {late} committed", what))
            for early, late in ((first, second), (second, first))
        )
        return Pair(edges, reasons, f"{first} and {second} both wrote {what}, so one committed before the other began:")

    def _branch(self, edges: Edges, deep: int) -> Branch | None:
        """What these edges lead to; None if it takes more suppositions, one within another."""
        known = Known(edges)
        while not known.circular and (further := self._further(known)):
            known = Known({**known.edges, **further})
        if known.circular:
            return Branch(known.edges, known.circle())
        self._effort -= len(known.edges)
        for pair in self._pairs if deep else ():
            if self._effort < 0:
                return None
            if len(pair.edges) == 1 or any(known.leads(*edge) for edge in pair.edges):
                continue
            cases = []
            for edge, reason in zip(pair.edges, pair.reasons, strict=True):
                supposed = Why(f"{self._name(edge[0][0])} came before {self._name(edge[1][0])}, as supposed")
                case = self._branch({**known.edges, edge: Reason(reason.kind, supposed)}, deep - 1)
                if case is None:
                    break
                cases.append(case)
            else:
                return Branch(known.edges, pair=pair, cases=(*cases,))
        return None

    def _further(self, known: Known) -> dict[Edge, Reason]:
        """What follows from pairs of which one edge cannot be."""
        found: dict[Edge, Reason] = {}
        for pair in self._pairs:
            if any(known.leads(*edge) for edge in pair.edges):
                continue
            if len(pair.edges) == 1:
                if pair.given is None:
                    found.setdefault(pair.edges[0], pair.reasons[0])
                elif known.leads(*pair.given):
                    found.setdefault(pair.edges[0], pair.reasons[0]._replace(needs=known.way(*pair.given)))
                continue
            for place, (source, target) in enumerate(pair.edges):
                if known.leads(target, source):
                    found.setdefault(pair.edges[1 - place], pair.reasons[1 - place]._replace(needs=known.way(target, source)))
                    break
        return found


class Known:
    """Edges that hold, and where they lead: for each event a bit for every other (Warshall 1962)."""

    def __init__(self, edges: Edges) -> None:
        self.edges = edges
        self._after: dict[Event, list[Event]] = {event: [] for edge in edges for event in edge}
        for source, target in edges:
            self._after[source].append(target)
        self._bits = {event: 1 << place for place, event in enumerate(self._after)}
        self._reached = {event: sum(self._bits[other] for other in row) for event, row in self._after.items()}
        for through, bit in self._bits.items():
            more = self._reached[through]
            for event, reached in self._reached.items():
                if reached & bit:
                    self._reached[event] = reached | more
        self.circular = any(self.leads(event, event) for event in self._after)

    def leads(self, start: Event, end: Event) -> bool:
        """True if there is a way from one event to another."""
        return bool(self._reached.get(start, 0) & self._bits.get(end, 0))

    def way(self, start: Event, end: Event) -> tuple[Edge, ...]:
        """A shortest way from one event to another, which there must be."""
        came: dict[Event, Event] = {}
        level = [start]
        for event in level:
            for other in self._after[event]:
                if other not in came:
                    came[other] = event
                    level.append(other)
            if end in came:
                break
        way = [(came[end], end)]
        while way[-1][0] != start:
            way.append((came[way[-1][0]], way[-1][0]))
        return (*reversed(way),)

    def circle(self) -> tuple[Edge, ...]:
        """A shortest circle."""
        return min((self.way(event, event) for event in self._after if self.leads(event, event)), key=len)


# -- words --------------------------------------------------------------------------------------------


class Words:
    """An argument in lines."""

    def __init__(self, commits: Commits) -> None:
        self._operations = commits.history.operations
        self._name = commits.history.name
        self.witnesses: dict[int, None] = {}
        """The ids of all that were spoken of so far, besides those whose order is in question."""

    def steps(self, branch: Branch) -> tuple[Step, ...]:
        """The circle, from transaction to transaction."""
        return self._steps({edge: branch.edges[edge] for edge in branch.circle})

    def lines(self, branch: Branch, told: Collection[Edge] = ()) -> list[str]:
        """What the circle needs, and the circle; or what all cases need, and each of them."""
        needed = _premises(branch)
        here = [edge for edge, reason in needed.items() if branch.edges.get(edge) is reason and edge not in told]
        if branch.pair is None:
            return reasons([*self._steps({edge: needed[edge] for edge in here}), *self.steps(branch)])
        found = reasons(self._steps({edge: needed[edge] for edge in here}))
        found.append(branch.pair.said)
        for (source, target), case in zip(branch.pair.edges, branch.cases, strict=True):
            found.append(f"Suppose that {self._name(source[0])} came before {self._name(target[0])}:")
            found += [f"    {line}" for line in self.lines(case, {*told, *here})]
            if case.pair is None:
                found.append(f"    So T{self.steps(case)[0].before} would come before itself.")
        return found

    def _steps(self, edges: Edges) -> tuple[Step, ...]:
        """Edges between transactions, without those between the beginning of one and its end."""
        found = []
        for edge, (kind, why, _needs) in edges.items():
            if kind != FREE:
                source, target = (self._operations[number].id for number, _end in edge)
                found.append(Step(source, target, KINDS[kind], why.said, why.key))
                self.witnesses.update(dict.fromkeys(why.witnesses))
        return tuple(found)


def _premises(branch: Branch) -> dict[Edge, Reason]:
    """What circles need besides their own edges, each after that from which it follows."""
    found: dict[Edge, Reason] = {}
    for case in branch.cases:
        found.update(_premises(case))
    for edge in branch.circle:
        _gather(branch.edges, edge, found)
    return {edge: reason for edge, reason in found.items() if edge not in branch.circle}


def _gather(edges: Edges, edge: Edge, found: dict[Edge, Reason]) -> None:
    if edge not in found:
        for one in edges[edge].needs:
            _gather(edges, one, found)
        found[edge] = edges[edge]
