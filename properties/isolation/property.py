"""Isolation as a property: a level of isolation that a run, or a recorded history, must keep."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from .._support.batch_monitor import Collecting
from ..history import Operation, Value
from ..specification import SpecificationError
from ..verdict import Evidence, Monitor, Status, Verdict
from .analysis import WORKLOADS, Analysis, analyse
from .anomalies import meaning
from .explain_cycle import explained
from .explain_transactions import Places, in_history, named
from .levels import LEVELS, ruled_out, weakest

__all__ = ["Isolation"]

FEW = 1_000
"""Transactions up to which all levels are looked at when one does not hold."""

MOST = 2
"""How many writers of one value are told."""

UNDECIDED = "nothing that it forbids was found, but the search for an order of the transactions that shows it was given up"


@dataclass(frozen=True)
class Isolation:
    """The transactions of a run keep a level of isolation: `Isolation("snapshot-isolation", workload="list-append")`.

    Formula: some order of the versions of each key explains what the transactions read, and leaves nothing that the level forbids (see
    `levels.py` for what that is, `transactions.py` for what a transaction looks like).  What cannot be seen in the reads is not held
    against the database.  If a value that was read was written twice to one key, reads do not say which write they saw, and the verdict is
    `unknown`, unless other keys show what the level forbids.  It is `unknown` too if the search for such an order (`strong.py`) gives up.

    Cost: linear for lists without cycles and for registers with a serial order (`serial.py`), else transactions times sessions for
    registers (`weak.py`), and that search; see `cycles.py` for the others.  Sources: Adya 1999; Kingsbury & Alvaro 2020; for the weak
    levels see `weak.py`.

    `functions` restricts the property to some of the operations; None takes them all, and refuses those that are no transactions.
    `sequential_keys` and `linearizable_keys` are assumptions about registers (see `rw_register.py`), which begin as `initial_value`.

    The evidence's kind is the gravest anomaly that rules the level out, such as `G-single-realtime`; its lines give the
    transactions, why each must come before the next, and which levels are ruled out and which still stand.  `places` says where the
    operations stand that are told of, for who reads the history in a file.
    """

    level: str = "strict-serializable"
    workload: str = "list-append"
    functions: frozenset[str] | None = None
    sequential_keys: bool = False
    linearizable_keys: bool = False
    initial_value: Value = None
    places: Places = field(default=in_history, repr=False, compare=False)

    def __post_init__(self) -> None:
        """Refuses levels and workloads that there are not.

        Raises:
            SpecificationError: says which ones there are.
        """
        if self.level not in LEVELS:
            raise SpecificationError(f"there is no level of isolation {self.level!r}: there are {', '.join(LEVELS)}")
        if self.workload not in WORKLOADS:
            raise SpecificationError(f"there is no workload {self.workload!r}: there are {' and '.join(WORKLOADS)}")
        if self.workload == "list-append" and self.initial_value is not None:
            raise SpecificationError("lists are empty at first")
        if self.workload == "list-append" and (self.sequential_keys or self.linearizable_keys):
            raise SpecificationError("lists show the order of their versions: assumptions about keys are for rw-register")

    @property
    def name(self) -> str:
        """For example `Isolation(strict-serializable, list-append)`."""
        return f"Isolation({self.level}, {self.workload})"

    def start(self) -> Monitor:
        """A fresh monitor, which looks whenever the history has doubled."""
        return Collecting(self, growth=2, for_good=_for_good)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """The verdict on these operations.

        Raises:
            SpecificationError: one of them is no transaction of this workload.
        """
        chosen = [one for one in operations if self.functions is None or one.function in self.functions]
        analysis = self._analyse(chosen, self.level)
        if self.level in analysis.ruled_out:
            # People want to know what they have instead, which takes longer the more transactions there are.
            return self._invalid(self._analyse(chosen, None) if analysis.unasked and len(chosen) <= FEW else analysis, chosen)
        if analysis.ambiguous:
            return Verdict(self.name, Status.UNKNOWN, self._ambiguous(analysis, chosen))
        if self.level in analysis.undecided:
            return Verdict(self.name, Status.UNKNOWN, UNDECIDED)
        if not analysis.transactions:
            return Verdict(self.name, Status.VALID, "there are no transactions to judge")
        found = ", ".join(kind for kind, _count in analysis.counts)
        others = f"; but for {found}, which this level allows" if found else ""
        return Verdict(self.name, Status.VALID, f"nothing that {self.level} forbids was read{others}")

    def _analyse(self, operations: Sequence[Operation], level: str | None) -> Analysis:
        assumed = {"sequential_keys": self.sequential_keys, "linearizable_keys": self.linearizable_keys}
        if self.initial_value is not None:
            operations = [replace(one, argument=self._begun(one.argument), result=self._begun(one.result)) for one in operations]
        return analyse(operations, self.workload, **assumed, level=level)

    def _begun(self, parts: Value) -> Value:
        """Micro-operations with nil where there is what every key begins with."""
        if not isinstance(parts, tuple):
            return parts
        return tuple((*part[:2], None) if isinstance(part, tuple) and part[2:] == (self.initial_value,) else part for part in parts)

    def _ambiguous(self, analysis: Analysis, operations: Sequence[Operation]) -> str:
        writers = [one for one in operations if one.id in analysis.writers]
        told = map(named, writers[:MOST], self.places(writers[:MOST]))
        return f"{analysis.ambiguous} (written by {' and '.join(told)})"

    def _invalid(self, analysis: Analysis, operations: Sequence[Operation]) -> Verdict:
        against = {kind for kind, _count in analysis.counts if self.level in ruled_out([kind])}
        decisive = next(anomaly for anomaly in analysis.anomalies if anomaly.kind in against)
        lines = explained(decisive, operations, self.places)
        found = [f"{kind} ({count} times)" if count > 1 else kind for kind, count in analysis.counts]
        if found != [decisive.kind]:
            lines.append(f"Found in all: {', '.join(found)}.")
        out = weakest(analysis.ruled_out)
        lines.append(f"Ruled out: {', '.join(out)}{', and all that is stronger' if len(out) < len(analysis.ruled_out) else ''}.")
        lines.append(f"Still standing: {', '.join(analysis.standing) or 'nothing'}.")
        if analysis.undecided:
            lines.append(f"Not decided: {', '.join(analysis.undecided)}.")
        if analysis.unasked:
            lines.append(f"Not looked for, as it takes longer: {', '.join(analysis.unasked)}.")
        evidence = Evidence(decisive.kind, tuple(lines), decisive.operations)
        reason = f"{decisive.kind}: {meaning(decisive.kind)}"
        return Verdict(self.name, Status.INVALID, reason, evidence)


def _for_good(verdict: Verdict) -> bool:
    # A value that nobody wrote so far may be one that somebody writes later, which is another anomaly.
    return verdict.evidence is not None and verdict.evidence.kind != "garbage-read"
