"""What can be wrong with a history of transactions: anomalies, and the notebook in which they are collected."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from .levels import ANOMALIES

if TYPE_CHECKING:
    import networkx as nx

__all__ = ["Anomaly", "Findings", "Step", "Why", "meaning", "picture"]

EXAMPLES = 4
"""How many anomalies of a kind are kept; of a database that is thoroughly broken there may be as many as reads."""


MEANINGS = {
    "garbage-read": "a transaction read what nobody had written",
    "duplicate-elements": "a list held an element more than once",
    "cyclic-versions": "the versions of a key have no order, if keys are as was assumed",
    "G0": "transactions overwrote one another in a circle (dirty write)",
    "G1a": "a transaction read what one that failed had written (aborted read)",
    "dirty-update": "a transaction wrote upon what one that failed had written",
    "incompatible-order": "a read of a list contradicts another one, or the order in which a transaction appended to it",
    "G1b": "a transaction read what another was about to replace (intermediate read)",
    "future-read": "a transaction read what it wrote only later",
    "G1c": "transactions saw or overwrote one another's writes in a circle",
    "internal": "a transaction contradicts itself",
    "lost-update": "a transaction changed a version that another had changed, without that change",
    "G-single": "a transaction missed a write that came before it (read skew)",
    "G-nonadjacent": "what was read fits no order of the writes (long fork)",
    "G2-item": "transactions missed one another's writes in a circle (write skew)",
    "OTV": "a transaction saw what another wrote, and then did not (observed transaction vanishes)",
    "OTV-process": "a transaction saw what another wrote, and then did not, if the order of each process counts",
    "fractured-read": "a transaction saw only a part of what another wrote, or not what its own process had written",
    "causality-violation": "a transaction missed what came before something that it saw",
}
"""Every kind of anomaly in a few words; those of cycles may have one of `COUNTING` behind them."""

COUNTING = {"-process": ", if the order of each process counts", "-realtime": ", if real time counts"}


def meaning(kind: str) -> str:
    """What an anomaly of this kind is, for who does not know its name."""
    if kind in MEANINGS:
        return MEANINGS[kind]
    suffix = next(one for one in COUNTING if kind.endswith(one))
    return f"{MEANINGS[kind.removesuffix(suffix)].partition(' (')[0]}{COUNTING[suffix]}"


class Why(NamedTuple):
    """Why one transaction comes before another: a sentence that says so and shows it, the key in question, if there is one, and the ids of
    the others that it speaks of."""

    said: str
    key: str = ""
    witnesses: tuple[int, ...] = ()


class Step(msgspec.Struct, frozen=True):
    """One edge of a cycle: operation `before` must come before operation `after`, and why.

    `kind` is ww, wr, rw, process or realtime, `key` what the first three are about.
    """

    before: int
    after: int
    kind: str
    why: str
    key: str = ""

    @property
    def label(self) -> str:
        """`ww x`, `realtime`."""
        return f"{self.kind} {self.key}".rstrip()


class Anomaly(msgspec.Struct, frozen=True):
    """Something that must not happen at some level of isolation.

    `kind` is one of `levels.ANOMALIES`.  `lines` tell it to a person who knows the transactions (see `explain_transactions.py`);
    `operations` are the ids
    of those, the decisive one last, and `witnesses` of the others that the lines speak of.  A cycle has its `steps`, in order, the last of
    which leads back to the first.
    """

    kind: str
    lines: tuple[str, ...]
    operations: tuple[int, ...]
    steps: tuple[Step, ...] = ()
    witnesses: tuple[int, ...] = ()

    @property
    def told(self) -> tuple[int, ...]:
        """The ids of all that the lines speak of."""
        return tuple(dict.fromkeys((*self.operations, *self.witnesses)))


class Findings:
    """The anomalies of a history: the first few of each kind, and how many there are."""

    def __init__(self) -> None:
        self.counts: dict[str, int] = {}
        self._kept: dict[str, list[Anomaly]] = {}

    def wants(self, kind: str) -> bool:
        """Count one more of a kind; True if it should be told in full."""
        self.counts[kind] = self.counts.get(kind, 0) + 1
        return self.counts[kind] <= EXAMPLES

    def keep(self, anomaly: Anomaly) -> None:
        """Take one that was wanted."""
        self._kept.setdefault(anomaly.kind, []).append(anomaly)

    def rename(self, kind: str, other: str) -> None:
        """Call what was found by another name, under which there is nothing yet."""
        self.counts[other] = self.counts.pop(kind)
        self._kept[other] = [msgspec.structs.replace(anomaly, kind=other) for anomaly in self._kept.pop(kind, [])]

    def anomalies(self) -> tuple[Anomaly, ...]:
        """Those that were kept, the gravest first."""
        return tuple(anomaly for kind in ANOMALIES for anomaly in self._kept.get(kind, ()))


def picture(anomalies: Iterable[Anomaly]) -> nx.MultiDiGraph[int]:
    """The cycles of some anomalies as one graph, for people and for drawing: nodes are operation ids, edges have `kind` and `why`.

    networkx is imported when this is called, which takes half a second the first time.
    """
    import networkx as nx  # noqa: PLC0415  # half a second

    graph: nx.MultiDiGraph[int] = nx.MultiDiGraph()
    for anomaly in anomalies:
        graph.add_nodes_from(anomaly.operations)
        for step in anomaly.steps:
            graph.add_edge(step.before, step.after, key=step.kind, kind=step.kind, why=step.why)
    return graph
