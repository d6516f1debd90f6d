"""Refute a multi-register history by reads of values that were never written.  The search would be slow to find these.

Such a value must be the key's initial value.  So it cannot be read after a write to the key has completed, all such reads must agree, and
they must match the initial value if that is specified.  Everything else is left to the search.  Cost: O(n).
"""

from collections.abc import Iterator, Sequence

from ...history import FAIL, Operation, Value, render
from ...models.registers import UNKNOWN, MultiRegister
from .result import Conflict, Note, returned

__all__ = ["conflict", "find_unwritten_reads"]


def conflict(specification: MultiRegister, operations: Sequence[Operation]) -> Conflict | None:
    """Return a conflict that involves a read of an unwritten value, or None.  This checker never proves a history valid."""
    overwritten: dict[Value, Operation] = {}  # the first transaction to return that wrote each key
    for one in operations:
        if one.outcome is not FAIL:
            for key, _value in _iterate_accesses(specification, one, WRITES):
                if key not in overwritten or returned(one) < returned(overwritten[key]):
                    overwritten[key] = one
    begins = dict(specification.initial_values)
    found: dict[Value, tuple[Value, Operation]] = {}
    for one, key, value in find_unwritten_reads(specification, operations):
        known = begins.get(key, specification.initial_value)
        why = Note(f"nobody wrote {render(value)} to {render(key)}")
        if known is not UNKNOWN:
            if known == value:
                continue
            others = tuple((other, held) for other, held in _iterate_accesses(specification, one, READS) if other != key)
            return Conflict((one,), why, MultiRegister(((key, known), *others)))
        why = Note(f"{why}, so it can only have been there at the beginning")
        before, witness = found.setdefault(key, (value, one))
        if before != value:
            return Conflict((witness, one), Note(f"nobody wrote {render(before)} or {render(value)} to {render(key)}"))
        if key in overwritten and returned(overwritten[key]) < one.invoked:
            return Conflict((overwritten[key], one), why)
    return None


def find_unwritten_reads(specification: MultiRegister, operations: Sequence[Operation]) -> Iterator[tuple[Operation, Value, Value]]:
    """Yield (operation, key, value) for each read of a value that was never written to its key."""
    written = {pair for one in operations if one.outcome is not FAIL for pair in _iterate_accesses(specification, one, WRITES)}
    for one in operations:
        for key, value in _iterate_accesses(specification, one, READS) if one.ok else ():
            if (key, value) not in written:
                yield one, key, value


WRITES, READS = ("write", "w"), ("read", "r")


def _iterate_accesses(specification: MultiRegister, one: Operation, functions: tuple[str, str]) -> Iterator[tuple[Value, Value]]:
    """Yield the (key, value) pairs of a transaction's micro-operations with one of these function names."""
    for function, key, value in specification.parts(one.result if one.ok and one.result else one.argument):
        if function in functions:
            yield key, value
