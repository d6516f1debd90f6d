"""Recognize rejected attempts that a recorded history marks as `ok`.

A compare-and-set (cas) whose comparison failed had no effect, and neither did an attempt to acquire a held lock.  A checker that looks only
at outcomes would treat them as successes, so they become failures with the error `REJECTED`.  Unlike other failures, they have observed
the state: a free lock or a matching value cannot reject them.

For a lock, a result of false means rejection.  A cas can follow several conventions (`RETURNS`), and one result may fit more than one:
`cas(5, 0) -> 0` can mean "no rows changed" or "the new value is 0".  So the convention is inferred from all cas results in the history.  If
the remaining conventions disagree about an operation, the user must choose one.
"""

from collections.abc import Sequence
from collections.abc import Set as AbstractSet
from typing import NamedTuple, TypeGuard

from msgspec.structs import replace

from .history import Complete, Event, History, Operation, Outcome, Value, equal_with_types
from .specification import SpecificationError

__all__ = ["ATTEMPTS", "REJECTED", "RETURNS", "doubt_about", "reject_if_false", "rejected", "with_rejections"]

ATTEMPTS = frozenset({"acquire", "cas", "release", "renew"})
"""Functions that can be rejected.  For these, `ok` should mean that the attempt succeeded."""

REJECTED = "its result says that it was rejected"
"""The error of an attempt that ended `ok` without an effect."""

RETURNS = {
    "changed": "whether it changed anything, or how many rows: false or 0 if it was rejected",
    "old": "the value before the call: rejected if it is not the expected value",
    "new": "the value after the call: rejected if it is not the new value",
    "nothing": "something else, such as a version, which does not say that it was rejected",
}
"""The conventions for the result of a cas, each with its description for users."""


def rejected(
    operations: Sequence[Operation], attempts: AbstractSet[str] = ATTEMPTS, *, returns: str = "", initial: Value = None
) -> Sequence[Operation]:
    """Return the operations with each rejected attempt changed to `fail`.  `returns` is a key of `RETURNS`, or empty to infer it.

    `initial` is the first value of the register, which a cas may return although no operation names it.

    Raises:
        SpecificationError: the results do not show whether some cas was rejected.
    """
    found = _rejected_ids(operations, attempts, returns, initial)
    if not found:
        return operations
    return [_reject(one) if one.id in found else one for one in operations]


def reject_if_false(operation: Operation, returns: str = "") -> Operation:
    """Return an attempt as a failure if its own result shows a rejection.  A monitor cannot infer the convention from later results."""
    if operation.function not in ATTEMPTS or not _has_answer(operation):
        return operation
    if operation.function != "cas":
        return _reject(operation) if _unkeyed_result(operation) is False else operation
    swap = _parse_swap(operation)
    if returns:
        return _reject(operation) if _find_rejected([swap], returns) else operation
    is_rejected = swap.result is False and swap.old is not False and swap.new is not False  # it could be the old or the new value
    return _reject(operation) if is_rejected else operation


def _reject(operation: Operation) -> Operation:
    return replace(operation, outcome=Outcome.FAIL, error=REJECTED)


def _has_answer(one: Operation) -> bool:
    """Return True if an operation succeeded with a result other than an echo of its argument, which may contain false."""
    if one.result is None or not one.ok or equal_with_types(one.result, one.argument):
        return False
    return not (one.function == "cas" and _has_key(one.argument) and equal_with_types(one.result, one.argument[1]))


def with_rejections(history: History) -> tuple[History, int]:
    """Return the history with rejected attempts changed to `fail`, and their number.

    If the cas convention is ambiguous, only a result of false counts as a rejection.
    """
    if doubt_about(history.operations):
        swaps = {one.id for one in history.operations if one.function == "cas" and one.ok and _unkeyed_result(one) is False}
        found: AbstractSet[int] = swaps | _rejected_ids(history.operations, ATTEMPTS, "nothing")
    else:
        found = _rejected_ids(history.operations, ATTEMPTS, "")
    if not found:
        return history, 0

    def mark_failed(event: Event) -> Event:
        if isinstance(event, Complete) and event.operation in found:
            return replace(event, outcome=Outcome.FAIL, result=None)
        return event

    return History(map(mark_failed, history)), len(found)


def doubt_about(operations: Sequence[Operation]) -> str:
    """Return a sentence that names a cas whose result is ambiguous, or an empty string if there is none."""
    try:
        _rejected_ids(operations, ATTEMPTS, "")
    except SpecificationError as doubt:
        return str(doubt).partition(": set the option")[0]
    return ""


def _rejected_ids(operations: Sequence[Operation], attempts: AbstractSet[str], returns: str, initial: Value = None) -> AbstractSet[int]:
    """Return the ids of the rejected attempts."""
    found, swaps = set(), []
    for one in operations:
        if one.function not in attempts or not _has_answer(one):
            continue
        if one.function == "cas":
            swaps.append(_parse_swap(one))
        elif _unkeyed_result(one) is False:
            found.add(one.id)
    if swaps:
        found |= _find_rejected(swaps, returns) if returns else _infer_rejected(swaps, operations, initial)
    return found


def _has_key(given: Value) -> TypeGuard[tuple[Value, Value]]:
    return isinstance(given, tuple) and len(given) == 2 and isinstance(given[1], tuple) and len(given[1]) == 2


class _CompareAndSet(NamedTuple):
    """A cas that ended `ok`, with its expected value, new value and result."""

    operation: Operation
    old: Value
    new: Value
    result: Value


def _parse_swap(one: Operation) -> _CompareAndSet:
    given = one.argument
    if _has_key(given):
        given = given[1]
    old, new = given[-2:] if isinstance(given, tuple) and len(given) > 1 else (None, None)
    return _CompareAndSet(one, old, new, _unkeyed_result(one))


def _unkeyed_result(one: Operation) -> Value:
    """Return an operation's result without its key."""
    result = one.result
    return result[1] if isinstance(result, tuple) and len(result) == 2 else result


def _find_rejected(swaps: Sequence[_CompareAndSet], returns: str) -> set[int]:
    """Return the ids of the rejected swaps under the convention `returns`."""
    if returns == "nothing":
        return set()
    if returns == "changed":
        return {one.operation.id for one in swaps if one.result is False or equal_with_types(one.result, 0)}
    return {one.operation.id for one in swaps if not equal_with_types(one.result, one.old if returns == "old" else one.new)}


def _infer_rejected(swaps: Sequence[_CompareAndSet], operations: Sequence[Operation], initial: Value) -> set[int]:
    """Infer the convention, and return the ids of the rejected swaps.

    Raises:
        SpecificationError: several conventions fit, and they disagree about some swap.
    """
    conventions = [returns for returns in ("old", "new") if not _find_rejected(swaps, returns)]
    if all(type(one.result) in (bool, int) and one.result in (0, 1) for one in swaps):
        conventions.insert(0, "changed")
    if not conventions:
        # No convention fits every result.  The results may be register values, or version numbers that look like values.
        known = _register_values(swaps, operations) | {(type(initial), initial)}
        if all((type(one.result), one.result) in known for one in swaps):
            conventions = ["old", "new", "nothing"]
        elif any(equal_with_types(one.result, 0) for one in swaps):
            conventions = ["changed", "nothing"]
        else:
            return {one.operation.id for one in swaps if one.result is False}
    found = [_find_rejected(swaps, returns) for returns in conventions]
    doubtful = set.union(*found) - set.intersection(*found)
    if not doubtful:
        return found[0]
    swap = next(one for one in swaps if one.operation.id in doubtful)
    what = f"{swap.operation.called()} of {swap.operation.who} may have been rejected or not, because cas results are ambiguous"
    options = " or ".join(f"cas-returns={returns} ({RETURNS[returns].partition(':')[0]})" for returns in conventions)
    raise SpecificationError(f"{what}: set the option {options}").about(swap.operation)


def _register_values(swaps: Sequence[_CompareAndSet], operations: Sequence[Operation]) -> set[tuple[type, Value]]:
    """Return each value that a write or a swap names, with its type.  The last item of a tuple counts too, because a key may precede it."""
    values = [one.argument for one in operations if one.function == "write"]
    for swap in swaps:
        values += (swap.old, swap.new)
    known: set[tuple[type, Value]] = set()
    for value in values:
        known.add((type(value), value))
        if isinstance(value, tuple) and value:
            known.add((type(value[-1]), value[-1]))
    return known
