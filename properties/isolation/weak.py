"""Decide the weak isolation levels exactly: monotonic atomic view, read atomic and causal consistency.

The dependency graph cannot decide these levels.  They allow cycles caused by stale reads, and the version order of registers is mostly
unknown.  A history satisfies a level if it has a *commit order* that respects reads-from and in which every read returns the newest
*visible* write.  The levels differ in what is visible:

- `monotonic-atomic-view`: the writes of the transactions from which the reader has already read (Bailis et al. 2014).
- `strong-session-monotonic-atomic-view`: the same, and the commit order respects sessions.
- `read-atomic`: the writes of all transactions from which the reader reads, and of earlier ones in its session.
- `causal-consistency`: the writes of all transactions that precede the reader by session and reads-from edges.

Biswas & Enea (2019) and AWDIT (Møldrup & Pavlogiannis, PLDI 2025) call the last three read committed, read atomic and causal consistency.
Killpoint keeps the name read committed for Adya's weaker level, in which a transaction's reads may go back in time.

A list read reads from every earlier appender.  Read atomic and causal consistency always include session order (Cerone et al. 2015).  A
session is a process.  After an unknown outcome the client continues under a new process name, so the session ends and no false violation
results.

The algorithms are AWDIT's.  If a transaction read `x` from A while B, another writer of `x`, was visible, B commits before A.  The level
holds if and only if these edges form no cycle (`arbitration.py`).  The known version order of lists is also respected.  A transaction of
unknown outcome counts as committed once one of its writes is read.  That is exact, because its reads are unknown and its session ends
there.

Cost: the first three levels intersect B's write set with the reader's read set, which takes O(n^1.5) for n micro-operations.  Causal
consistency uses vector clocks and takes n times sessions.  Each level implies the previous one, so a valid history needs only the causal
check.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import chain, pairwise

from ..history import Value
from .anomalies import Anomaly, EdgeExplanation, Step
from .arbitration import INITIAL_WRITER, Arbitration, Edge, Visibility, find_shortest_path
from .dependencies import KIND, PROCESS, SHIFT, WR, WW
from .explain_cycle import explain_time_edge, format_edges
from .explain_transactions import format_txn_value
from .transactions import Transactions
from .version_nodes import VersionNodes

__all__ = ["WEAK", "CommitIndex", "weak_anomaly"]

SESSION, READ, VERSION = -1, -2, -3
"""The `Arbitration` edge kinds for session order, reads-from and known version order."""

WEAK = {
    "OTV": "monotonic-atomic-view",
    "OTV-process": "strong-session-monotonic-atomic-view",
    "fractured-read": "read-atomic",
    "causality-violation": "causal-consistency",
}
"""Each weak anomaly and the weakest level that it rules out.  The names OTV (observed transaction vanishes) and fractured read are
Bailis's.
"""


class CommitIndex:
    """An index of a history's committed transactions: their write sets, reads-from relation and sessions."""

    def __init__(self, history: Transactions) -> None:
        self.history = history
        operations = history.operations
        count = len(operations)
        self.counting = [history.is_committed(number) for number in range(count)]
        self.counted = [number for number, counts in enumerate(self.counting) if counts]
        self.reads: list[list[tuple[Value, int]]] = [
            history.external_reads(number) if counts and operations[number].ok else [] for number, counts in enumerate(self.counting)
        ]
        self.layers = VersionNodes(history.writers_in_append_order(), chain.from_iterable(self.reads), count)
        no_keys: dict[Value, None] = {}
        self.writes = [history.written_keys(number) if counts else no_keys for number, counts in enumerate(self.counting)]
        self.sessions = [-1] * count
        self.before = [-1] * count
        names: dict[str, int] = {}
        last: dict[int, int] = {}
        for number, operation in enumerate(operations):
            if self.counting[number]:
                session = self.sessions[number] = names.setdefault(operation.process, len(names))
                self.before[number] = last.get(session, -1)
                last[session] = number
        successors = history.dependencies.successors
        self.versions = [(number, edge >> SHIFT) for number in range(count) for edge in successors[number] if edge & KIND == WW]
        """The pairs of transactions that a `ww` edge orders."""

    def build_base_constraints(self, *, sessions: bool) -> Arbitration:
        """Return the constraints on every commit order: reads-from, known version order and, optionally, session order."""
        found = Arbitration(len(self.reads))
        for number, reads in enumerate(self.reads):
            for writer in dict.fromkeys(writer for _key, writer in reads):
                if writer != INITIAL_WRITER:
                    found.add(writer, number, READ)
        for one, other in self.versions:
            found.add(one, other, VERSION)
        if sessions:
            for number, before in enumerate(self.before):
                if before >= 0:
                    found.add(before, number, SESSION)
        return found

    def writers_read_from(self, number: int) -> Iterator[tuple[int, int]]:
        """Yield (read index, writer) for each transaction that `number` read from, with the first read that shows it."""
        met = {INITIAL_WRITER, number}
        for place, (key, writer) in enumerate(self.reads[number]):
            for other in reversed(self.layers.visible_writers(key, writer)):
                if other not in met:
                    met.add(other)
                    yield place, other

    def first_read_from(self, number: int, writer: int) -> int | None:
        """Return the index of the first read in which `number` saw `writer`, or None."""
        return next((place for place, other in self.writers_read_from(number) if other == writer), None)

    def predecessors(self) -> list[list[int]]:
        """Return the predecessors of each transaction and then of each version node.

        A transaction's predecessors are the versions that it read and the previous transaction in its session.
        """
        node = self.layers.node
        rows = [[*dict.fromkeys(node(key, writer) for key, writer in reads if writer != INITIAL_WRITER)] for reads in self.reads]
        for row, before in zip(rows, self.before, strict=True):
            if before >= 0 and before not in row:
                row.append(before)
        return rows + self.layers.predecessors


def weak_anomaly(commits: CommitIndex) -> Anomaly | None:
    """Return the most severe weak anomaly, or None.

    If session and reads-from edges form a cycle, that is a form of G1c and is reported elsewhere.  Only OTV is checked then.
    """
    causal = _causal_constraints(commits)
    if causal is not None and not _is_violated(causal):
        return None
    found: tuple[str, Arbitration] | None = None if causal is None else ("causality-violation", causal)
    checks: tuple[tuple[str, Callable[[], Arbitration]], ...] = (
        ("fractured-read", lambda: _atomic_constraints(commits)),
        ("OTV-process", lambda: _monotonic_constraints(commits, sessions=True)),
        ("OTV", lambda: _monotonic_constraints(commits, sessions=False)),
    )
    for kind, look in checks if causal is not None else checks[2:]:
        arbitration = look()
        if not _is_violated(arbitration):
            break
        found = kind, arbitration
    return None if found is None else _build_anomaly(commits, *found)


def _is_violated(arbitration: Arbitration) -> bool:
    return arbitration.vanished is not None or arbitration.has_cycle()


def _monotonic_constraints(commits: CommitIndex, *, sessions: bool) -> Arbitration:
    """Return the constraints of monotonic atomic view: after a read from a transaction, later reads see all of its writes."""
    found = commits.build_base_constraints(sessions=sessions)
    for number, reads in enumerate(commits.reads):
        if len(reads) < 2:
            continue
        places: dict[Value, list[int]] = {}
        for place, (key, _writer) in enumerate(reads):
            places.setdefault(key, []).append(place)
        changes = {key: _next_writer_changes(row, reads) for key, row in places.items() if len(row) > 1}
        for place, seen in commits.writers_read_from(number):
            for key in _shared_keys(commits.writes[seen], places):
                # Only the first later read from another writer needs an edge.  The rest follow by transitivity.
                row = places[key]
                at = bisect_right(row, place)
                if at < len(row) and reads[row[at]][1] == seen:
                    at = changes[key][at] if key in changes else len(row)
                if at < len(row):
                    found.record_overwrite(seen, reads[row[at]][1], number)
    return found


def _next_writer_changes(row: list[int], reads: list[tuple[Value, int]]) -> list[int]:
    """Return, for each read in `row`, the index in `row` of the next read from a different writer."""
    found = [len(row)] * len(row)
    for at in reversed(range(len(row) - 1)):
        same = reads[row[at]][1] == reads[row[at + 1]][1]
        found[at] = found[at + 1] if same else at + 1
    return found


def _atomic_constraints(commits: CommitIndex) -> Arbitration:
    """Return the constraints of read atomic: a transaction sees all or none of another's writes, and all earlier writes of its session."""
    found = commits.build_base_constraints(sessions=True)
    latest: list[dict[Value, int]] = [{} for _ in range(max(commits.sessions, default=-1) + 1)]
    for number, reads in enumerate(commits.reads):
        if commits.sessions[number] < 0:
            continue
        own = latest[commits.sessions[number]]
        writers: dict[Value, list[int]] = {}
        for key, writer in reads:
            if writer not in writers.setdefault(key, []):
                writers[key].append(writer)
        for key, several in writers.items():
            for writer in several:
                if own.get(key, writer) != writer:
                    found.record_overwrite(own[key], writer, number)
        for _place, seen in commits.writers_read_from(number):
            for key in _shared_keys(commits.writes[seen], writers):
                for writer in writers[key]:
                    if writer != seen:
                        found.record_overwrite(seen, writer, number)
        own.update(dict.fromkeys(commits.writes[number], number))
    return found


def _causal_constraints(commits: CommitIndex) -> Arbitration | None:
    """Return the constraints of causal consistency, or None if session and reads-from edges form a cycle."""
    found = commits.build_base_constraints(sessions=True)
    marks = ((number, key, number) for number, keys in enumerate(commits.writes) for key in keys)
    node = commits.layers.node
    reads = [[(key, writer, node(key, writer)) for key, writer in row] for row in commits.reads]
    return found if Visibility(commits.predecessors(), commits.sessions).add_overwrite_edges(reads, marks, found) else None


def _shared_keys(keys: dict[Value, None], others: dict[Value, list[int]]) -> Iterator[Value]:
    """Yield the keys present in both mappings, iterating over the smaller one."""
    if len(keys) <= len(others):
        return (key for key in keys if key in others)
    return (key for key in others if key in keys)


# -- explanations -------------------------------------------------------------------------------------


def _build_anomaly(commits: CommitIndex, kind: str, arbitration: Arbitration) -> Anomaly:
    """Build the `Anomaly` for a violated set of constraints."""
    formatter = EdgeFormatter(commits, kind)
    edges = arbitration.find_cycle()
    if edges is None:
        assert arbitration.vanished is not None
        write, reader = arbitration.vanished
        edges = [*formatter.find_visibility_edges(write, reader), (reader, write, reader)]
    operations = commits.history.operations
    because = [formatter.explain_edge(*edge) for edge in edges]
    explained = tuple(
        Step(operations[source].id, operations[target].id, formatter.edge_kind(source, why), reason.said, reason.key)
        for (source, target, why), reason in zip(edges, because, strict=True)
    )
    involved = dict.fromkeys([source for source, _target, _why in edges] + [why for *_ends, why in edges if why >= 0])
    witnesses = tuple(witness for reason in because for witness in reason.witnesses)
    return Anomaly(kind, (*format_edges(explained),), tuple(operations[number].id for number in involved), explained, witnesses)


class EdgeFormatter:
    """A formatter that explains the edges of one kind of weak anomaly."""

    def __init__(self, commits: CommitIndex, kind: str) -> None:
        self._commits = commits
        self._kind = kind

    def edge_kind(self, source: int, why: int) -> str:
        """Return the edge's kind as shown to users: process, wr, ww or rw."""
        return {SESSION: "process", READ: "wr", VERSION: "ww"}.get(why, "rw" if why == source else "ww")

    def explain_edge(self, source: int, target: int, why: int) -> EdgeExplanation:
        """Explain an edge."""
        history = self._commits.history
        one, other = history.name(source), history.name(target)
        if why == SESSION:
            return EdgeExplanation(explain_time_edge(history.operations[source], history.operations[target], PROCESS))
        if why == READ:
            return history.explain_edge(source, target, WR)
        if why == VERSION:
            return history.explain_edge(source, target, WW)
        if why == source:  # a read of the initial value
            key = next(key for key, writer in self._commits.reads[why] if writer == INITIAL_WRITER and key in self._commits.writes[target])
            return EdgeExplanation(
                f"{one} read {format_txn_value(key)} as it was in the beginning, so {one} came before {other}, which wrote it",
                format_txn_value(key),
            )
        reader = history.name(why)
        key = self._find_overwritten_key(source, target, why)
        seen, way = self._explain_visibility(source, why)
        said = f"{one} wrote {format_txn_value(key)} before {other} did: {reader} read it as {other} left it, although {seen}"
        return EdgeExplanation(said, format_txn_value(key), tuple(history.operations[number].id for number in (why, *way)))

    def _find_overwritten_key(self, write: int, later: int, reader: int) -> Value:
        """Return the key that `reader` read from `later` although `write` also wrote it."""
        written = self._commits.writes[write]
        shared = [key for key, writer in self._commits.reads[reader] if writer == later and key in written]
        if self._kind.startswith("OTV"):
            first = self._commits.first_read_from(reader, write) or 0
            after = [key for key, writer in self._commits.reads[reader][first + 1 :] if writer == later and key in written]
            return (after or shared)[0]
        return shared[0]

    def _explain_visibility(self, write: int, reader: int) -> tuple[str, Sequence[int]]:
        """Return why `write` was visible to `reader`, and the transactions that the sentence names on the path."""
        history, commits = self._commits.history, self._commits
        place = commits.first_read_from(reader, write)
        if place is not None:
            read = commits.reads[reader][place][0]
            earlier = " before that" if self._kind.startswith("OTV") else ""
            return f"it read {format_txn_value(read)} from {history.name(write)}{earlier}", ()
        one, other = history.operations[write], history.operations[reader]
        if one.process == other.process:
            return f"{one.who} had run {history.name(write)} before", ()
        way = self._find_visibility_path(write, reader)
        listed = way if len(way) <= 8 else [*way[:4], *way[-3:]]
        names = [history.name(number) for number in listed]
        names[4:4] = ["..."] * (len(listed) < len(way))
        how = "each read from the one before, or followed it in its process"
        return f"{history.name(write)} led to it ({', '.join(names)}: {how})", listed

    def find_visibility_edges(self, write: int, reader: int) -> list[Edge]:
        """Return the edges of a path that makes `write` visible to `reader`."""
        commits = self._commits
        if commits.first_read_from(reader, write) is not None:
            return [(write, reader, READ)]
        nodes = self._find_visibility_path(write, reader)
        return [(one, other, SESSION if commits.first_read_from(other, one) is None else READ) for one, other in pairwise(nodes)]

    def _find_visibility_path(self, write: int, reader: int) -> list[int]:
        """Return the transactions on a path that makes `write` visible to `reader`."""
        commits = self._commits
        way = find_shortest_path(commits.predecessors(), write, reader)
        return [number for number in way if number < len(commits.reads)]
