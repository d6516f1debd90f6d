"""Several registers: values that nobody wrote, which a look refutes, while a search would try every order of what is in flight first.

Such a value was there at the beginning.  So nobody can have found it after somebody wrote the register, and no two can have found different
ones; and where it is told what was there, it must be that.  All else is left to the search.  Cost: O(n).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ...history import FAIL, Operation, Value, render
from ...models.registers import UNKNOWN, MultiRegister
from .register import NEVER_WRITTEN
from .result import Conflict, returned

__all__ = ["conflict", "unwritten"]


def conflict(specification: MultiRegister, operations: Sequence[Operation]) -> Conflict | None:
    """Transactions that cannot both have found or written what they did; None if there is nothing to be seen."""
    overwritten: dict[Value, Operation] = {}  # who was the first to return that wrote it
    for one in operations:
        if one.outcome is not FAIL:
            for key, _value in _of(specification, one, WRITES):
                if key not in overwritten or returned(one) < returned(overwritten[key]):
                    overwritten[key] = one
    begins = dict(specification.initial_values)
    found: dict[Value, tuple[Value, Operation]] = {}
    for one, key, value in unwritten(specification, operations):
        known = begins.get(key, specification.initial_value)
        why = f"{NEVER_WRITTEN} {render(value)} to {render(key)}"
        if known is not UNKNOWN:
            if known == value:
                continue
            others = tuple((other, held) for other, held in _of(specification, one, READS) if other != key)
            return Conflict((one,), why, MultiRegister(((key, known), *others)))
        why += ", so it can only have been there at the beginning"
        before, witness = found.setdefault(key, (value, one))
        if before != value:
            return Conflict((witness, one), f"{NEVER_WRITTEN} {render(before)} or {render(value)} to {render(key)}")
        if key in overwritten and returned(overwritten[key]) < one.invoked:
            return Conflict((overwritten[key], one), why)
    return None


def unwritten(specification: MultiRegister, operations: Sequence[Operation]) -> Iterator[tuple[Operation, Value, Value]]:
    """Who read a value that nobody wrote to its key, the key, and the value."""
    written = {pair for one in operations if one.outcome is not FAIL for pair in _of(specification, one, WRITES)}
    for one in operations:
        for key, value in _of(specification, one, READS) if one.ok else ():
            if (key, value) not in written:
                yield one, key, value


WRITES, READS = ("write", "w"), ("read", "r")


def _of(specification: MultiRegister, one: Operation, functions: tuple[str, str]) -> Iterator[tuple[Value, Value]]:
    """The keys and values of what a transaction read, or wrote."""
    for function, key, value in specification.parts(one.result if one.ok and one.result else one.argument):
        if function in functions:
            yield key, value
