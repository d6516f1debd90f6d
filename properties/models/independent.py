"""Histories of many independent objects of one type, as Jepsen's `independent` records them.

Every argument and result is a (key, value) pair::

    :invoke :write [7 1]      :ok :write [7 1]      :invoke :read [7 nil]      :ok :read [7 1]

By locality (Herlihy & Wing 1990), each key is checked separately.  Such histories must be detected, because a single-object model would
reject their reads.

Jepsen passes an operation without a key to every object.  Killpoint reports it as an error, because the key was probably forgotten.
"""

from collections.abc import Callable, Hashable, Iterable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from typing import Any, TypeGuard

from ..history import Operation, Value, render
from ..specification import Call, Refusal, Specification, SpecificationError, State

__all__ = ["Independent", "is_keyed_history", "operations_by_key"]

RESULT_REQUIRED = frozenset({"read", "generate"})
"""Functions whose ok completion must have a result."""


@dataclass(frozen=True)
class Independent(Specification):
    """One independent object per key, each modeled by `each`.

    Arguments are (key, argument) pairs.  A result that is a pair is read as (key, result).  Other results are passed on unchanged.
    """

    each: Specification

    @property
    def name(self) -> str:
        """The name used in verdicts, such as `Register by key`."""
        return f"{self.each.name} by key"

    @property
    def initial(self) -> State:
        """The initial state of each object."""
        return self.each.initial

    def step(self, state: State, call: Call) -> State | Refusal:
        """Strip the key from the call and apply it to that key's object."""
        return self.each.step(state, self._strip_call_key(call))

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Delegate to `each`.  The search only compares calls that have the same key."""
        return self.each.may_enable(state, self._strip_call_key(call), self._strip_call_key(other))

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State] | None:
        """Delegate to `each`, with the keys stripped."""
        return self.each.reducer([self._strip_call_key(call) for call in calls])

    def condensed(self, calls: Sequence[Call]) -> Specification:
        """Delegate to `each`, with the keys stripped."""
        return Independent(self.each.condensed([self._strip_call_key(call) for call in calls]))

    def in_hindsight(self, operations: Sequence[Operation]) -> Specification:
        """Delegate to `each`, with the keys stripped."""
        return Independent(self.each.in_hindsight([self.inner(operation) for operation in operations]))

    def partition(self, operation: Operation) -> Hashable:
        """Return the operation's key together with its partition within that key's object."""
        return self._split_key_and_value(operation.argument, operation.function)[0], self.each.partition(self.inner(operation))

    def evidence_of_failure(self, operation: Operation) -> bool:
        """Delegate to `each`, with the key stripped."""
        return self.each.evidence_of_failure(self.inner(operation))

    def pure(self, call: Call) -> bool:
        """Delegate to `each`, with the key stripped."""
        return self.each.pure(self._strip_call_key(call))

    def inner(self, operation: Operation) -> Operation:
        """Return the operation with the key stripped from its argument and result."""
        _key, argument = self._split_key_and_value(operation.argument, operation.function)
        return _copy_without_key(operation, argument)

    def _strip_call_key(self, call: Call) -> Call:
        return call._replace(argument=self._split_key_and_value(call.argument, call.function)[1], result=_unkeyed_result(call.result))

    def _split_key_and_value(self, value: Value, function: str) -> tuple[Value, Value]:
        if not _is_pair(value):
            raise SpecificationError(f"{self.name}: the argument of {function} is (key, value), not {render(value)}")
        return value[0], value[1]


def is_keyed_history(operations: Sequence[Operation], asking: AbstractSet[str], initial: State = None) -> bool:
    """Return True if the operations use (key, value) pairs to address independent objects.

    `asking` holds the functions that take no argument on a single object, such as `read`.  If one of them is invoked with (key, None), the
    history is keyed.  A keyed transaction has its key before its micro-operations.  Without such a call, the compare-and-sets decide (see
    `_cas_is_keyed`), assuming that each object starts as `initial`.

    Raises:
        SpecificationError: only some operations have a key, a result has the wrong key, or the compare-and-sets fit both readings.
    """
    first = next((one for one in operations if one.argument is not None and one.function in asking and _is_keyed_query(one)), None)
    if first is None:
        return _cas_is_keyed(operations, initial)
    for one in operations:
        if problem := _describe_key_problem(one, asking):
            subject = f"operation {one.id} of process {one.process}, {one.called()}, {problem}"
            if one is first:
                raise SpecificationError(f"{subject}: it must return (key, answer)").about(one)
            others = f"operation {first.id}, {first.called()}, has one"
            raise SpecificationError(f"{subject}, and {others}: every argument must be a (key, value) pair").about(one)
    return True


def _is_keyed_query(operation: Operation) -> bool:
    argument = operation.argument
    if not _is_pair(argument):
        return False
    key, inner = argument
    if operation.function == "txn":
        return isinstance(inner, tuple) and all(isinstance(part, tuple) for part in inner) and not _is_micro(key)
    return inner is None


def _describe_key_problem(operation: Operation, asking: AbstractSet[str]) -> str:
    """Describe how an operation breaks the (key, value) convention.  Return an empty string if it does not."""
    argument, result = operation.argument, operation.result
    if not _is_pair(argument) or (operation.function == "txn" and _is_micro(argument[0])):
        return "names no key"
    if not operation.ok or (result is None and operation.function not in RESULT_REQUIRED):
        return ""
    if _is_pair(result):
        return "" if result[0] == argument[0] else "names another key in its answer"
    return "names no key in its answer" if operation.function in asking else ""


def _cas_is_keyed(operations: Sequence[Operation], initial: State) -> bool:
    """Return True if cas arguments mean (key, (expected, new)), and False if they mean (expected, new) on one register of pairs.

    The reading is chosen by whether every expected value was written, or is the initial value, under that reading.

    Raises:
        SpecificationError: both readings fit.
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
        subject = f"operation {replaced[0].id} of process {replaced[0].process}, {replaced[0].called()}"
        why = "may be of one register that holds pairs, or of one of many, (key, (expected, new)), and no read decides which"
        raise SpecificationError(f"{subject}, {why}: use keys that differ from every value").about(replaced[0])
    return by_key if in_one != by_key else not plain


def _is_micro(key: Value) -> bool:
    return isinstance(key, tuple) and key[:1] in (("r",), ("w",), ("append",), ("read",), ("write",))


def operations_by_key(name: str, operations: Iterable[Operation]) -> dict[Value, list[Operation]]:
    """Group operations by key, and strip the key from each.  `name` is the checker's name for error messages.

    Raises:
        SpecificationError: an argument is not a pair.
    """
    found: dict[Value, list[Operation]] = {}
    for operation in operations:
        argument = operation.argument
        if not _is_pair(argument):
            raise SpecificationError(f"{name}: the argument of {operation.function} is (key, value), not {render(argument)}")
        key, value = argument
        inner = _copy_without_key(operation, value)
        if key in found:
            found[key].append(inner)
        else:
            found[key] = [inner]
    return found


def _copy_without_key(one: Operation, argument: Value) -> Operation:
    """Copy an operation with a new argument and an unkeyed result.  `msgspec.structs.replace` would take three times as long."""
    return Operation(
        one.id, one.process, one.function, argument, one.outcome, _unkeyed_result(one.result), one.error,
        one.invoked, one.completed, one.invoked_at, one.completed_at,
    )  # fmt: skip


def _is_pair(value: Value) -> TypeGuard[tuple[Value, Value]]:
    return isinstance(value, tuple) and len(value) == 2


def _unkeyed_result(result: Value) -> Value:
    return result[1] if _is_pair(result) else result
