"""Weak isolation, decided exactly: monotonic atomic view, read atomic and causal consistency.

The graph of dependencies cannot decide these levels, for two reasons.  They allow cycles in which reads are older than what the
transaction could have seen, and ask only that reads agree with each other.  And of registers most of the order of versions is unknown:
here any order will do that some commit order allows.  A history has the level if transactions can be put into one **commit order**
that respects who read from whom, and in which what a transaction read is the newest of what was *visible* to it, which is

=================================================  ==================================================================================
`monotonic-atomic-view`                            what is written by those from which it had read before (Bailis et al. 2014)
`strong-session-monotonic-atomic-view`             the same, and the commit order respects sessions
`read-atomic`                                      what is written by those from which it reads at all, and earlier in its session
`causal-consistency`                               what precedes it by any path of sessions and reads
=================================================  ==================================================================================

The last three are what Biswas & Enea (2019) and AWDIT (Møldrup & Pavlogiannis, PLDI 2025) call read committed, read atomic and causal
consistency.  Adya's read committed is weaker than theirs (two reads of one transaction may go back in time), and keeps its name here.
Who reads a list reads from everybody who appended to it so far.  In read atomicity and causality the order of a session is always part
(Cerone et al. 2015).  A session is a process: where an outcome is unknown the client goes on under another name, so the session ends
there, which accuses nobody wrongly.

The algorithms are AWDIT's.  If somebody read `x` from A, and B, which wrote `x` too, was visible, B commits before A; the level
holds if and only if these edges make no circle (`arbitration.py`).  For the first three, one intersection of the keys that B wrote with
those that the reader read, the smaller of the two by steps: n^1.5 micro-operations at worst.  For causality vector clocks, n times
sessions.  Of lists the order of versions is known in part, and is respected too.

Each level implies the one above it in the table, so a valid history is looked at once, for causality.  Transactions of unknown outcome
count once their writes were seen; what they read is unknown, and nothing in their session follows, so both choices are exact.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import chain, pairwise

from ..history import Value
from .anomalies import Anomaly, Step, Why
from .arbitration import BEGINNING, Arbitration, Edge, Visibility, path
from .dependencies import KIND, PROCESS, SHIFT, WR, WW
from .explain_cycle import in_time, reasons
from .explain_transactions import shown
from .transactions import Transactions
from .version_nodes import Layers

__all__ = ["WEAK", "Commits", "weak_anomaly"]

SESSION, READ, VERSION = -1, -2, -3
"""Why one transaction commits before another, where nobody's read shows it: kinds of edges for `Arbitration`."""

WEAK = {
    "OTV": "monotonic-atomic-view",
    "OTV-process": "strong-session-monotonic-atomic-view",
    "fractured-read": "read-atomic",
    "causality-violation": "causal-consistency",
}
"""The anomalies, and the weakest level that each rules out; "observed transaction vanishes" and "fractured read" are Bailis's names."""


class Commits:
    """What is known of a history: who wrote, who read what from whom, and sessions."""

    def __init__(self, history: Transactions) -> None:
        self.history = history
        operations = history.operations
        count = len(operations)
        self.counting = [history.committed(number) for number in range(count)]
        self.counted = [number for number, counts in enumerate(self.counting) if counts]
        self.reads: list[list[tuple[Value, int]]] = [
            history.observed(number) if counts and operations[number].ok else [] for number, counts in enumerate(self.counting)
        ]
        self.layers = Layers(history.layers(), chain.from_iterable(self.reads), count)
        nobody: dict[Value, None] = {}
        self.writes = [history.written(number) if counts else nobody for number, counts in enumerate(self.counting)]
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
        """Who is known to have written a key before whom."""

    def arbitration(self, *, sessions: bool) -> Arbitration:
        """What every commit order respects."""
        found = Arbitration(len(self.reads))
        for number, reads in enumerate(self.reads):
            for writer in dict.fromkeys(writer for _key, writer in reads):
                if writer != BEGINNING:
                    found.add(writer, number, READ)
        for one, other in self.versions:
            found.add(one, other, VERSION)
        if sessions:
            for number, before in enumerate(self.before):
                if before >= 0:
                    found.add(before, number, SESSION)
        return found

    def seen(self, number: int) -> Iterator[tuple[int, int]]:
        """Whom a transaction saw by its reads, each with the place of the first of them that shows it."""
        met = {BEGINNING, number}
        for place, (key, writer) in enumerate(self.reads[number]):
            for other in reversed(self.layers.seen(key, writer)):
                if other not in met:
                    met.add(other)
                    yield place, other

    def saw(self, number: int, writer: int) -> int | None:
        """The place of the read by which a transaction saw another first; None if there is none."""
        return next((place for place, other in self.seen(number) if other == writer), None)

    def predecessors(self) -> list[list[int]]:
        """For each transaction the versions that it read, and the one before it in its session; then those of versions."""
        node = self.layers.node
        rows = [[*dict.fromkeys(node(key, writer) for key, writer in reads if writer != BEGINNING)] for reads in self.reads]
        for row, before in zip(rows, self.before, strict=True):
            if before >= 0 and before not in row:
                row.append(before)
        return rows + self.layers.predecessors


def weak_anomaly(commits: Commits) -> Anomaly | None:
    """The gravest of the anomalies of these levels; None if there is none, or if sessions and reads go in a circle, which is G1c."""
    causal = _causal(commits)
    if causal is not None and not _broken(causal):
        return None
    found: tuple[str, Arbitration] | None = None if causal is None else ("causality-violation", causal)
    steps: tuple[tuple[str, Callable[[], Arbitration]], ...] = (
        ("fractured-read", lambda: _atomic(commits)),
        ("OTV-process", lambda: _monotonic(commits, sessions=True)),
        ("OTV", lambda: _monotonic(commits, sessions=False)),
    )
    for kind, look in steps if causal is not None else steps[2:]:
        arbitration = look()
        if not _broken(arbitration):
            break
        found = kind, arbitration
    return None if found is None else _told(commits, *found)


def _broken(arbitration: Arbitration) -> bool:
    return arbitration.vanished is not None or arbitration.circular()


def _monotonic(commits: Commits, *, sessions: bool) -> Arbitration:
    """Whatever a transaction read from somebody is followed by reads that see all that somebody wrote."""
    found = commits.arbitration(sessions=sessions)
    for number, reads in enumerate(commits.reads):
        if len(reads) < 2:
            continue
        places: dict[Value, list[int]] = {}
        for place, (key, _writer) in enumerate(reads):
            places.setdefault(key, []).append(place)
        changes = {key: _changes(row, reads) for key, row in places.items() if len(row) > 1}
        for place, seen in commits.seen(number):
            for key in _common(commits.writes[seen], places):
                # Later reads of the key follow from the first that is of somebody else.
                row = places[key]
                at = bisect_right(row, place)
                if at < len(row) and reads[row[at]][1] == seen:
                    at = changes[key][at] if key in changes else len(row)
                if at < len(row):
                    found.overwritten(seen, reads[row[at]][1], number)
    return found


def _changes(row: list[int], reads: list[tuple[Value, int]]) -> list[int]:
    """For each read of a key the next one of it that saw another's version, by their numbers."""
    found = [len(row)] * len(row)
    for at in reversed(range(len(row) - 1)):
        same = reads[row[at]][1] == reads[row[at + 1]][1]
        found[at] = found[at + 1] if same else at + 1
    return found


def _atomic(commits: Commits) -> Arbitration:
    """A transaction sees all or nothing of another, and all of its session's earlier ones."""
    found = commits.arbitration(sessions=True)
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
                    found.overwritten(own[key], writer, number)
        for _place, seen in commits.seen(number):
            for key in _common(commits.writes[seen], writers):
                for writer in writers[key]:
                    if writer != seen:
                        found.overwritten(seen, writer, number)
        own.update(dict.fromkeys(commits.writes[number], number))
    return found


def _causal(commits: Commits) -> Arbitration | None:
    """Everything on a path to a transaction is visible to it.  None: paths go in a circle."""
    found = commits.arbitration(sessions=True)
    marks = ((number, key, number) for number, keys in enumerate(commits.writes) for key in keys)
    node = commits.layers.node
    reads = [[(key, writer, node(key, writer)) for key, writer in row] for row in commits.reads]
    return found if Visibility(commits.predecessors(), commits.sessions).edges(reads, marks, found) else None


def _common(keys: dict[Value, None], others: dict[Value, list[int]]) -> Iterator[Value]:
    """The keys in both, by steps through the smaller."""
    if len(keys) <= len(others):
        return (key for key in keys if key in others)
    return (key for key in others if key in keys)


# -- words --------------------------------------------------------------------------------------------


def _told(commits: Commits, kind: str, arbitration: Arbitration) -> Anomaly:
    """An anomaly in words."""
    words = Words(commits, kind)
    edges = arbitration.circle()
    if edges is None:
        assert arbitration.vanished is not None
        write, reader = arbitration.vanished
        edges = [*words.way(write, reader), (reader, write, reader)]
    operations = commits.history.operations
    because = [words.why(*edge) for edge in edges]
    steps = tuple(
        Step(operations[source].id, operations[target].id, words.kind(source, why), reason.said, reason.key)
        for (source, target, why), reason in zip(edges, because, strict=True)
    )
    involved = dict.fromkeys([source for source, _target, _why in edges] + [why for *_ends, why in edges if why >= 0])
    witnesses = tuple(witness for reason in because for witness in reason.witnesses)
    return Anomaly(kind, (*reasons(steps),), tuple(operations[number].id for number in involved), steps, witnesses)


class Words:
    """Edges in words, for one kind of anomaly."""

    def __init__(self, commits: Commits, kind: str) -> None:
        self._commits = commits
        self._kind = kind

    def kind(self, source: int, why: int) -> str:
        """What kind of edge this is."""
        return {SESSION: "process", READ: "wr", VERSION: "ww"}.get(why, "rw" if why == source else "ww")

    def why(self, source: int, target: int, why: int) -> Why:
        """Why an edge is there."""
        history = self._commits.history
        one, other = history.name(source), history.name(target)
        if why == SESSION:
            return Why(in_time(history.operations[source], history.operations[target], PROCESS))
        if why == READ:
            return history.why(source, target, WR)
        if why == VERSION:
            return history.why(source, target, WW)
        if why == source:  # a read of what was there in the beginning
            key = next(key for key, writer in self._commits.reads[why] if writer == BEGINNING and key in self._commits.writes[target])
            return Why(f"{one} read {shown(key)} as it was in the beginning, so {one} came before {other}, which wrote it", shown(key))
        reader = history.name(why)
        key = self._key(source, target, why)
        seen, way = self._seen(source, why)
        said = f"{one} wrote {shown(key)} before {other} did: {reader} read it as {other} left it, although {seen}"
        return Why(said, shown(key), tuple(history.operations[number].id for number in (why, *way)))

    def _key(self, write: int, later: int, reader: int) -> Value:
        """The key of which a reader saw the later version."""
        written = self._commits.writes[write]
        shared = [key for key, writer in self._commits.reads[reader] if writer == later and key in written]
        if self._kind.startswith("OTV"):
            first = self._commits.saw(reader, write) or 0
            after = [key for key, writer in self._commits.reads[reader][first + 1 :] if writer == later and key in written]
            return (after or shared)[0]
        return shared[0]

    def _seen(self, write: int, reader: int) -> tuple[str, Sequence[int]]:
        """Why a write was visible to a reader, and through whom."""
        history, commits = self._commits.history, self._commits
        place = commits.saw(reader, write)
        if place is not None:
            read = commits.reads[reader][place][0]
            earlier = " before that" if self._kind.startswith("OTV") else ""
            return f"it read {shown(read)} from {history.name(write)}{earlier}", ()
        one, other = history.operations[write], history.operations[reader]
        if one.process == other.process:
            return f"{one.who} had run {history.name(write)} before", ()
        way = self._path(write, reader)
        told = way if len(way) <= 8 else [*way[:4], *way[-3:]]
        names = [history.name(number) for number in told]
        names[4:4] = ["..."] * (len(told) < len(way))
        how = "each read from the one before, or followed it in its process"
        return f"{history.name(write)} led to it ({', '.join(names)}: {how})", told

    def way(self, write: int, reader: int) -> list[Edge]:
        """The edges of a path along which a write is visible to a reader."""
        commits = self._commits
        if commits.saw(reader, write) is not None:
            return [(write, reader, READ)]
        nodes = self._path(write, reader)
        return [(one, other, SESSION if commits.saw(other, one) is None else READ) for one, other in pairwise(nodes)]

    def _path(self, write: int, reader: int) -> list[int]:
        """The transactions on a path along which a write is visible to a reader."""
        commits = self._commits
        way = path(commits.predecessors(), write, reader)
        return [number for number in way if number < len(commits.reads)]
