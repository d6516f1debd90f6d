"""Build a readable proof that a few transactions have no valid order.

The proof starts from the known edges: reads-from, session order and real time.  It then applies the constraints of `polygraph.py`, each of
which requires one of two edges.  If one edge would close a cycle, the other is derived.  When a cycle appears, the proof lists the premises
and then the cycle.  If nothing more can be derived, the proof splits on a constraint, and both cases must end in a cycle.

This module handles only the small sets that `strong.py` finds.  It shares no code with the search that refuted them.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import combinations, pairwise
from typing import NamedTuple

from ..history import Value
from .anomalies import Anomaly, EdgeExplanation, Step
from .arbitration import INITIAL_WRITER
from .commit_order import LevelSpec
from .dependencies import FREE, KINDS, PROCESS, REALTIME, RW, WR, WW
from .explain_cycle import MOST, explain_time_edge, format_edges
from .explain_transactions import format_txn_value
from .paths import find_parents, trace_path
from .weak import CommitIndex

__all__ = ["explain_refutation"]

MAX_DEPTH = 3
"""The maximum nesting depth of case splits."""

EFFORT = 200_000
"""The maximum total number of edges over all attempted cases."""

type Event = tuple[int, bool]
"""A pair (transaction, is_commit)."""

type Edge = tuple[Event, Event]


class EdgeCause(NamedTuple):
    """The justification of an edge: its kind, its explanation, and the edges from which it was derived."""

    kind: int
    why: EdgeExplanation
    needs: tuple[Edge, ...] = ()


type Edges = Mapping[Edge, EdgeCause]
"""The edges that hold, each with its justification."""


class Constraint(NamedTuple):
    """A constraint that requires one of two edges.  `reasons` justifies each edge, and `said` is the text that introduces a case split.

    A constraint may also have a single edge.  If `given` is set, that edge is required only when a path joins the two events of `given`.
    """

    edges: tuple[Edge, ...]
    reasons: tuple[EdgeCause, ...]
    said: str = ""
    given: Edge | None = None


class Branch(NamedTuple):
    """A node of the proof: the edges that hold, and either a cycle among them or a case split on `pair`."""

    edges: Edges
    cycle: tuple[Edge, ...] = ()
    pair: Constraint | None = None
    cases: tuple[Branch, ...] = ()


def explain_refutation(commits: CommitIndex, promise: LevelSpec, numbers: Sequence[int]) -> Anomaly:
    """Return the anomaly that explains why the transactions `numbers` cannot satisfy the level `promise`."""
    operations = commits.history.operations
    involved = [operations[number].id for number in numbers]
    found = ProofSearch(commits, promise, numbers).find_proof() if len(numbers) <= MOST else None
    formatter = ProofFormatter(commits)
    lines = [] if found is None else formatter.format_branch(found)
    witnesses = (*formatter.witnesses,)
    if found is None or found.pair is not None:
        names = [f"T{identity}" for identity in involved]
        these = ", ".join(names[:MOST]) + (f" and {len(names) - MOST} more" if len(names) > MOST else "")
        return Anomaly(promise.kind, (f"No order of {these} explains what they read:", *lines), (*involved,), witnesses=witnesses)
    cycle = formatter.explain_cycle(found)
    return Anomaly(promise.kind, (*lines,), (*dict.fromkeys([*(edge.before for edge in cycle), *involved]),), cycle, witnesses)


# -- proof search -------------------------------------------------------------------------------------


class ProofSearch:
    """A search for a proof, from the known edges and the constraints of some transactions."""

    def __init__(self, commits: CommitIndex, promise: LevelSpec, numbers: Sequence[int]) -> None:
        self._commits = commits
        self._promise = promise
        self._numbers = numbers
        self._name = commits.history.name
        self._effort = EFFORT
        self._known = dict(self._known_edges())
        self._pairs = [*(self._order_constraints() if promise.order else self._visibility_constraints())]

    def find_proof(self) -> Branch | None:
        """Return the proof with the shallowest case splits, or None if the limits are exceeded."""
        for deep in range(MAX_DEPTH + 1):
            branch = self._derive_contradiction(self._known, deep)
            if branch is not None:
                return branch
        return None

    def _begin_event(self, number: int) -> Event:
        return number, False

    def _commit_event(self, number: int) -> Event:
        return number, self._promise.snapshots and bool(self._commits.reads[number] and self._commits.writes[number])

    def _known_edges(self) -> Iterator[tuple[Edge, EdgeCause]]:
        """Yield the known edges: begin before commit, real time, session order, reads-from and known version order."""
        commits, history = self._commits, self._commits.history
        operations = history.operations
        invoked, completed = history.dependencies.invoked, history.dependencies.completed
        last: dict[int, int] = {}
        for number in self._numbers:
            begin, end = self._begin_event(number), self._commit_event(number)
            if begin != end:
                yield (begin, end), EdgeCause(FREE, EdgeExplanation(""))
            for other in self._numbers if self._promise.real_time else ():
                if completed[other] < invoked[number]:
                    yield (
                        (self._commit_event(other), begin),
                        EdgeCause(REALTIME, EdgeExplanation(explain_time_edge(operations[other], operations[number], REALTIME))),
                    )
            session = commits.sessions[number]
            if session in last and self._promise.sessions:
                before = EdgeExplanation(explain_time_edge(operations[last[session]], operations[number], PROCESS))
                yield (self._commit_event(last[session]), begin), EdgeCause(PROCESS, before)
            last[session] = number
            for _key, writer in commits.reads[number]:
                if writer in self._numbers:
                    yield (self._commit_event(writer), begin), EdgeCause(WR, history.explain_edge(writer, number, WR))

        for one, other in commits.versions:
            if one in self._numbers and other in self._numbers:
                yield (self._commit_event(one), self._begin_event(other)), EdgeCause(WW, history.explain_edge(one, other, WW))

    def _index_writers(self) -> dict[Value, list[int]]:
        writers: dict[Value, list[int]] = {}
        for number in self._numbers:
            for key in self._commits.writes[number]:
                writers.setdefault(key, []).append(number)
        return writers

    def _order_constraints(self) -> Iterator[Constraint]:
        """Yield the ordering constraints (see `polygraph.py`).

        There is one for each pair of a read and another writer of its key.  If the level uses snapshots, there is also one for each pair of
        writers of a key.
        """
        writers = self._index_writers()
        for reader in self._numbers:
            for key, writer in dict.fromkeys(self._commits.reads[reader]):
                for other in writers.get(key, ()):
                    if other not in (reader, writer) and (writer == INITIAL_WRITER or writer in self._numbers):
                        yield self._read_constraint(key, writer, reader, other)
        for key, row in writers.items() if self._promise.snapshots else ():
            for one, other in combinations(row, 2):
                yield self._write_constraint(key, one, other)

    def _visibility_constraints(self) -> Iterator[Constraint]:
        """Yield the constraints of `visibility.py`, for levels that need only a partial order."""
        writers = self._index_writers()
        for reader in self._numbers:
            for key, writer in dict.fromkeys(self._commits.reads[reader]):
                updates = reader in writers.get(key, ())
                if (updates or not self._promise.updates) and (writer == INITIAL_WRITER or writer in self._numbers):
                    for other in writers.get(key, ()):
                        if other not in (reader, writer):
                            yield from self._visible_writer_constraints(key, writer, reader, other, updates=updates)
        for key, row in writers.items():
            for one, other in combinations(row, 2):
                edges = (self._commit_event(one), self._begin_event(other)), (self._commit_event(other), self._begin_event(one))
                names = self._name(one), self._name(other)
                reasons = tuple(
                    EdgeCause(WW, EdgeExplanation(f"{a} wrote {format_txn_value(key)} before {b} did", format_txn_value(key)))
                    for a, b in (names, names[::-1])
                )
                yield Constraint(edges, reasons, f"{names[0]} and {names[1]} both wrote {format_txn_value(key)}, one before the other:")

    def _visible_writer_constraints(self, key: Value, writer: int, reader: int, other: int, *, updates: bool) -> Iterator[Constraint]:
        """Yield the constraints on `other`, a second writer of the key that `reader` read from `writer`."""
        name, what = self._name, format_txn_value(key)
        after = ((self._begin_event(reader), self._commit_event(other)),)
        if writer == INITIAL_WRITER:
            said = f"{name(reader)} read {what} as it was in the beginning, so {name(reader)} came before {name(other)}, which wrote it"
            yield Constraint(
                after,
                (EdgeCause(RW, EdgeExplanation(said, what)),),
                given=None if updates else (self._commit_event(other), self._begin_event(reader)),
            )
            return
        seen = f"{name(reader)} read {what} as {name(writer)} left it"
        before = f"{name(other)} wrote {what} before {name(writer)} did: {seen}, and had seen {name(other)}"
        first = self._commit_event(other), self._begin_event(writer)
        yield Constraint(
            (first,), (EdgeCause(WW, EdgeExplanation(before, what)),), given=(self._commit_event(other), self._begin_event(reader))
        )
        if updates:
            why = EdgeExplanation(
                f"{seen} and wrote it, so {name(reader)} came before {name(other)}, which wrote it after {name(writer)}", what
            )
            yield Constraint(after, (EdgeCause(RW, why),), given=(self._commit_event(writer), self._begin_event(other)))

    def _read_constraint(self, key: Value, writer: int, reader: int, other: int) -> Constraint:
        name, what = self._name, format_txn_value(key)
        later = self._begin_event(reader), self._commit_event(other)
        if writer == INITIAL_WRITER:
            found = f"{name(reader)} read {what} as it was in the beginning"
            why = EdgeExplanation(f"{found}, so {name(reader)} came before {name(other)}, which wrote it", what)
            return Constraint((later,), (EdgeCause(RW, why),))
        seen = f"{name(reader)} read {what} as {name(writer)} left it"
        after = f"{seen}, so {name(reader)} came before {name(other)}, which wrote it after {name(writer)}"
        before = f"{name(other)} wrote {what} before {name(writer)} did: it came before {name(reader)}, and {seen}"
        reasons = EdgeCause(RW, EdgeExplanation(after, what)), EdgeCause(WW, EdgeExplanation(before, what))
        said = f"{seen}, so {name(other)}, which wrote it too, came after {name(reader)} or before {name(writer)}:"
        return Constraint((later, (self._commit_event(other), self._begin_event(writer))), reasons, said)

    def _write_constraint(self, key: Value, one: int, other: int) -> Constraint:
        first, second = self._name(one), self._name(other)
        what = format_txn_value(key)
        edges = (self._commit_event(one), self._begin_event(other)), (self._commit_event(other), self._begin_event(one))
        reasons = tuple(
            EdgeCause(
                WW,
                EdgeExplanation(
                    f"{early} committed before {late} began: both wrote {what}, and {early} began before {late} committed", what
                ),
            )
            for early, late in ((first, second), (second, first))
        )
        return Constraint(edges, reasons, f"{first} and {second} both wrote {what}, so one committed before the other began:")

    def _derive_contradiction(self, edges: Edges, deep: int) -> Branch | None:
        """Derive a contradiction from `edges`.  Return None if that needs more than `deep` nested case splits or exceeds the budget."""
        known = TransitiveClosure(edges)
        while not known.cyclic and (further := self._derive_forced_edges(known)):
            known = TransitiveClosure({**known.edges, **further})
        if known.cyclic:
            return Branch(known.edges, known.shortest_cycle())
        self._effort -= len(known.edges)
        for pair in self._pairs if deep else ():
            if self._effort < 0:
                return None
            if len(pair.edges) == 1 or any(known.reaches(*edge) for edge in pair.edges):
                continue
            cases = []
            for edge, reason in zip(pair.edges, pair.reasons, strict=True):
                supposed = EdgeExplanation(f"{self._name(edge[0][0])} came before {self._name(edge[1][0])}, as supposed")
                case = self._derive_contradiction({**known.edges, edge: EdgeCause(reason.kind, supposed)}, deep - 1)
                if case is None:
                    break
                cases.append(case)
            else:
                return Branch(known.edges, pair=pair, cases=(*cases,))
        return None

    def _derive_forced_edges(self, known: TransitiveClosure) -> dict[Edge, EdgeCause]:
        """Return the new edges that the constraints force, given the `known` edges."""
        found: dict[Edge, EdgeCause] = {}
        for pair in self._pairs:
            if any(known.reaches(*edge) for edge in pair.edges):
                continue
            if len(pair.edges) == 1:
                if pair.given is None:
                    found.setdefault(pair.edges[0], pair.reasons[0])
                elif known.reaches(*pair.given):
                    found.setdefault(pair.edges[0], pair.reasons[0]._replace(needs=known.shortest_path(*pair.given)))
                continue
            for place, (source, target) in enumerate(pair.edges):
                if known.reaches(target, source):
                    found.setdefault(pair.edges[1 - place], pair.reasons[1 - place]._replace(needs=known.shortest_path(target, source)))
                    break
        return found


class TransitiveClosure:
    """A set of edges and its transitive closure, stored as one bit set per event (Warshall 1962)."""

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
        self.cyclic = any(self.reaches(event, event) for event in self._after)

    def reaches(self, start: Event, end: Event) -> bool:
        """Return True if a path leads from `start` to `end`."""
        return bool(self._reached.get(start, 0) & self._bits.get(end, 0))

    def shortest_path(self, start: Event, end: Event) -> tuple[Edge, ...]:
        """Return a shortest path from `start` to `end`.  A path must exist."""
        parents = find_parents(self._after.__getitem__, start, end)
        return tuple(pairwise(trace_path(parents, start, end)))

    def shortest_cycle(self) -> tuple[Edge, ...]:
        """Return a shortest cycle."""
        return min((self.shortest_path(event, event) for event in self._after if self.reaches(event, event)), key=len)


# -- formatting ---------------------------------------------------------------------------------------


class ProofFormatter:
    """A formatter that turns a proof into lines of text."""

    def __init__(self, commits: CommitIndex) -> None:
        self._operations = commits.history.operations
        self._name = commits.history.name
        self.witnesses: dict[int, None] = {}
        """The ids of the other transactions that the lines mention so far."""

    def explain_cycle(self, branch: Branch) -> tuple[Step, ...]:
        """Return the branch's cycle as explained edges between transactions."""
        return self._explain_edges({edge: branch.edges[edge] for edge in branch.cycle})

    def format_branch(self, branch: Branch, printed: Collection[Edge] = ()) -> list[str]:
        """Return the lines of a branch: its premises, then its cycle or its cases.  Skip premises that were already printed."""
        needed = _collect_premises(branch)
        here = [edge for edge, reason in needed.items() if branch.edges.get(edge) is reason and edge not in printed]
        if branch.pair is None:
            return format_edges([*self._explain_edges({edge: needed[edge] for edge in here}), *self.explain_cycle(branch)])
        found = format_edges(self._explain_edges({edge: needed[edge] for edge in here}))
        found.append(branch.pair.said)
        for (source, target), case in zip(branch.pair.edges, branch.cases, strict=True):
            found.append(f"Suppose that {self._name(source[0])} came before {self._name(target[0])}:")
            found += [f"    {line}" for line in self.format_branch(case, {*printed, *here})]
            if case.pair is None:
                found.append(f"    So T{self.explain_cycle(case)[0].before} would come before itself.")
        return found

    def _explain_edges(self, edges: Edges) -> tuple[Step, ...]:
        """Give each edge its reason, omitting the edge from a transaction's begin to its own commit."""
        found = []
        for edge, (kind, why, _needs) in edges.items():
            if kind != FREE:
                source, target = (self._operations[number].id for number, _end in edge)
                found.append(Step(source, target, KINDS[kind], why.said, why.key))
                self.witnesses.update(dict.fromkeys(why.witnesses))
        return tuple(found)


def _collect_premises(branch: Branch) -> dict[Edge, EdgeCause]:
    """Return the edges from which the branch's cycles were derived, each after its own premises."""
    found: dict[Edge, EdgeCause] = {}
    for case in branch.cases:
        found.update(_collect_premises(case))
    for edge in branch.cycle:
        _add_with_premises(branch.edges, edge, found)
    return {edge: reason for edge, reason in found.items() if edge not in branch.cycle}


def _add_with_premises(edges: Edges, edge: Edge, found: dict[Edge, EdgeCause]) -> None:
    if edge not in found:
        for one in edges[edge].needs:
            _add_with_premises(edges, one, found)
        found[edge] = edges[edge]
