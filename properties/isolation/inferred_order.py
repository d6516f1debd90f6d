"""Infer version orders that no read reveals but that consistent view forces.

Suppose that two transactions wrote a key and no read shows their order.  Consistent view, repeatable read and all stronger levels forbid
cycles with at most one `rw` edge.  If one order would create such a cycle, the other order must hold:

- If T has an `rw` edge to U and both wrote some key, T wrote that key first.  Otherwise there is a G-single cycle.  Snapshot databases call
  this rule first-committer-wins.
- If R read `x` from A and anything from B, and B also wrote `x`, B wrote `x` first.  Otherwise R saw B but read a version that B had
  overwritten, which is also G-single.
- Each new `ww` edge adds `rw` edges from the readers of the earlier version.

These edges hold in every version order that has no such cycle.  A cycle that uses them therefore proves at best a G-single, even if it
looks like G0 or G1c.  It cannot rule out a level weaker than consistent view.

The rules are incomplete, because deciding these levels with an unknown version order is NP-complete (Papadimitriou 1979; Biswas & Enea
2019).  `strong.py` does the complete search.

Cost: the pairs of readers and writers of each version, plus each transaction's micro-operations times the transactions that it read from.
`EFFORT` limits the pairs.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ..history import Value
from .anomalies import EdgeExplanation
from .arbitration import INITIAL_WRITER
from .dependencies import KIND, RW, SHIFT, WW
from .explain_transactions import format_txn_value
from .transactions import Transactions

__all__ = ["ForcedEdges", "at_least_single"]

EFFORT = 1_000_000
"""The maximum number of transaction pairs to examine."""


def at_least_single(kind: str) -> str:
    """Return the kind that a cycle with forced edges proves: G0 and G1c become G-single, and other kinds are unchanged."""
    graver = next((cycle for cycle in ("G0", "G1c") if kind.startswith(cycle)), None)
    return kind if graver is None else f"G-single{kind.removeprefix(graver)}"


class Inference(NamedTuple):
    """The cause of a forced edge: the rule applied, the key that both transactions wrote, and the transaction that proves it."""

    rule: str
    key: Value
    reader: int


class ForcedEdges:
    """The `ww` and `rw` edges that no read reveals, but that must hold if the history has no cycle with at most one `rw` edge.

    The constructor adds them to the history's dependency graph.  `reasons` maps (source, target, kind) to the cause of each edge.
    """

    def __init__(self, history: Transactions) -> None:
        self.reasons: dict[tuple[int, int, int], Inference] = {}
        self._history = history
        self._dependencies = history.dependencies
        count = history.dependencies.transactions
        is_committed = [history.is_committed(number) for number in range(count)]
        nothing: dict[Value, None] = {}
        self._writes = [history.written_keys(number) if counts else nothing for number, counts in enumerate(is_committed)]
        reads = [
            history.external_reads(number) if counts and history.operations[number].ok else [] for number, counts in enumerate(is_committed)
        ]
        self._readers: dict[tuple[Value, int], list[int]] = {}
        for number, row in enumerate(reads):
            for key, writer in row:
                self._readers.setdefault((key, writer), []).append(number)
        self._effort = EFFORT
        self._fresh: list[tuple[int, int]] = []  # new `rw` edges that are not processed yet
        for number, row in enumerate(reads):
            self._infer_from_reads(number, row)
        for number in range(count):
            for other in self._rw_targets(number):
                self._infer_from_rw(number, other)
            while self._fresh:
                self._infer_from_rw(*self._fresh.pop())

    def explain_edge(self, source: int, target: int, kind: int) -> EdgeExplanation | None:
        """Return the explanation of a forced edge, or None if the edge is not forced."""
        reason = self.reasons.get((source, target, kind))
        if reason is None:
            return None
        one, other, key = self._history.name(source), self._history.name(target), format_txn_value(reason.key)
        if reason.rule == "overwritten":
            forced = self.explain_edge(source, target, RW)
            if forced is not None:
                return forced._replace(said=f"{forced.said}, and wrote {key} first", key=key)
            missed = self._history.explain_edge(source, target, RW)
            return EdgeExplanation(f"{one} wrote {key} before {other} did: {missed.said}", key, missed.witnesses)
        witness, shows = self._history.name(reason.reader), (self._history.operations[reason.reader].id,)
        if reason.rule == "seen":
            said = f"{one} wrote {key} before {other} did: {witness} saw {one}, and read {key} as {other} left it"
            return EdgeExplanation(said, key, shows)
        before = self.explain_edge(reason.reader, target, WW)
        assert before is not None, "this edge was put down after that one"
        said = f"{one} read {key} as {witness} left it, so {one} came before {other} as well"
        return EdgeExplanation(f"{before.said}; {said}", key, tuple(dict.fromkeys((*shows, *before.witnesses))))

    def _infer_from_reads(self, reader: int, reads: list[tuple[Value, int]]) -> None:
        """Apply the rule that a reader sees all writes of every transaction that it read from."""
        seen = dict.fromkeys(writer for _key, writer in reads if writer != INITIAL_WRITER)
        if len(seen) < 2:
            return
        for key, writer in reads:
            for other in seen if writer != INITIAL_WRITER else ():
                self._effort -= 1
                if other != writer and key in self._writes[other]:
                    self._order_writes(other, writer, Inference("seen", key, reader))

    def _rw_targets(self, number: int) -> Iterator[int]:
        """Yield the targets of the transaction's `rw` edges, following junctions."""
        successors, count = self._dependencies.successors, self._dependencies.transactions
        for edge in [edge for edge in successors[number] if edge & KIND == RW]:
            target = edge >> SHIFT
            if target < count:
                yield target
            else:
                yield from [after >> SHIFT for after in successors[target]]

    def _infer_from_rw(self, number: int, other: int) -> None:
        """Given an `rw` edge from `number` to `other`, order their writes to each key that both wrote."""
        self._effort -= 1
        if self._effort > 0:
            mine, theirs = self._writes[number], self._writes[other]
            for key in mine if len(mine) < len(theirs) else theirs:
                if key in mine and key in theirs:
                    self._order_writes(number, other, Inference("overwritten", key, number))

    def _order_writes(self, source: int, target: int, reason: Inference) -> None:
        """Add a `ww` edge, and `rw` edges to `target` from the readers of the version that `source` wrote."""
        if not self._add_edge(source, target, WW, reason):
            return
        for reader in self._readers.get((reason.key, source), ()):
            if reader != target and self._add_edge(reader, target, RW, Inference("left", reason.key, source)):
                self._fresh.append((reader, target))

    def _add_edge(self, source: int, target: int, kind: int, reason: Inference) -> bool:
        """Add an edge.  Return True if it is new."""
        if source == target or (source, target, kind) in self.reasons or target << SHIFT | kind in self._dependencies.successors[source]:
            return False
        self.reasons[source, target, kind] = reason
        self._dependencies.add(source, target, kind)
        return True
