"""The format of transactions, and the base class of the transactional workloads.

A transaction is an operation with the function `txn`.  As in Jepsen, its argument is a tuple of micro-operations `(f, key, value)`, such as
`("append", "x", 5)`, `("w", "x", 5)` or `("r", "x", None)`.  The outcome is one of:

- `ok`: the result repeats the argument with the read values filled in.  It may be None if there are no reads.
- `fail`: the transaction did not commit.
- `info`: the transaction may have committed.  Its reads are unknown, and it counts as committed once one of its writes is read.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from itertools import pairwise
from typing import Any

from ..history import FAIL, OK, HistoryError, Operation, Value, render
from ..specification import SpecificationError, UnknownFunctionError
from .anomalies import Anomaly, AnomalyCollector, EdgeExplanation
from .dependencies import NEVER, Dependencies
from .explain_transactions import READ, format_txn_value

__all__ = ["AmbiguityError", "Transactions", "Unread"]


class AmbiguityError(HistoryError):
    """A value was written twice to one key, so a read of it does not identify the writer.

    `keys` lists all affected keys.  `writers` holds the ids of the operations that wrote the value named in the message.
    """

    def __init__(self, message: str, keys: Sequence[Value], writers: Sequence[int]) -> None:
        super().__init__(message)
        self.keys = keys
        self.writers = writers


class Unread:
    """A version that was never read.  It is unequal to every other version, even one with the same value."""

    def __init__(self, value: Value) -> None:
        self._value = value

    def __repr__(self) -> str:
        return render(self._value)


class Transactions(ABC):
    """The transactions of a history, numbered from 0 in invocation order, with their dependency graph and anomalies.

    `pending` holds the transactions of unknown outcome that are not yet known to have committed.

    Raises:
        UnknownFunctionError: An operation is not a `txn`.
    """

    def __init__(self, workload: str, write: str, operations: Iterable[Operation]) -> None:
        self.workload = workload
        self.write = write
        self.operations = [*operations]
        invoked = [operation.invoked for operation in self.operations]
        if any(earlier > later for earlier, later in pairwise(invoked)):
            self.operations.sort(key=lambda operation: operation.invoked)
            invoked.sort()
        completed = []
        self.aborted: set[int] = set()
        self.pending: set[int] = set()
        for number, operation in enumerate(self.operations):
            if operation.function != "txn":
                raise UnknownFunctionError(workload, operation.function, "txn")
            end = operation.completed
            if operation.outcome is not OK:
                end = self._record_outcome(number, operation)
            completed.append(NEVER if end is None else end)
        self.dependencies = Dependencies(invoked, completed)
        self.findings = AnomalyCollector()

    def _index_operations(self, collect_all: Callable[[int, Any, Any], bool], collect_writes: Callable[[int, Operation], None]) -> None:
        """Pass each transaction with results to `collect_all`, which returns True if it is malformed, and others to `collect_writes`."""
        for number, operation in enumerate(self.operations):
            asked: Any = operation.argument
            told: Any = operation.result
            try:
                if not isinstance(asked, tuple):
                    raise self.malformed_error(operation)
                if operation.outcome is not OK or told is None:
                    collect_writes(number, operation)
                elif not isinstance(told, tuple) or collect_all(number, asked, told):
                    raise self.malformed_error(operation)
            except SpecificationError:
                raise
            except TypeError, ValueError, IndexError:
                raise self.malformed_error(operation) from None

    def _record_outcome(self, number: int, operation: Operation) -> int | None:
        """Record a failed or unknown outcome.  Return the completion index, or None if the outcome is unknown."""
        if operation.outcome is FAIL:
            self.aborted.add(number)
            return operation.completed
        self.pending.add(number)
        return None

    @property
    def has_complete_version_order(self) -> bool:
        """True if the graph contains the whole observed version order and no two reads contradict each other."""
        return False

    @abstractmethod
    def explain_edge(self, source: int, target: int, kind: int) -> EdgeExplanation:
        """Explain the edge from `source` to `target`."""

    @abstractmethod
    def external_reads(self, number: int, *, early: bool = False) -> list[tuple[Value, int]]:
        """Return (key, writer) for each external read of an ok transaction, in order.  The writer of an initial value is `BEGINNING`.

        If `early` is true, omit reads that follow the transaction's own write to the key.  Garbage reads and aborted reads imply no order,
        so they are always omitted.
        """

    def writers_in_append_order(self) -> Mapping[Value, Sequence[int]]:
        """Return the writers of each list key in append order.  Reading one append implies seeing all earlier ones.

        Registers have no such order, so the default is empty.
        """
        return {}

    def accessed_keys(self, number: int, among: Container[Value]) -> dict[Value, None]:
        """Return the keys in `among` that a transaction read or wrote, as an ordered set."""
        requested: Any = self.operations[number].argument
        return {part[1]: None for part in requested if part[1] in among}

    def written_keys(self, number: int) -> dict[Value, None]:
        """Return the keys that a transaction wrote, as an ordered set."""
        requested: Any = self.operations[number].argument
        return {part[1]: None for part in requested if part[0] == self.write}

    def is_committed(self, number: int) -> bool:
        """Return True if the transaction is known to have committed."""
        return number not in self.aborted and number not in self.pending

    def name(self, number: int) -> str:
        """Return the transaction's name in explanations: `T` and its operation id."""
        return f"T{self.operations[number].id}"

    def record_anomaly(self, kind: str, numbers: Sequence[int], sentence: str, **values: Value) -> None:
        """Record an anomaly that is not a cycle.  `numbers` lists the transactions involved, with the decisive one last.

        `sentence` is a format string in which `{0}`, `{1}` are the transactions and named fields are `values`.  It is formatted only for
        the examples that are kept.
        """
        if self.findings.count_and_want_example(kind):
            around = [values["item"]] if "item" in values else []
            returned = {name: format_txn_value(value, *around) for name, value in values.items()}
            said = sentence.format(*map(self.name, numbers), **returned)
            self.findings.store_example(
                Anomaly(kind, (f"{said}.",), tuple(self.operations[number].id for number in dict.fromkeys(numbers)))
            )

    def record_lost_updates(self, key: Value, updates: Iterable[tuple[int, Value]], verb: str) -> None:
        """Report transactions that read the same version of `key` and then changed it.  `updates` holds (transaction, version read)."""
        first: dict[Value, int] = {}
        for number, value in updates:
            other = first.setdefault(value, number)
            if other != number:
                told = "{0} and {1} both read {key} = {read}, and both " + verb + " it"
                self.record_anomaly("lost-update", [other, number], told, key=key, read=value)

    def refuse_ambiguous(self, keys: Iterable[Value]) -> dict[Value, dict[Value, list[int]]]:
        """Check that no repeated value of `keys` was read.  Return the writers of each value, by key.

        Raises:
            AmbiguityError: A repeated value was read.  The error names the first such key.
        """
        writers: dict[Value, dict[Value, list[int]]] = {key: {} for key in keys}
        read: dict[Value, set[Value]] = {key: set() for key in writers}
        for number, operation in enumerate(self.operations):
            requested: Any = operation.argument
            returned: Any = operation.result if operation.ok else None
            for function, key, value in requested:
                if function == self.write and key in writers:
                    writers[key].setdefault(value, []).append(number)
            for function, key, value in returned or ():
                if function == READ and key in read:
                    read[key].update(value or () if self.write == "append" else (value,))
        ambiguous: dict[Value, tuple[Value, list[int]]] = {}
        for key, written in writers.items():
            repeated = {value: numbers for value, numbers in written.items() if len(numbers) > 1 or value is None}
            if not read[key].isdisjoint(repeated):
                ambiguous[key] = next((value, row) for value, row in repeated.items() if value in read[key])
        if ambiguous:
            key, (value, numbers) = next(iter(ambiguous.items()))
            unclear = "a read of it does not identify the writer"
            what = f"{format_txn_value(value)} is not a unique value of {format_txn_value(key)}: {unclear}"
            if value is None:
                what = f"the initial value was written to {format_txn_value(key)} as well: {unclear}"
            raise AmbiguityError(what, tuple(ambiguous), [self.operations[number].id for number in dict.fromkeys(numbers)])
        return writers

    def malformed_error(self, operation: Operation) -> SpecificationError:
        """Return an error that names a malformed transaction and describes its defect."""
        said = f"{self.workload}: operation {operation.id} of process {operation.process}: {self._describe_defect(operation)}"
        return SpecificationError(said).about(operation)

    def unhashable_error(self) -> SpecificationError | None:
        """Return the error for the first transaction that contains an unhashable key or value, or None."""
        for operation in self.operations:
            try:
                hash((operation.argument, operation.result))
            except TypeError:
                return self.malformed_error(operation)
        return None

    def _describe_defect(self, operation: Operation) -> str:
        requested, returned = operation.argument, operation.result
        if not isinstance(requested, tuple):
            return f"the argument of a transaction is a tuple of micro-operations (f, key, value), not {render(requested)}"
        for one in requested:
            if wrong := self._describe_micro_op_defect(one):
                return wrong
        if operation.outcome is not OK:
            return UNHASHABLE
        if not isinstance(returned, tuple):
            return f"it ended ok, so its result must be its micro-operations with what they read, not {render(returned)}"
        if len(returned) != len(requested):
            return f"its result has {len(returned)} micro-operations and its argument {len(requested)}"
        for one, other in zip(requested, returned, strict=True):
            if wrong := self._describe_micro_op_defect(other):
                return wrong
            if one[:2] != other[:2] or (one[0] == self.write and one != other):
                return f"its argument has {render(one)} where its result has {render(other)}"
            if self.write == "append" and one[0] == READ and not isinstance(other[2], tuple | None):
                return f"{render(other)} must have read a tuple, or None for an empty list"
        return UNHASHABLE

    def _describe_micro_op_defect(self, one: Value) -> str:
        if not isinstance(one, tuple) or len(one) != 3:
            return f"a micro-operation is a triple (f, key, value), not {render(one)}"
        if one[0] not in (self.write, READ):
            return f"unknown micro-operation {render(one[0])}: use {self.write} or {READ}"
        return ""


UNHASHABLE = "it contains a mutable key or value; use tuples instead of lists, sets or dicts"
