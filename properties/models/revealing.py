"""Decide which operations reveal an object's state.  A history without one cannot contradict a model."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace

from ..history import Invoke, Operation, Value
from ..judged import Need
from ..specification import Call, Specification, UnknownFunctionError
from .independent import Independent
from .plain.model import PlainModel
from .registers import UNKNOWN, MultiRegister
from .seen_writes import READS, list_seen_write_need
from .sets import Set, answer_of
from .versioned_register import VersionedRegister

__all__ = [
    "ANY_OPERATION",
    "BLIND_WRITES",
    "QUERIES",
    "READING_TRANSACTIONS",
    "REMOVALS",
    "UPDATES",
    "RevealingOperations",
    "contains_read",
    "find_revealing",
    "functions_of",
]

BLIND_WRITES = frozenset({"append", "delete", "enqueue", "insert", "push", "put", "set", "write"})
"""Blind writes: functions that succeed in any state and whose results reveal nothing about it."""

UPDATES = frozenset({"add", "dec", "decr", "decrement", "inc", "incr", "increment", "remove"})
"""Updates that reveal nothing either, except on a set, where the result may say whether the set changed."""

QUERIES = frozenset({"assign", "audit", "contains", "get", "lookup", "read", "revoked", "subscribe"})
"""The functions of the built-in models and workloads that change no data."""

REMOVALS = frozenset({"delete", "dequeue", "drain", "poll", "pop", "release", "remove", "revoke"})
"""The functions that cannot change an empty object."""


@dataclass(frozen=True)
class RevealingOperations:
    """The operations whose results can show a violation.  A search needs one of them to succeed.

    Attributes:
        functions: Their function names.  Empty allows any function.
        condition: A further test of a successful operation.
        description: A noun phrase for messages.  By default it lists `functions`.
        needs_writes: Whether the results are compared with the clients' writes.
        is_preset: Whether the object may hold data from the start.
        list_further_needs: Returns the needs that no single operation decides, given all operations of a run.
    """

    functions: tuple[str, ...] = ()
    condition: Callable[[Operation], bool] | None = None
    description: str = ""
    needs_writes: bool = True
    is_preset: bool = False
    list_further_needs: Callable[[Sequence[Operation]], list[Need]] | None = None

    def count_writes(self, calls: Iterable[Invoke]) -> int | None:
        """Count the calls that may have changed the initial state, whatever their outcome.  Return None if none is needed."""
        return sum(map(self._may_write, calls)) if self.needs_writes else None

    def _may_write(self, call: Invoke) -> bool:
        if call.function in QUERIES:
            return False
        if call.function in REMOVALS:
            return self.is_preset
        return call.function != "txn" or not _only_reads(call.argument)

    def build_need(self, succeeded: Iterable[Operation]) -> Need:
        """Return the need that one of these successful operations is revealing."""
        description = self.description or " or ".join(self.functions) or "operation"
        return Need(f"a successful {description}", any(map(self._matches, succeeded)), operations=self.functions)

    def _matches(self, operation: Operation) -> bool:
        if self.functions and operation.function not in self.functions:
            return False
        return self.condition is None or self.condition(operation)


def _only_reads(transaction: Value) -> bool:
    if not isinstance(transaction, tuple):
        return False
    return all(isinstance(part, tuple) and part and part[0] in (*READS, "poll") for part in transaction)


def _has_read(operation: Operation) -> bool:
    return contains_read(operation.argument) or contains_read(operation.result)


def _has_answer(operation: Operation) -> bool:
    return operation.function == "contains" or answer_of(operation) is not None


def _has_version(operation: Operation) -> bool:
    return operation.function != "write" or (isinstance(operation.result, tuple) and operation.result != operation.argument)


ANY_OPERATION = RevealingOperations(needs_writes=False)
READING_TRANSACTIONS = RevealingOperations(
    condition=_has_read, description="transaction that reads", list_further_needs=list_seen_write_need
)

_BY_MODEL: dict[type, RevealingOperations] = {
    MultiRegister: READING_TRANSACTIONS,
    Set: RevealingOperations(condition=_has_answer, description="contains, or an add or remove that returns a bool"),
    VersionedRegister: RevealingOperations(condition=_has_version, description="read or cas, or a write that returns its version"),
}
"""The built-in models for which the function name alone does not decide."""


def functions_of(specification: Specification) -> tuple[str, ...]:
    """Return the functions that a specification lists in its `UnknownFunctionError`, or () if it raises none."""
    try:
        specification.step(specification.initial, Call("", None))
    except UnknownFunctionError as error:
        return error.functions
    return ()


def find_revealing(specification: Specification) -> RevealingOperations:
    """Return the operations of a built-in model whose results depend on its state.  In a user's model, any operation may."""
    if isinstance(specification, PlainModel) or not type(specification).__module__.startswith(f"{__package__}."):
        return RevealingOperations(is_preset=True)
    if isinstance(specification, Independent):
        return find_revealing(specification.each)
    revealing = _BY_MODEL.get(type(specification))
    if revealing is None:
        functions = functions_of(specification)
        revealing = RevealingOperations(tuple(function for function in functions if function not in BLIND_WRITES | UPDATES))
    return replace(revealing, is_preset=_is_preset(specification))


def _is_preset(specification: Specification) -> bool:
    """Return True if a built-in model starts with data.  A system that has lost everything also returns None, 0 or ""."""
    if isinstance(specification, MultiRegister) and specification.initial_values:
        return True
    value = getattr(specification, "initial_value", None)
    return value is not UNKNOWN and bool(value)


def contains_read(transaction: Value) -> bool:
    """Return True if a transaction contains a read, at any depth."""
    if not isinstance(transaction, tuple):
        return False
    parts = (part for part in transaction if isinstance(part, tuple) and part)
    return any(part[0] in READS or contains_read(part) for part in parts)
