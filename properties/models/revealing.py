"""Decide which operations reveal an object's state.  A history without one cannot contradict a model."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from ..history import Operation, Value
from ..judged import Need
from ..specification import Call, Specification, UnknownFunctionError
from .independent import Independent
from .registers import MultiRegister
from .sets import Set, answer_of
from .versioned_register import VersionedRegister

__all__ = [
    "ANY_OPERATION",
    "BLIND_WRITES",
    "READING_TRANSACTIONS",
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

READS = frozenset({"r", "read"})


@dataclass(frozen=True)
class RevealingOperations:
    """The operations whose results can show a violation.  A search needs one of them to succeed.

    Attributes:
        functions: Their function names.  Empty allows any function.
        condition: A further test of a successful operation.
        description: A noun phrase for messages.  By default it lists `functions`.
    """

    functions: tuple[str, ...] = ()
    condition: Callable[[Operation], bool] | None = None
    description: str = ""

    def build_need(self, succeeded: Iterable[Operation]) -> Need:
        """Return the need that one of these successful operations is revealing."""
        description = self.description or " or ".join(self.functions) or "operation"
        return Need(f"a successful {description}", any(map(self._matches, succeeded)), operations=self.functions)

    def _matches(self, operation: Operation) -> bool:
        if self.functions and operation.function not in self.functions:
            return False
        return self.condition is None or self.condition(operation)


def _has_read(operation: Operation) -> bool:
    return contains_read(operation.argument) or contains_read(operation.result)


def _has_answer(operation: Operation) -> bool:
    return operation.function == "contains" or answer_of(operation) is not None


def _has_version(operation: Operation) -> bool:
    return operation.function != "write" or (isinstance(operation.result, tuple) and operation.result != operation.argument)


ANY_OPERATION = RevealingOperations()
READING_TRANSACTIONS = RevealingOperations(condition=_has_read, description="transaction that reads")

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
    if not type(specification).__module__.startswith(f"{__package__}."):
        return ANY_OPERATION
    if isinstance(specification, Independent):
        return find_revealing(specification.each)
    if type(specification) in _BY_MODEL:
        return _BY_MODEL[type(specification)]
    functions = functions_of(specification)
    return RevealingOperations(tuple(function for function in functions if function not in BLIND_WRITES and function not in UPDATES))


def contains_read(transaction: Value) -> bool:
    """Return True if a transaction contains a read, at any depth."""
    if not isinstance(transaction, tuple):
        return False
    parts = (part for part in transaction if isinstance(part, tuple) and part)
    return any(part[0] in READS or contains_read(part) for part in parts)
