"""Find the anomalies in a history of transactions, and the isolation levels that they rule out.

1. Infer the version order and find the anomalies of single reads (`list_append.py`, `rw_register.py`).
2. Build the dependency graph and test it for any cycle (`dependencies.py`).  Most histories have none.
3. If there is a cycle, classify the cycles (`classify_cycles.py`) and explain each kind.
4. Decide the weak levels that are still open (`weak.py`).
5. If consistent view is not ruled out, add the edges that it forces and look for cycles again (`inferred_order.py`).
6. Decide the remaining levels, such as serializability and snapshot isolation, by a complete search (`strong.py`).

An acyclic register history skips steps 3 to 6 if `serial.py` finds a serial order that respects real time.
"""

from collections.abc import Callable, Iterable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from .._support.interruption import keep_violation
from ..history import FAIL, Operation, Value
from ..models.user_model import check_outcome_types
from ..specification import SpecificationError
from .anomalies import Anomaly, EdgeExplanation
from .cycles import classify_cycles
from .explain_cycle import build_cycle_anomaly
from .explain_transactions import READ
from .inferred_order import ForcedEdges, at_least_single
from .levels import LEVELS, implied_anomalies, ruled_out, strongest
from .list_append import ListAppendHistory
from .rw_register import RegisterHistory
from .serial import serial_order
from .strong import strong_anomalies
from .subhistory import Subhistory
from .transactions import AmbiguityError, Transactions
from .weak import WEAK, CommitIndex, weak_anomaly

__all__ = ["WORKLOADS", "Analysis", "analyse"]

WORKLOADS: dict[str, str] = {
    "list-append": "Transactions that append unique elements to lists and read them, judged by a level of isolation.",
    "rw-register": "Transactions that write unique values to registers and read them, judged by a level of isolation.",
}
"""The one-line description of each workload, by name."""


@dataclass(frozen=True)
class Analysis:
    """The result of `analyse`: the anomalies in a history and the state of each isolation level.

    Attributes:
        transactions: The number of transactions in the history.
        anomalies: A few examples of each kind of anomaly, most severe first.
        counts: The number found of each kind.  Only one cycle of each kind is searched for.
        ruled_out: The levels that the history violates.
        standing: The strongest levels that are not ruled out, undecided or unasked.
        ambiguous: The reason why some keys could not be checked, or "" if all were checked.
        writers: The ids of the operations that wrote the ambiguous value.
        serial: True if a serial order explains every read and respects real time, which satisfies every level.
        undecided: The levels for which the search gave up without finding a violation.
        unasked: The levels that were not checked.
    """

    transactions: int
    anomalies: tuple[Anomaly, ...] = ()
    counts: tuple[tuple[str, int], ...] = ()
    ruled_out: tuple[str, ...] = ()
    standing: tuple[str, ...] = ()
    ambiguous: str = ""
    writers: tuple[int, ...] = ()
    serial: bool = False
    undecided: tuple[str, ...] = ()
    unasked: tuple[str, ...] = ()


def analyse(
    operations: Iterable[Operation],
    workload: str = "list-append",
    *,
    sequential_keys: bool = False,
    linearizable_keys: bool = False,
    weak: bool = True,
    level: str | None = None,
) -> Analysis:
    """Find the anomalies in a history of transactions.

    Args:
        operations: The history.  Every operation must be a transaction.
        workload: "list-append" or "rw-register".
        sequential_keys: Assume that each register is sequentially consistent.
        linearizable_keys: Assume that each register is linearizable.
        weak: If False, skip the checks in `weak.py`, `strong.py` and `serial.py`.
        level: Run only the searches of `strong.py` that decide this level.  None runs all of them.

    Returns:
        The anomalies and the levels that they rule out.

    Raises:
        SpecificationError: The workload is unknown, or an operation is not one of its transactions.
    """
    if workload not in WORKLOADS:
        raise SpecificationError(f"unknown workload {workload!r}: choose {' or '.join(WORKLOADS)}")
    given = check_outcome_types(operations)
    ambiguous = ""
    writers: tuple[int, ...] = ()
    try:
        history = _parse_transactions(given, workload, sequential_keys, linearizable_keys)
    except AmbiguityError as error:
        # An anomaly on a subset of the keys is an anomaly of the whole history, so check the unambiguous keys.
        ambiguous, writers = str(error), (*error.writers,)
        history = _parse_transactions(_drop_keys(given, frozenset(error.keys)), workload, sequential_keys, linearizable_keys)
    consistent = history.dependencies.is_acyclic()
    if (
        consistent
        and not history.findings.counts
        and (not isinstance(history, RegisterHistory) or (weak and serial_order(history) is not None))
    ):
        return Analysis(len(given), standing=strongest(()), ambiguous=ambiguous, writers=writers, serial=True)
    suspects = [] if consistent else _find_cycles(history)
    _relabel_uncertain_g0(history, lambda others: _parse_transactions(others, workload, sequential_keys, linearizable_keys))
    undecided: list[str] = []
    unasked: list[str] = []
    # Lists reveal their version order, so an acyclic list history already has a serial order.
    if not consistent or isinstance(history, RegisterHistory):
        refuted = ruled_out(history.findings.counts)
        undecided = [other for other in LEVELS if other not in refuted]
        with keep_violation(lambda: level in ruled_out(anomaly.kind for anomaly in history.findings.anomalies())):
            undecided, unasked = _check_other_levels(history, suspects, level, weak=weak)
    counts = history.findings.counts
    anomalies = history.findings.anomalies()
    kinds = dict.fromkeys(anomaly.kind for anomaly in anomalies)
    told = tuple((kind, counts[kind]) for kind in kinds)
    standing = strongest(kinds, [*undecided, *unasked])
    return Analysis(
        len(given), anomalies, told, ruled_out(kinds), standing, ambiguous, writers, undecided=(*undecided,), unasked=(*unasked,)
    )


def _check_other_levels(history: Transactions, suspects: Sequence[int], level: str | None, *, weak: bool) -> tuple[list[str], list[str]]:
    """Add to `history.findings` the anomalies that the dependency graph alone does not show.

    `suspects` are the nodes that may lie on a dependency cycle.  Without `weak`, only the cycles through forced edges are searched for.

    Returns:
        The isolation levels whose search was inconclusive, and those that were skipped because `level` does not need them.
    """
    findings = history.findings
    out = frozenset(ruled_out(findings.counts))
    settled = out.issuperset(WEAK.values())
    few = (node for node in suspects if node < history.dependencies.transactions)
    registers = isinstance(history, RegisterHistory)
    commits = (
        CommitIndex(Subhistory(history, few) if history.has_complete_version_order else history)
        if weak and (registers or not settled)
        else None
    )
    if commits is not None and not settled:
        anomaly = weak_anomaly(commits)
        if anomaly is not None and WEAK[anomaly.kind] not in out and findings.count_and_want_example(anomaly.kind):
            findings.store_example(anomaly)
    # Forced edges hold only for consistent view and stronger levels, so the checks of other levels must not see them.  If `internal` is the
    # only anomaly that rules out consistent view, still look for a cycle, which explains more.
    out = frozenset(ruled_out(kind for kind in findings.counts if kind != "internal"))
    # If every cycle needs real time, a total version order exists.  Only the real-time levels can then be refuted.
    serial = history.has_complete_version_order and all(kind.endswith("-realtime") for kind in findings.counts if kind.startswith("G"))
    if "consistent-view" not in out and not (serial and "strong-snapshot-isolation" in out):
        forced = ForcedEdges(history)
        if forced.reasons and not history.dependencies.is_acyclic():
            _find_cycles(history, forced)
    if commits is None:
        return [], []
    found, undecided, unasked = strong_anomalies(commits, ruled_out(findings.counts), level, serial=not registers)
    for anomaly in found:
        if findings.count_and_want_example(anomaly.kind):
            findings.store_example(anomaly)
    return undecided, unasked


def _parse_transactions(operations: Sequence[Operation], workload: str, sequential_keys: bool, linearizable_keys: bool) -> Transactions:
    """Parse the transactions.  Also accept reads that omit the value placeholder, such as `[:r :x]`."""
    try:
        return _build_history(operations, workload, sequential_keys, linearizable_keys)
    except SpecificationError:
        completed = [_add_read_placeholders(operation) for operation in operations]
        if completed == operations:
            raise
        return _build_history(completed, workload, sequential_keys, linearizable_keys)


def _build_history(operations: Sequence[Operation], workload: str, sequential_keys: bool, linearizable_keys: bool) -> Transactions:
    if workload == "list-append":
        return ListAppendHistory(operations)
    return RegisterHistory(operations, sequential_keys=sequential_keys, linearizable_keys=linearizable_keys)


def _add_read_placeholders(operation: Operation) -> Operation:
    asked: Any = operation.argument
    if not isinstance(asked, tuple) or not any(isinstance(part, tuple) and len(part) == 2 and part[0] == READ for part in asked):
        return operation
    places = (part if not isinstance(part, tuple) or len(part) != 2 or part[0] != READ else (*part, None) for part in asked)
    return replace(operation, argument=tuple(places))


def _drop_keys(operations: Sequence[Operation], keys: AbstractSet[Value]) -> list[Operation]:
    """Return the operations without their micro-operations on `keys`."""
    found = []
    for operation in operations:
        asked: Any = operation.argument
        told: Any = operation.result
        left = tuple(part for part in asked if part[1] not in keys)
        found.append(replace(operation, argument=left, result=told and tuple(part for part in told if part[1] not in keys)))
    return found


def _relabel_uncertain_g0(history: Transactions, read: Callable[[Sequence[Operation]], Transactions]) -> None:
    """Relabel a G0 cycle as G1c if it needs a transaction of unknown outcome, then look for G0 without such transactions.

    A read of such a transaction's write proves a commit only if aborted reads are impossible.  If the transaction aborted, the anomaly is
    G1a and not G0.  Either way the history violates read committed.
    """
    findings = history.findings
    unknown = {operation.id for operation in history.operations if operation.pending}
    write_cycles = [anomaly for anomaly in findings.anomalies() if anomaly.kind.startswith("G0")]
    if all(unknown.isdisjoint(anomaly.operations) for anomaly in write_cycles):
        return
    for anomaly in write_cycles:
        findings.relabel_kind(anomaly.kind, anomaly.kind.replace("G0", "G1c"))
    operations = list(history.operations)
    for index, operation in enumerate(operations):
        if operation.pending:
            operations[index] = replace(operation, outcome=FAIL)
    certain = read(operations)
    for kind, cycle in classify_cycles(certain.dependencies, [operation.process for operation in certain.operations]):
        if kind.startswith("G0") and findings.count_and_want_example(kind):
            findings.store_example(build_cycle_anomaly(kind, cycle, certain.operations, certain.explain_edge))


def _find_cycles(history: Transactions, forced: ForcedEdges | None = None) -> Sequence[int]:
    """Record one cycle of each kind, using the `forced` edges if given.  Return the nodes that may lie on a cycle."""
    findings = history.findings
    before = frozenset() if forced is None else implied_anomalies(findings.counts)

    def explain_edge(source: int, target: int, kind: int) -> EdgeExplanation:
        return (forced and forced.explain_edge(source, target, kind)) or history.explain_edge(source, target, kind)

    processes = [operation.process for operation in history.operations]
    suspects = history.dependencies.find_possible_cycle_nodes(processes)
    for found, cycle in classify_cycles(history.dependencies, processes, suspects):
        kind = found if forced is None else at_least_single(found)
        if kind not in before and findings.count_and_want_example(kind):
            findings.store_example(build_cycle_anomaly(kind, cycle, history.operations, explain_edge))
    return suspects
