"""Everything that is wrong with a history of transactions, and what that leaves of the levels of isolation.

The steps: read the operations and infer the order of versions (`list_append.py`, `rw_register.py`), which finds what is wrong with single
reads; build the graph of dependencies and ask whether it has any cycle (`dependencies.py`), which most histories have not; if it
has, tell the kinds apart (`cycles.py`) and put each into words.  Where that does not settle the weak levels, decide them (`weak.py`);
where it leaves consistent view standing, look for cycles among what that forces as well (`inferred_order.py`).  What is left open of
serializability and snapshot isolation a search decides (`strong.py`).  Registers whose transactions fit into a serial order that goes with
real time need none of this (`serial.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from ..history import FAIL, Operation, Value
from ..models.user_model import with_outcomes
from ..specification import SpecificationError
from .anomalies import Anomaly, Why
from .cycles import cycles
from .explain_cycle import in_words
from .explain_transactions import READ
from .inferred_order import Forced, at_least_single
from .levels import implied, ruled_out, strongest
from .list_append import Lists
from .rw_register import Registers
from .serial import serial_order
from .strong import strong_anomalies
from .subhistory import Excerpt
from .transactions import AmbiguityError, Transactions
from .weak import WEAK, Commits, weak_anomaly

__all__ = ["WORKLOADS", "Analysis", "analyse"]

WORKLOADS: dict[str, str] = {
    "list-append": "Transactions that append unique elements to lists and read them, judged by a level of isolation.",
    "rw-register": "Transactions that write unique values to registers and read them, judged by a level of isolation.",
}
"""What the two workloads are, by their names."""


@dataclass(frozen=True)
class Analysis:
    """What is wrong with a history.

    `anomalies` holds a few of each kind, the gravest first, and `counts` how many were met (of cycles, one of each kind is looked for).
    `ruled_out` are the levels that cannot hold, `standing` the strongest of the others.  `ambiguous` says why nothing could be inferred of
    some keys; empty where it could of all; `writers` are the ids of those who made it so.  `serial` is true if a serial order was found
    that explains every read and respects real time, which no level asks more than.  Nothing was found against levels that are `undecided`,
    while the search for an order that shows them was given up, and nothing was looked for against those that are `unasked`.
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
    """Find every kind of anomaly in these operations, all of which must be transactions.

    Those of `weak.py` and `strong.py`, and what makes a search for them needless (`serial.py`), are looked for only if `weak`; those of
    `strong.py` as far as the answer for one `level` needs it, or for all.

    `sequential_keys` and `linearizable_keys` are assumptions about each key of `rw-register`; see `rw_register.py`.

    Raises:
        SpecificationError: an operation is no transaction of this workload, or there is no such workload.
    """
    if workload not in WORKLOADS:
        raise SpecificationError(f"there is no workload {workload!r}: there are {' and '.join(WORKLOADS)}")
    given = with_outcomes(operations)
    ambiguous = ""
    writers: tuple[int, ...] = ()
    try:
        history = _read(given, workload, sequential_keys, linearizable_keys)
    except AmbiguityError as error:
        # What holds of a whole history holds of some of its keys, so what is wrong with the others is wrong.
        ambiguous, writers = str(error), (*error.writers,)
        history = _read(_without(given, frozenset(error.keys)), workload, sequential_keys, linearizable_keys)
    consistent = history.dependencies.consistent()
    if consistent and not history.findings.counts and (not isinstance(history, Registers) or (weak and serial_order(history) is not None)):
        return Analysis(len(given), standing=strongest(()), ambiguous=ambiguous, writers=writers, serial=True)
    suspects = [] if consistent else _find_cycles(history)
    _doubt_overwrites(history, lambda others: _read(others, workload, sequential_keys, linearizable_keys))
    undecided: list[str] = []
    unasked: list[str] = []
    # Of lists the order of versions is known, so that one without cycles is the serial order that every level asks for.
    if not consistent or isinstance(history, Registers):
        undecided, unasked = _find_others(history, suspects, level, weak=weak)
    counts = history.findings.counts
    anomalies = history.findings.anomalies()
    kinds = dict.fromkeys(anomaly.kind for anomaly in anomalies)
    told = tuple((kind, counts[kind]) for kind in kinds)
    standing = strongest(kinds, [*undecided, *unasked])
    return Analysis(
        len(given), anomalies, told, ruled_out(kinds), standing, ambiguous, writers, undecided=(*undecided,), unasked=(*unasked,)
    )


def _find_others(history: Transactions, suspects: Sequence[int], level: str | None, *, weak: bool) -> tuple[list[str], list[str]]:
    """Look for what the dependencies do not show by themselves; returns the levels that could not be decided, and those not asked for.

    `suspects` are the nodes that cycles of dependencies may need.
    """
    findings = history.findings
    out = frozenset(ruled_out(findings.counts))
    settled = out.issuperset(WEAK.values())
    few = (node for node in suspects if node < history.dependencies.transactions)
    registers = isinstance(history, Registers)
    commits = Commits(Excerpt(history, few) if history.ordered else history) if weak and (registers or not settled) else None
    if commits is not None and not settled:
        anomaly = weak_anomaly(commits)
        if anomaly is not None and WEAK[anomaly.kind] not in out and findings.wants(anomaly.kind):
            findings.keep(anomaly)
    # Forced edges are for consistent view and above only, so nothing that is decided for other levels may see them.  Where all that speaks
    # against it is `internal`, a cycle says more.
    out = frozenset(ruled_out(kind for kind in findings.counts if kind != "internal"))
    # An order without cycles but for real time is one of all versions, so only what asks for real time is left to be refuted.
    serial = history.ordered and all(kind.endswith("-realtime") for kind in findings.counts if kind.startswith("G"))
    if "consistent-view" not in out and not (serial and "strong-snapshot-isolation" in out):
        forced = Forced(history)
        if forced.reasons and not history.dependencies.consistent():
            _find_cycles(history, forced)
    if commits is None:
        return [], []
    found, undecided, unasked = strong_anomalies(commits, ruled_out(findings.counts), level, serial=not registers)
    for anomaly in found:
        if findings.wants(anomaly.kind):
            findings.keep(anomaly)
    return undecided, unasked


def _read(operations: Sequence[Operation], workload: str, sequential_keys: bool, linearizable_keys: bool) -> Transactions:
    """The transactions; some write down what is to be read without the place for what is (`[:r :x]`)."""
    try:
        return _made(operations, workload, sequential_keys, linearizable_keys)
    except SpecificationError:
        completed = [_with_places(operation) for operation in operations]
        if completed == operations:
            raise
        return _made(completed, workload, sequential_keys, linearizable_keys)


def _made(operations: Sequence[Operation], workload: str, sequential_keys: bool, linearizable_keys: bool) -> Transactions:
    if workload == "list-append":
        return Lists(operations)
    return Registers(operations, sequential_keys=sequential_keys, linearizable_keys=linearizable_keys)


def _with_places(operation: Operation) -> Operation:
    asked: Any = operation.argument
    if not isinstance(asked, tuple) or not any(isinstance(part, tuple) and len(part) == 2 and part[0] == READ for part in asked):
        return operation
    places = (part if not isinstance(part, tuple) or len(part) != 2 or part[0] != READ else (*part, None) for part in asked)
    return replace(operation, argument=tuple(places))


def _without(operations: Sequence[Operation], keys: AbstractSet[Value]) -> list[Operation]:
    """The operations without what they do to some keys."""
    found = []
    for operation in operations:
        asked: Any = operation.argument
        told: Any = operation.result
        left = tuple(part for part in asked if part[1] not in keys)
        found.append(replace(operation, argument=left, result=told and tuple(part for part in told if part[1] not in keys)))
    return found


def _doubt_overwrites(history: Transactions, read: Callable[[Sequence[Operation]], Transactions]) -> None:
    """Find circles of overwrites that need nobody of unknown outcome; one that does is told as G1c.

    That its writes were read shows that it committed only where nothing else may be read.  If it aborted, there is no G0 but a G1a; so
    there is what read committed forbids in any case.
    """
    findings = history.findings
    unknown = {operation.id for operation in history.operations if operation.pending}
    circles = [anomaly for anomaly in findings.anomalies() if anomaly.kind.startswith("G0")]
    if unknown.isdisjoint(number for anomaly in circles for number in anomaly.operations):
        return
    for anomaly in circles:
        findings.rename(anomaly.kind, anomaly.kind.replace("G0", "G1c"))
    certain = read([replace(operation, outcome=FAIL) if operation.pending else operation for operation in history.operations])
    for kind, cycle in cycles(certain.dependencies, [operation.process for operation in certain.operations]):
        if kind.startswith("G0") and findings.wants(kind):
            findings.keep(in_words(kind, cycle, certain.operations, certain.why))


def _find_cycles(history: Transactions, forced: Forced | None = None) -> Sequence[int]:
    """Put down one cycle of each kind, with forced edges or without; returns the nodes that cycles may need."""
    findings = history.findings
    before = frozenset() if forced is None else implied(findings.counts)

    def why(source: int, target: int, kind: int) -> Why:
        return (forced and forced.why(source, target, kind)) or history.why(source, target, kind)

    processes = [operation.process for operation in history.operations]
    suspects = history.dependencies.suspects(processes)
    for found, cycle in cycles(history.dependencies, processes, suspects):
        kind = found if forced is None else at_least_single(found)
        if kind not in before and findings.wants(kind):
            findings.keep(in_words(kind, cycle, history.operations, why))
    return suspects
