"""Arguments that stand only in the record of the end: who writes a record when a client calls may not have the value at hand.

    {"process":0,"type":"invoke","f":"write"}
    {"process":0,"type":"ok","f":"write","value":3}

So it is with what is called for what it is given (`GIVING`).  What such an operation returns is read as its argument if that is missing,
and if no other call of the function has an argument and returns something else.  Whether it is missing depends on the records only, never
on what the value is.  Where nobody knows how it ended and no record has its value, it may have written anything: that is an error, since
every read of that value would seem to come from nowhere.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from collections.abc import Set as AbstractSet
from itertools import compress, repeat
from operator import is_

from ..history import Value, render, same
from .columns import FAIL, OK, Columns
from .errors import a, word

__all__ = ["GIVING", "fill_in", "is_missing"]

TRANSACTION = "txn"
STORED = frozenset({"append", "put"})
GIVING = STORED | {"add", "broadcast", "cas", "enqueue", "insert", "push", "remove", "set", "transfer", TRANSACTION, "write"}
"""Functions that say nothing without an argument."""

ASKED_BY_KEY = frozenset({"delete", "get"})

DONE: tuple[Value, ...] = (True, "ok", "OK", "Ok")
"""What says only that something was done."""


def is_missing(function: str, argument: Value) -> bool:
    """True if this argument is nothing, or nothing but a key."""
    return function.lower() in GIVING and (argument is None or (type(argument) is tuple and len(argument) == 2 and argument[1] is None))


def fill_in(columns: Columns, called: Collection[str], told: AbstractSet[int]) -> None:
    """Give the operations their arguments that stand only in what they returned, but for those that were `told`.

    `called` are all functions.  Cost: one look at the arguments.

    Raises:
        ValueError: one may have written what nobody recorded, or it is not clear what is a key; says which.
    """
    functions, arguments = columns.functions, columns.arguments
    giving = {function for function in called if function.lower() in GIVING}
    if not giving:
        return
    silent = {*compress(functions, map(is_, arguments, repeat(None)))}
    if columns.keyed or not STORED.isdisjoint(map(str.lower, called)):
        silent |= {name for name, given in zip(functions, arguments, strict=True) if given is not None and is_missing(name, given)}
    for function in sorted(silent & giving):
        _fill(columns, function, [slot for slot, name in enumerate(functions) if name == function and slot not in told])
    if not ASKED_BY_KEY.isdisjoint(map(str.lower, silent)):
        _name_keys(columns)


def _fill(columns: Columns, function: str, slots: Sequence[int]) -> None:
    """The same for a function, whose operations these are."""
    arguments, results = columns.arguments, columns.results
    missing = [slot for slot in slots if is_missing(function, arguments[slot])]
    late = [slot for slot in missing if results[slot] is not None]
    if function.lower() == "cas":
        late = [slot for slot in late if isinstance(results[slot], tuple)]
    if function.lower() == "add" and any(isinstance(results[slot], tuple) for slot in late):
        return  # the row that was made, as the workload `monotonic` has them
    given = [slot for slot in slots if not is_missing(function, arguments[slot])]
    # Where others are given something and return something else, what comes back is an answer, and nothing was what was given.
    if not late or any(results[slot] is not None and not _echoes(results[slot], arguments[slot]) for slot in given):
        return
    first = results[late[0]]
    if not given and len(late) > 1 and any(all(same(results[slot], done) for slot in late) for done in DONE):
        what = f"no {word(function)} says what it was given, and each returned {render(first)}"
        raise ValueError(f"{what}: record the value when it is called")
    if function.lower() == "write" and all(arguments[slot] is None and _is_pair(results[slot]) for slot in late):
        what = f"{render(first)} of {a(function)} may be a value, or a key and its value, as the call names none"
        raise ValueError(f"{what}: put the key into the field key, or record both when it is called")
    if len(late) < len(missing):
        _refuse_unknown(columns, function, {*missing} - {*late})
    for slot in late:
        key, told = arguments[slot], results[slot]
        if function == TRANSACTION and isinstance(told, tuple):
            told = tuple(map(_asked, told))
        arguments[slot] = (key[0], told) if isinstance(key, tuple) else told


def _refuse_unknown(columns: Columns, function: str, slots: AbstractSet[int]) -> None:
    """Look for an operation among these that may have happened.

    Raises:
        ValueError: there is one.
    """
    known = {slot for slot, kind in zip(columns.slots, columns.kinds, strict=True) if kind in (OK, FAIL) and slot in slots}
    for slot in sorted(known):
        if function == TRANSACTION and columns.arguments[slot] is None:
            columns.arguments[slot] = ()
    if unknown := sorted(slots - known):
        who = f"{a(function)} of process {word(columns.processes[unknown[0]])}"
        what = "has an unknown end, and no record has its value, so it may have written anything"
        raise ValueError(f"{who} {what}: record the value when it is called")


def _name_keys(columns: Columns) -> None:
    """Gets of a store that name their key only where they end, `nil -> ["x" 1]`, if puts name theirs."""
    functions, arguments, results = columns.functions, columns.arguments, columns.results
    if not any(name.lower() in STORED and _is_pair(given) for name, given in zip(functions, arguments, strict=True)):
        return
    for slot, function in enumerate(functions):
        told = results[slot]
        if arguments[slot] is None and function.lower() == "get" and isinstance(told, tuple) and len(told) == 2:
            arguments[slot], results[slot] = told
        elif arguments[slot] is None and function.lower() == "delete" and told is not None:
            arguments[slot], results[slot] = told, None


def _asked(part: Value) -> Value:
    """A micro-operation as it was before it read anything."""
    return (*part[:2], None) if isinstance(part, tuple) and len(part) == 3 and part[0] == "r" else part


def _echoes(result: Value, argument: Value) -> bool:
    """True if a result only repeats what was given."""
    return same(result, argument) or (isinstance(argument, tuple) and len(argument) == 2 and same(result, argument[1]))


def _is_pair(value: Value) -> bool:
    return isinstance(value, tuple) and len(value) == 2
