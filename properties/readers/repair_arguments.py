"""Recover arguments that were recorded only in the completion::

    {"process":0,"type":"invoke","f":"write"}
    {"process":0,"type":"ok","f":"write","value":3}

This applies to the functions in `NEEDS_ARGUMENT`.  The completion's value becomes the missing argument, unless another call of the function
has an argument and returns something different.  An operation with an unknown outcome and no value in either record is an error: it may
have written anything, so a correct read could look like a violation.
"""

from collections.abc import Collection, Sequence
from collections.abc import Set as AbstractSet
from itertools import compress, repeat
from operator import is_

from ..history import Value, equal_with_types, render
from .columns import FAIL, OK, Columns
from .errors import a, word

__all__ = ["NEEDS_ARGUMENT", "fill_in", "is_missing"]

TRANSACTION = "txn"
STORED = frozenset({"append", "put"})
NEEDS_ARGUMENT = STORED | {"add", "broadcast", "cas", "enqueue", "insert", "push", "remove", "set", "transfer", TRANSACTION, "write"}
"""Functions that are meaningless without an argument."""

ASKED_BY_KEY = frozenset({"delete", "get"})

DONE: tuple[Value, ...] = (True, "ok", "OK", "Ok")
"""Results that are mere acknowledgements."""


def is_missing(function: str, argument: Value) -> bool:
    """Return True if the function needs an argument and has none, or has only a key."""
    return function.lower() in NEEDS_ARGUMENT and (
        argument is None or (type(argument) is tuple and len(argument) == 2 and argument[1] is None)
    )


def fill_in(columns: Columns, called: Collection[str], told: AbstractSet[int]) -> None:
    """Fill in missing arguments from results.  Cost: linear.

    Args:
        columns: The history, which is modified in place.
        called: All function names in the history.
        told: The slots to skip, because their argument was given explicitly.

    Raises:
        ValueError: An operation may have written an unrecorded value, or a result is ambiguous.
    """
    functions, arguments = columns.functions, columns.arguments
    giving = {function for function in called if function.lower() in NEEDS_ARGUMENT}
    if not giving:
        return
    silent = {*compress(functions, map(is_, arguments, repeat(None)))}
    if columns.keyed or not STORED.isdisjoint(map(str.lower, called)):
        silent |= {name for name, given in zip(functions, arguments, strict=True) if given is not None and is_missing(name, given)}
    for function in sorted(silent & giving):
        _fill_missing_arguments(columns, function, [slot for slot, name in enumerate(functions) if name == function and slot not in told])
    if not ASKED_BY_KEY.isdisjoint(map(str.lower, silent)):
        _recover_keys(columns, told)


def _fill_missing_arguments(columns: Columns, function: str, slots: Sequence[int]) -> None:
    """Fill in the missing arguments of one function's operations."""
    arguments, results = columns.arguments, columns.results
    missing, given = [], []
    for slot in slots:
        if is_missing(function, arguments[slot]):
            missing.append(slot)
        else:
            given.append(slot)
    late = [slot for slot in missing if results[slot] is not None]
    compound = [slot for slot in late if isinstance(results[slot], tuple | dict)]
    if function.lower() == "cas":
        late = compound
    if function.lower() == "add" and compound:
        return  # the `monotonic` workload returns the inserted row
    if not late:
        return
    for slot in given:
        if results[slot] is not None and not _result_repeats_argument(results[slot], arguments[slot]):
            return  # other calls return something different from their argument, so these results are real results too
    _refuse_ambiguous(columns, function, late, any_given=bool(given))
    if len(late) < len(missing):
        _refuse_unknown(columns, function, {*missing} - {*late})
    for slot in late:
        key, result = arguments[slot], results[slot]
        if function == TRANSACTION and isinstance(result, tuple):
            result = tuple(map(_as_invoked, result))
        arguments[slot] = (key[0], result) if isinstance(key, tuple) else result


def _refuse_ambiguous(columns: Columns, function: str, late: Sequence[int], *, any_given: bool) -> None:
    """Raise `ValueError` if the results of the operations `late` may be something other than their arguments."""
    arguments, results = columns.arguments, columns.results
    first = results[late[0]]
    if not any_given and len(late) > 1:
        for done in DONE:
            if all(equal_with_types(results[slot], done) for slot in late):
                what = f"no {word(function)} has an argument, and each returned {render(first)}"
                raise ValueError(f"{what}: record the argument in the invocation")
    if function.lower() == "write" and all(arguments[slot] is None and _is_pair(results[slot]) for slot in late):
        what = f"{render(first)} of {a(function)} may be a value, or a key and its value, as the call names none"
        raise ValueError(f"{what}: put the key into the field key, or record both when it is called")


def _refuse_unknown(columns: Columns, function: str, slots: AbstractSet[int]) -> None:
    """Require a known outcome (`ok` or `fail`) of the operations in `slots`, which have no recorded value.

    If they are transactions, replace each missing argument with an empty transaction.

    Raises:
        ValueError: An operation has an unknown outcome, so it may have written anything.
    """
    known = {slot for slot, kind in zip(columns.slots, columns.kinds, strict=True) if kind in (OK, FAIL) and slot in slots}
    for slot in sorted(known):
        if function == TRANSACTION and columns.arguments[slot] is None:
            columns.arguments[slot] = ()
    if unknown := sorted(slots - known):
        who = f"{a(function)} of process {word(columns.processes[unknown[0]])}"
        what = "has an unknown outcome and no recorded value, so it may have written anything"
        raise ValueError(f"{who} {what}: record the argument in the invocation")


def _recover_keys(columns: Columns, explicit: AbstractSet[int]) -> None:
    """Recover the keys of gets and deletes that name them only in the completion (`nil -> ["x" 1]`), if the puts have keys."""
    functions, arguments, results = columns.functions, columns.arguments, columns.results
    if not any(name.lower() in STORED and _is_pair(given) for name, given in zip(functions, arguments, strict=True)):
        return
    for slot, function in enumerate(functions):
        if arguments[slot] is not None or slot in explicit:
            continue
        told = results[slot]
        if function.lower() == "get" and isinstance(told, tuple) and len(told) == 2:
            arguments[slot], results[slot] = told
        elif function.lower() == "delete" and told is not None:
            arguments[slot], results[slot] = told, None


def _as_invoked(part: Value) -> Value:
    """Return a micro-operation in its invoked form, without the value that it read."""
    return (*part[:2], None) if isinstance(part, tuple) and len(part) == 3 and part[0] == "r" else part


def _result_repeats_argument(result: Value, argument: Value) -> bool:
    """Return True if the result only repeats the argument or its value part."""
    return equal_with_types(result, argument) or (
        isinstance(argument, tuple) and len(argument) == 2 and equal_with_types(result, argument[1])
    )


def _is_pair(value: Value) -> bool:
    return isinstance(value, tuple) and len(value) == 2
