"""Keys that one client inserts one after another, and others look for in the reverse order: Jepsen's `sequential`.

Each key is inserted and looked for in a transaction of its own.  Who finds a later one, and then not an earlier one, sees the client's
inserts in an order in which it did not make them.  That is neither sequential consistency nor causality, though each transaction by itself
may be serializable.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from ..history import Operation, Value, render
from ..verdict import Verdict
from .findings import Findings, counted, ended
from .shapes import malformed
from .workload import Workload

__all__ = ["SequentialInserts"]


@dataclass(frozen=True)
class SequentialInserts(Workload):
    """No read finds a later insert and then misses an earlier one: `read(g) -> (g, (last, ..., first))`, None for what it did not find.

    Formula: behind what a read found there is no None.  `g` names a group of keys, inserted by one client in their order and looked for
    in the reverse one; inserts themselves are not looked at, as whoever reads knows their order.  Cost: linear in what was read.

    The evidence's kind is `insert-missed`.
    """

    functions: ClassVar[frozenset[str]] = frozenset({"read"})
    lasting: ClassVar[frozenset[str]] = frozenset({"insert-missed"})

    def _judged(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, "insert-missed")
        reads = [one for one in operations if one.ok]
        for read in reads:
            found = self._found(read)
            missed = next((place for place in range(1, len(found)) if found[place] is None and found[place - 1] is not None), None)
            if missed is not None:
                findings.note("insert-missed", partial(_said, read, found[missed - 1]), read)
        if findings:
            return findings.verdict()
        if not reads:
            return self._unknown("nothing was ever read")
        return self._valid(f"{counted(len(reads), 'read')}, each of which found what was inserted before anything that it found")

    def _found(self, read: Operation) -> tuple[Value, ...]:
        result = read.result
        if isinstance(result, tuple) and len(result) == 2 and isinstance(result[1], tuple):
            return result[1]
        raise malformed(self.name, read, f"a read returns its group and what it found there, (g, (last, ..., first)), not {render(result)}")


def _said(read: Operation, later: Value) -> str:
    return f"{ended(read)} found {render(later)}, and then not what had been inserted before it"
