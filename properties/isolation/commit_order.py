"""Encode as a polygraph whether some transactions have a valid order of begin and commit events.

Under snapshot isolation, a transaction that both reads and writes has two events.  Every other transaction has one: a read-only transaction
can commit when it begins, and a write-only one can begin when it commits.  Session order links consecutive transactions.  Real time is
encoded as a chain of helper events, one for each group of completions between invocations, which avoids an edge per pair.
"""

from collections.abc import Sequence
from typing import NamedTuple

from ..history import Value
from .arbitration import INITIAL_WRITER
from .dependencies import NEVER
from .polygraph import NOBODY, Polygraph, Version
from .weak import CommitIndex

__all__ = ["CommitOrderSearch", "LevelSpec"]

EVENTS_PER_TRANSACTION = 300
"""The search budget, in events examined per transaction."""

MIN_BUDGET = 2_000_000
"""The minimum search budget, in events."""

LONGEST = 100
"""A cap on a transaction's duration, in history events, when guessing where it took effect.  Some transactions never complete."""


class LevelSpec(NamedTuple):
    """An isolation level, the anomaly kind that reports its violation, and the constraints that it imposes.

    If `order` is False, the level needs no total order and `visibility.py` decides it.  `updates` then restricts the check to reads of keys
    that the transaction also wrote.
    """

    level: str
    kind: str
    snapshots: bool = False
    sessions: bool = False
    real_time: bool = False
    order: bool = True
    updates: bool = False


class CommitOrderSearch:
    """A search for a commit order of the transactions `numbers` that satisfies an isolation level."""

    def __init__(self, commits: CommitIndex, promise: LevelSpec, numbers: Sequence[int]) -> None:
        self.commits = commits
        self.promise = promise
        self.numbers = numbers
        self._owners: list[int] = []  # per event: its transaction, or `NOBODY` for a real-time helper
        self._hints: list[int] = []
        self._successors: list[list[int]] = []
        self._begins: dict[int, int] = {}
        self._ends: dict[int, int] = {}
        self._invoked = commits.history.dependencies.invoked
        self._completed = commits.history.dependencies.completed
        for number in numbers:
            self._add_transaction(number)
        if promise.sessions:
            self._add_session_edges()
        if promise.real_time:
            self._add_real_time_edges()
        for one, other in commits.versions:
            if one in self._ends and other in self._begins:
                self._successors[self._ends[one]].append(self._begins[other])
        versions = self._collect_versions()
        self._graph = Polygraph(self._successors, self._hints, versions)

    def is_satisfiable(self) -> bool | None:
        """Return whether an order exists, or None if the search budget runs out."""
        return self._graph.solve(max(MIN_BUDGET, EVENTS_PER_TRANSACTION * len(self.numbers)))

    def conflicting_transactions(self) -> list[int]:
        """Return a subset of the transactions that has no valid order.  Call this after `is_satisfiable` returns False."""
        return sorted({self._owners[event] for event in self._graph.proof_events()} - {NOBODY})

    def _add_event(self, number: int, hint: int) -> int:
        self._owners.append(number)
        self._hints.append(hint)
        self._successors.append([])
        return len(self._owners) - 1

    def _add_transaction(self, number: int) -> None:
        commits, invoked = self.commits, self._invoked[number]
        middle = invoked + min(self._completed[number], invoked + LONGEST)
        begin = end = self._add_event(number, middle)
        if self.promise.snapshots and commits.reads[number] and commits.writes[number]:
            end = self._add_event(number, middle)
            self._successors[begin].append(end)
        self._begins[number], self._ends[number] = begin, end

    def _add_session_edges(self) -> None:
        last: dict[int, int] = {}
        for number in self.numbers:
            session = self.commits.sessions[number]
            if session in last:
                self._successors[self._ends[last[session]]].append(self._begins[number])
            last[session] = number

    def _add_real_time_edges(self) -> None:
        moments = [(self._invoked[number], 1, number) for number in self.numbers]
        moments += [(self._completed[number], 0, number) for number in self.numbers if self._completed[number] != NEVER]
        latest = NOBODY
        open_ = False  # True if no invocation has followed the latest helper event
        for when, invokes, number in sorted(moments):
            if invokes:
                open_ = False
                if latest != NOBODY:
                    self._successors[latest].append(self._begins[number])
                continue
            if not open_:
                moment = self._add_event(NOBODY, 2 * when)
                if latest != NOBODY:
                    self._successors[latest].append(moment)
                latest, open_ = moment, True
            self._successors[self._ends[number]].append(latest)

    def _collect_versions(self) -> list[Version]:
        readers: dict[tuple[Value, int], list[int]] = {}
        for number in self.numbers:
            for key in self.commits.writes[number]:
                readers[key, INITIAL_WRITER] = []
                readers[key, number] = []
        for number in self.numbers:
            begin = self._begins[number]
            for key, writer in dict.fromkeys(self.commits.reads[number]):
                if (key, writer) in readers:
                    readers[key, writer].append(begin)
                    if writer != INITIAL_WRITER:
                        self._successors[self._ends[writer]].append(begin)
        return [
            Version(key, NOBODY, NOBODY, found)
            if writer == INITIAL_WRITER
            else Version(key, self._begins[writer], self._ends[writer], found)
            for (key, writer), found in readers.items()
        ]
