"""Many objects of one kind in one history, as Jepsen's `independent` records them: every value is a pair of key and value.

    :invoke :write [7 1]      :ok :write [7 1]      :invoke :read [7 nil]      :ok :read [7 1]

By locality (Herlihy & Wing 1990) each key's operations are judged by themselves.  `keyed` recognises such histories: to a single object,
a read that is invoked with a pair makes no sense, and its answers would be called wrong.

Jepsen gives an operation that names no key to every object.  Here it is an error, as somebody forgot its key.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from typing import Any, TypeGuard

from ..history import Operation, Value, render
from ..specification import Call, Refusal, Specification, SpecificationError, State

__all__ = ["Independent", "keyed", "operations_by_key"]

TELLING = frozenset({"read", "generate"})
"""Functions that never return nothing."""


@dataclass(frozen=True)
class Independent(Specification):
    """One object per key, each as `each` says: arguments are (key, argument), results (key, result) or whatever echoes nothing."""

    each: Specification

    @property
    def name(self) -> str:
        """For example `Register by key`."""
        return f"{self.each.name} by key"

    @property
    def initial(self) -> State:
        """Of every object."""
        return self.each.initial

    def step(self, state: State, call: Call) -> State | Refusal:
        """What the object of that key does."""
        return self.each.step(state, self._call(call))

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """As for one object: the search asks of calls of one key only."""
        return self.each.may_enable(state, self._call(call), self._call(other))

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State] | None:
        """As for one object."""
        return self.each.reducer([self._call(call) for call in calls])

    def condensed(self, calls: Sequence[Call]) -> Specification:
        """As for one object."""
        return Independent(self.each.condensed([self._call(call) for call in calls]))

    def in_hindsight(self, operations: Sequence[Operation]) -> Specification:
        """As for one object."""
        return Independent(self.each.in_hindsight([self.inner(operation) for operation in operations]))

    def partition(self, operation: Operation) -> Hashable:
        """The key, and the part of its object."""
        return self._pair(operation.argument, operation.function)[0], self.each.partition(self.inner(operation))

    def evidence_of_failure(self, operation: Operation) -> bool:
        """As for one object."""
        return self.each.evidence_of_failure(self.inner(operation))

    def pure(self, call: Call) -> bool:
        """As for one object."""
        return self.each.pure(self._call(call))

    def inner(self, operation: Operation) -> Operation:
        """The operation as its object sees it."""
        _key, argument = self._pair(operation.argument, operation.function)
        return _inner(operation, argument)

    def _call(self, call: Call) -> Call:
        return call._replace(argument=self._pair(call.argument, call.function)[1], result=_answer(call.result))

    def _pair(self, value: Value, function: str) -> tuple[Value, Value]:
        if not _is_pair(value):
            raise SpecificationError(f"{self.name}: the argument of {function} is (key, value), not {render(value)}")
        return value[0], value[1]


def keyed(operations: Sequence[Operation], asking: AbstractSet[str], initial: State = None) -> bool:
    """True if these are operations on many objects, which say on which.

    `asking` are the functions that one object has no argument for.  If one of these is invoked with (key, nil), there are many objects, and
    all others are invoked with (key, argument), and what asks returns (key, answer).  A transaction names its key before its
    micro-operations.  Where nobody asks, compare-and-sets may show it (see `_compared`); every object begins as `initial`.

    Raises:
        SpecificationError: some operations name a key and others none, or another one in their answer; or compare-and-sets may mean either.
    """
    first = next((one for one in operations if one.argument is not None and one.function in asking and _asks_a_key(one)), None)
    if first is None:
        return _compared(operations, initial)
    for one in operations:
        if fault := _fault(one, asking):
            said = f"operation {one.id} of process {one.process}, {one.called()}, {fault}"
            if one is first:
                raise SpecificationError(f"{said}: it must return (key, answer)").about(one)
            others = f"operation {first.id}, {first.called()}, is about one of many objects"
            raise SpecificationError(f"{said}, and {others}: all must say which, (key, value)").about(one)
    return True


def _asks_a_key(operation: Operation) -> bool:
    argument = operation.argument
    if not _is_pair(argument):
        return False
    key, inner = argument
    if operation.function == "txn":
        return isinstance(inner, tuple) and all(isinstance(part, tuple) for part in inner) and not _is_micro(key)
    return inner is None


def _fault(operation: Operation, asking: AbstractSet[str]) -> str:
    """What is wrong with an operation on one of many objects."""
    argument, result = operation.argument, operation.result
    if not _is_pair(argument) or (operation.function == "txn" and _is_micro(argument[0])):
        return "names no key"
    if not operation.ok or (result is None and operation.function not in TELLING):
        return ""
    if _is_pair(result):
        return "" if result[0] == argument[0] else "names another key in its answer"
    return "names no key in its answer" if operation.function in asking else ""


def _compared(operations: Sequence[Operation], initial: State) -> bool:
    """True if compare-and-sets are of many registers, (key, (expected, new)), and not of one that holds pairs, (expected, new).

    What tells them apart is whether what was expected can ever have been there, in one register or in that of the key.

    Raises:
        SpecificationError: it can in both.
    """
    single = {initial}
    each: set[Value] = set()
    replaced: list[Operation] = []
    plain = True
    for one in operations:
        argument, result = one.argument, one.result
        if not _is_pair(argument):
            return False
        key, inner = argument
        silent = not one.ok or result is None or isinstance(result, bool) or result == inner
        if not silent and not (_is_pair(result) and result[0] == key):
            return False
        if one.function != "cas":
            single.add(argument)
            each.add(argument)
            continue
        if not _is_pair(inner):
            return False
        single.add(inner)
        each.add((key, inner[1]))
        plain = plain and (key is None or _is_pair(key))
        if one.ok:
            replaced.append(one)
    pairs: list[Any] = [one.argument for one in replaced]
    in_one = all(expected in single for expected, _new in pairs)
    by_key = all(key is not None and (old == initial or (key, old) in each) for key, (old, _new) in pairs)
    if pairs and in_one and by_key:
        said = f"operation {replaced[0].id} of process {replaced[0].process}, {replaced[0].called()}"
        why = "may be of one register that holds pairs, or of one of many, (key, (expected, new)), and no read says which"
        raise SpecificationError(f"{said}, {why}: call the keys something that no value is").about(replaced[0])
    return by_key if in_one != by_key else not plain


def _is_micro(key: Value) -> bool:
    return isinstance(key, tuple) and key[:1] in (("r",), ("w",), ("append",), ("read",), ("write",))


def operations_by_key(name: str, operations: Iterable[Operation]) -> dict[Value, list[Operation]]:
    """For each key its operations, as its object sees them.

    Raises:
        SpecificationError: an argument is no pair; `name` is whose.
    """
    found: dict[Value, list[Operation]] = {}
    for operation in operations:
        argument = operation.argument
        if not _is_pair(argument):
            raise SpecificationError(f"{name}: the argument of {operation.function} is (key, value), not {render(argument)}")
        key, value = argument
        inner = _inner(operation, value)
        if key in found:
            found[key].append(inner)
        else:
            found[key] = [inner]
    return found


def _inner(one: Operation, argument: Value) -> Operation:
    """As an object sees it.  `msgspec.structs.replace` would take three times as long."""
    return Operation(
        one.id, one.process, one.function, argument, one.outcome, _answer(one.result), one.error,
        one.invoked, one.completed, one.invoked_at, one.completed_at,
    )  # fmt: skip


def _is_pair(value: Value) -> TypeGuard[tuple[Value, Value]]:
    return isinstance(value, tuple) and len(value) == 2


def _answer(result: Value) -> Value:
    return result[1] if _is_pair(result) else result
