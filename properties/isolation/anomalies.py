"""Anomalies of transaction histories, and the collector that counts them."""

from typing import NamedTuple

import msgspec

from .levels import ANOMALIES

__all__ = ["Anomaly", "AnomalyCollector", "EdgeExplanation", "Step", "describe_anomaly_kind"]

EXAMPLES = 4
"""The number of examples kept per kind.  A badly broken database can produce one anomaly per read."""


MEANINGS = {
    "garbage-read": "a transaction read a value that was never written",
    "duplicate-elements": "a list held an element more than once",
    "cyclic-versions": "the assumptions about keys give a cyclic version order",
    "G0": "transactions overwrote one another in a cycle (dirty write)",
    "G1a": "a transaction read a write of a failed transaction (aborted read)",
    "dirty-update": "a transaction built on a write of a failed transaction",
    "incompatible-order": "a read of a list contradicts another one, or the order in which a transaction appended to it",
    "G1b": "a transaction read another's non-final write (intermediate read)",
    "future-read": "a transaction read a value before writing it itself",
    "G1c": "transactions saw or overwrote one another's writes in a cycle",
    "internal": "a transaction contradicts itself",
    "lost-update": "a transaction updated a key without seeing another's update",
    "G-single": "a transaction missed a write that came before it (read skew)",
    "G-nonadjacent": "the reads fit no single order of the writes (long fork)",
    "G2-item": "transactions missed one another's writes in a cycle (write skew)",
    "OTV": "a transaction saw what another wrote, and then did not (observed transaction vanishes)",
    "OTV-process": "a transaction saw what another wrote, and then did not, if the order of each process counts",
    "fractured-read": "a transaction saw only some writes of another, or missed a write of its own process",
    "causality-violation": "a transaction saw a write but missed one that causally precedes it",
}
"""A short description of each kind of anomaly.  The name of a cycle may also end in one of the suffixes in `COUNTING`."""

COUNTING = {"-process": ", if the order of each process counts", "-realtime": ", if real time counts"}


def describe_anomaly_kind(kind: str) -> str:
    """Return a plain description of an anomaly kind such as `G-single-realtime`."""
    if kind in MEANINGS:
        return MEANINGS[kind]
    suffix = next(one for one in COUNTING if kind.endswith(one))
    return f"{MEANINGS[kind.removesuffix(suffix)].partition(' (')[0]}{COUNTING[suffix]}"


class EdgeExplanation(NamedTuple):
    """The explanation of an edge: a sentence, the key involved (if any), and the ids of the other transactions that it mentions."""

    said: str
    key: str = ""
    witnesses: tuple[int, ...] = ()


class Step(msgspec.Struct, frozen=True):
    """One edge of a cycle: operation `before` must precede operation `after`.

    Attributes:
        before: The id of the earlier operation.
        after: The id of the later operation.
        kind: "ww", "wr", "rw", "process" or "realtime".
        why: A sentence that justifies the edge.
        key: The key of a ww, wr or rw dependency.
    """

    before: int
    after: int
    kind: str
    why: str
    key: str = ""

    @property
    def label(self) -> str:
        """The edge's label in a diagram, such as `ww x` or `realtime`."""
        return f"{self.kind} {self.key}".rstrip()


class Anomaly(msgspec.Struct, frozen=True):
    """One occurrence of a phenomenon that some isolation level forbids.

    Attributes:
        kind: One of `ANOMALIES`.
        lines: The explanation, which names transactions as `T7`.
        operations: The ids of the transactions involved, with the decisive one last.
        steps: The edges of a cycle, in order.  Empty if the anomaly is not a cycle.
        witnesses: The ids of the other transactions that `lines` mentions.
    """

    kind: str
    lines: tuple[str, ...]
    operations: tuple[int, ...]
    steps: tuple[Step, ...] = ()
    witnesses: tuple[int, ...] = ()

    @property
    def mentioned_transactions(self) -> tuple[int, ...]:
        """The ids of all transactions that the explanation mentions."""
        return tuple(dict.fromkeys((*self.operations, *self.witnesses)))


class AnomalyCollector:
    """A collector that counts the anomalies of each kind and keeps the first few examples."""

    def __init__(self) -> None:
        self.counts: dict[str, int] = {}
        self._kept: dict[str, list[Anomaly]] = {}

    def count_and_want_example(self, kind: str) -> bool:
        """Count one more anomaly of this kind.  Return True if the caller should build it and pass it to `store_example`."""
        self.counts[kind] = self.counts.get(kind, 0) + 1
        return self.counts[kind] <= EXAMPLES

    def store_example(self, anomaly: Anomaly) -> None:
        """Store an example for which `count_and_want_example` returned True."""
        self._kept.setdefault(anomaly.kind, []).append(anomaly)

    def relabel_kind(self, kind: str, other: str) -> None:
        """Relabel the anomalies of `kind` as `other`, which must have none yet."""
        self.counts[other] = self.counts.pop(kind)
        self._kept[other] = [msgspec.structs.replace(anomaly, kind=other) for anomaly in self._kept.pop(kind, [])]

    def anomalies(self) -> tuple[Anomaly, ...]:
        """Return the stored examples, most severe first."""
        return tuple(anomaly for kind in ANOMALIES for anomaly in self._kept.get(kind, ()))
