"""The `Isolation` property, which checks a run or a recorded history against an isolation level."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from .._support.interruption import keep_violation
from ..batch_monitor import BatchMonitor
from ..history import Operation, Value
from ..models.revealing import READING_TRANSACTIONS
from ..specification import SpecificationError
from ..verdict import Evidence, Monitor, Status, Verdict
from .analysis import WORKLOADS, Analysis, analyse
from .anomalies import describe_anomaly_kind
from .explain_cycle import explained
from .explain_transactions import Places, format_txn_name, in_history
from .levels import LEVELS, SYNONYMS, ruled_out, weakest

__all__ = ["Isolation"]

FULL_ANALYSIS_LIMIT = 1_000
"""After a violation, all other levels are also decided if the history has at most this many transactions."""

MAX_WRITERS_SHOWN = 2
"""The maximum number of writers named for an ambiguous value."""

UNDECIDED = "no violation was found, but the search for a valid order of the transactions ran out of budget"


@dataclass(frozen=True)
class Isolation:
    """Check that transactions satisfy an isolation level, as Elle does.

    The history is valid if some version order explains all reads and has no anomaly that the level forbids.  Only anomalies that the reads
    reveal are reported.  A transaction is a `txn` operation whose argument is a tuple of micro-operations, such as `(("append", "x", 5),
    ("r", "y", None))`.

    The verdict is `unknown` if the search for an order gives up.  It is also `unknown` if a value that was read was written twice to one
    key, unless the other keys show a violation.

    Evidence: the kind is the most severe anomaly that rules out the level, such as `G-single-realtime`.  The lines list the transactions,
    why each must precede the next, and which levels are ruled out.

    Cost: linear for lists without cycles and for registers with a serial order.  Other register histories take transactions times sessions,
    plus a search with a step limit.  Sources: Adya 1999; Kingsbury & Alvaro 2020.

    Args:
        level: The isolation level, such as "serializable" or "snapshot-isolation".  See docs/reference/consistency.md.
        workload: "list-append" or "rw-register".
        functions: Check only operations with these function names.  With None, every operation must be a transaction.
        sequential_keys: Assume that each register is sequentially consistent.
        linearizable_keys: Assume that each register is linearizable.
        initial_value: The initial value of every register.
        places: A function that describes where operations are, for example by line number.

    Raises:
        SpecificationError: The level or workload is unknown, or a register option is used with "list-append".

    Example:
        >>> Isolation("snapshot-isolation", workload="list-append").name
        'Isolation(snapshot-isolation, list-append)'
    """

    level: str = "strict-serializable"
    workload: str = "list-append"
    functions: frozenset[str] | None = None
    sequential_keys: bool = False
    linearizable_keys: bool = False
    initial_value: Value = None
    places: Places = field(default=in_history, repr=False, compare=False)
    _kp_checker_kind = "transactions"  # see `registry.Checker.kind`

    def __post_init__(self) -> None:
        if isinstance(self.level, str):
            object.__setattr__(self, "level", SYNONYMS.get(self.level, self.level))  # verdicts have one name for a level
        if self.level not in LEVELS:
            raise SpecificationError(f"unknown isolation level {self.level!r}: choose one of {', '.join(LEVELS)}")
        if self.workload not in WORKLOADS:
            raise SpecificationError(f"unknown workload {self.workload!r}: choose {' or '.join(WORKLOADS)}")
        if self.workload == "list-append" and self.initial_value is not None:
            raise SpecificationError("initial_value applies only to rw-register, because lists always start empty")
        if self.workload == "list-append" and (self.sequential_keys or self.linearizable_keys):
            raise SpecificationError("sequential_keys and linearizable_keys apply only to rw-register, not to list-append")

    @property
    def name(self) -> str:
        """The name shown in verdicts, such as `Isolation(strict-serializable, list-append)`."""
        return f"Isolation({self.level}, {self.workload})"

    def start(self) -> Monitor:
        """Return a new monitor that checks the history each time its length doubles."""
        return BatchMonitor(self, growth=2, for_good=_is_final, revealing=READING_TRANSACTIONS)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check a history against the isolation level.

        Args:
            operations: The operations of the history.

        Returns:
            The verdict, with evidence if it is invalid.

        Raises:
            SpecificationError: An operation is not a transaction of this workload.
        """
        chosen = [one for one in operations if self.functions is None or one.function in self.functions]
        analysis = self._kp_analyse(chosen, self.level)
        if self.level in analysis.ruled_out:
            # Users want to know which levels do hold, but deciding that is slow on long histories.
            if analysis.unasked and len(chosen) <= FULL_ANALYSIS_LIMIT:
                with keep_violation():
                    full = self._kp_analyse(chosen, None)
                    if self.level in full.ruled_out:  # its searches have budgets too
                        analysis = full
            return self._kp_invalid_verdict(analysis, chosen)
        if analysis.ambiguous:
            return Verdict(self.name, Status.UNKNOWN, self._kp_ambiguity_reason(analysis, chosen))
        if self.level in analysis.undecided:
            return Verdict(self.name, Status.UNKNOWN, UNDECIDED)
        if not analysis.transactions:
            return Verdict(self.name, Status.VALID, "there are no transactions to judge")
        found = ", ".join(kind for kind, _count in analysis.counts)
        others = f"; found {found}, which this level allows" if found else ""
        return Verdict(self.name, Status.VALID, f"nothing that {self.level} forbids was read{others}")

    def _kp_analyse(self, operations: Sequence[Operation], level: str | None) -> Analysis:
        assumed = {"sequential_keys": self.sequential_keys, "linearizable_keys": self.linearizable_keys}
        if self.initial_value is not None:
            normalize = self._kp_normalize_initial_values
            operations = [replace(one, argument=normalize(one.argument), result=normalize(one.result)) for one in operations]
        return analyse(operations, self.workload, **assumed, level=level)

    def _kp_normalize_initial_values(self, parts: Value) -> Value:
        """Return the micro-operations with `initial_value` replaced by None."""
        if not isinstance(parts, tuple):
            return parts
        return tuple((*part[:2], None) if isinstance(part, tuple) and part[2:] == (self.initial_value,) else part for part in parts)

    def _kp_ambiguity_reason(self, analysis: Analysis, operations: Sequence[Operation]) -> str:
        writers = [one for one in operations if one.id in analysis.writers]
        names = map(format_txn_name, writers[:MAX_WRITERS_SHOWN], self.places(writers[:MAX_WRITERS_SHOWN]), strict=False)
        return f"{analysis.ambiguous} (written by {' and '.join(names)})"

    def _kp_invalid_verdict(self, analysis: Analysis, operations: Sequence[Operation]) -> Verdict:
        against = {kind for kind, _count in analysis.counts if self.level in ruled_out([kind])}
        decisive = next(anomaly for anomaly in analysis.anomalies if anomaly.kind in against)
        lines = explained(decisive, operations, self.places)
        found = [f"{kind} ({count} times)" if count > 1 else kind for kind, count in analysis.counts]
        if found != [decisive.kind]:
            lines.append(f"Found in all: {', '.join(found)}.")
        out = weakest(analysis.ruled_out)
        lines.append(f"Ruled out: {', '.join(out)}{', and every stronger level' if len(out) < len(analysis.ruled_out) else ''}.")
        lines.append(f"Still standing: {', '.join(analysis.standing) or 'nothing'}.")
        if analysis.undecided:
            lines.append(f"Not decided: {', '.join(analysis.undecided)}.")
        if analysis.unasked:
            lines.append(f"Not checked, to save time: {', '.join(analysis.unasked)}.")
        evidence = Evidence(decisive.kind, tuple(lines), decisive.operations)
        reason = f"{decisive.kind}: {describe_anomaly_kind(decisive.kind)}"
        return Verdict(self.name, Status.INVALID, reason, evidence)


def _is_final(verdict: Verdict) -> bool:
    # A later transaction may still write the value, which would turn a garbage read into a different anomaly.
    return verdict.evidence is not None and verdict.evidence.kind != "garbage-read"
