"""The question whether some transactions fit into an order of beginnings and commits, as a polygraph.

A transaction that only reads may commit as soon as it began, and one that only writes may begin when it commits; so it is one event, as
all are where transactions run alone.  The order of a session is that of its transactions.  Real time needs one more event for each
completion that an invocation follows, and all these in a row, instead of an edge for each pair.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from ..history import Value
from .arbitration import BEGINNING
from .dependencies import NEVER
from .polygraph import NOBODY, Polygraph, Version
from .weak import Commits

__all__ = ["Promise", "Schedule"]

PATIENCE = 300
"""How many events may be looked at, for each transaction."""

LEAST = 2_000_000
"""How many may be in any case."""

LONGEST = 100
"""Events after its invocation in which a transaction is expected to take effect: one may take for ever."""


class Promise(NamedTuple):
    """A level of isolation, what it is called if it is broken, and what it asks beyond an order.

    Without `order` it is for `visibility.py`; then `updates` says that only those reads count whose key the transaction wrote as well.
    """

    level: str
    kind: str
    snapshots: bool = False
    sessions: bool = False
    real_time: bool = False
    order: bool = True
    updates: bool = False


class Schedule:
    """Some transactions, by their numbers, and whether they can have run as was promised."""

    def __init__(self, commits: Commits, promise: Promise, numbers: Sequence[int]) -> None:
        self.commits = commits
        self.promise = promise
        self.numbers = numbers
        self._whose: list[int] = []  # per event: the transaction, or `NOBODY`
        self._hints: list[int] = []
        self._successors: list[list[int]] = []
        self._begins: dict[int, int] = {}
        self._ends: dict[int, int] = {}
        self._invoked = commits.history.dependencies.invoked
        self._completed = commits.history.dependencies.completed
        for number in numbers:
            self._add(number)
        if promise.sessions:
            self._respect_sessions()
        if promise.real_time:
            self._respect_real_time()
        for one, other in commits.versions:
            if one in self._ends and other in self._begins:
                self._successors[self._ends[one]].append(self._begins[other])
        versions = self._versions()
        self._graph = Polygraph(self._successors, self._hints, versions)

    def possible(self) -> bool | None:
        """Whether there is an order; None if that is not known after looking at `PATIENCE` events per transaction."""
        return self._graph.solve(max(LEAST, PATIENCE * len(self.numbers)))

    def involved(self) -> list[int]:
        """If there is none: transactions that have none among themselves."""
        return sorted({self._whose[event] for event in self._graph.involved()} - {NOBODY})

    def _event(self, number: int, hint: int) -> int:
        self._whose.append(number)
        self._hints.append(hint)
        self._successors.append([])
        return len(self._whose) - 1

    def _add(self, number: int) -> None:
        commits, invoked = self.commits, self._invoked[number]
        middle = invoked + min(self._completed[number], invoked + LONGEST)
        begin = end = self._event(number, middle)
        if self.promise.snapshots and commits.reads[number] and commits.writes[number]:
            end = self._event(number, middle)
            self._successors[begin].append(end)
        self._begins[number], self._ends[number] = begin, end

    def _respect_sessions(self) -> None:
        last: dict[int, int] = {}
        for number in self.numbers:
            session = self.commits.sessions[number]
            if session in last:
                self._successors[self._ends[last[session]]].append(self._begins[number])
            last[session] = number

    def _respect_real_time(self) -> None:
        moments = [(self._invoked[number], 1, number) for number in self.numbers]
        moments += [(self._completed[number], 0, number) for number in self.numbers if self._completed[number] != NEVER]
        latest = NOBODY
        open_ = False  # whether nothing was invoked since
        for when, invokes, number in sorted(moments):
            if invokes:
                open_ = False
                if latest != NOBODY:
                    self._successors[latest].append(self._begins[number])
                continue
            if not open_:
                moment = self._event(NOBODY, 2 * when)
                if latest != NOBODY:
                    self._successors[latest].append(moment)
                latest, open_ = moment, True
            self._successors[self._ends[number]].append(latest)

    def _versions(self) -> list[Version]:
        readers: dict[tuple[Value, int], list[int]] = {}
        for number in self.numbers:
            for key in self.commits.writes[number]:
                readers[key, BEGINNING] = []
                readers[key, number] = []
        for number in self.numbers:
            begin = self._begins[number]
            for key, writer in dict.fromkeys(self.commits.reads[number]):
                if (key, writer) in readers:
                    readers[key, writer].append(begin)
                    if writer != BEGINNING:
                        self._successors[self._ends[writer]].append(begin)
        return [
            Version(key, NOBODY, NOBODY, found) if writer == BEGINNING else Version(key, self._begins[writer], self._ends[writer], found)
            for (key, writer), found in readers.items()
        ]
