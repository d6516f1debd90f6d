"""Values that nobody wrote: what can be refuted in one pass where values repeat.

There the other monitors do not apply, and a search tries every order of what is pending before it gives up: hours, where a look is enough.
A register only ever holds its initial value, what was written, and what a compare-and-set that may have happened put there.  So a single
operation that was told otherwise cannot be linearized, whatever the others did.  Cost: O(n).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from ...history import FAIL, OK, Operation, Value, render
from ...models.registers import CasRegister, Register
from ...specification import Specification
from .register import NEVER_WRITTEN
from .result import Conflict, returned

__all__ = ["unheard", "unwritten"]


def unheard(specification: Specification, operations: Sequence[Operation]) -> Conflict | None:
    """An operation that was told a value which cannot have been there, if there is one."""
    if not isinstance(specification, Register | CasRegister):
        return None
    heard = {specification.initial_value, *_written(operations)}
    for one in operations:
        value = one.argument[0] if _swapped(one) else one.result  # type: ignore[index]  # it is a pair
        if ((one.function == "read" and one.outcome is OK) or _swapped(one)) and value not in heard:
            return unwritten(specification, operations, value, one)
    return None


def unwritten(specification: Register | CasRegister, operations: Sequence[Operation], value: Value, *members: Operation) -> Conflict:
    """The conflict of whoever found a value that nobody wrote, the first of these, with what the register held when that began."""
    changes = [one for one in operations if (one.function == "write" or _swapped(one)) and one not in members]
    before = [one for one in changes if returned(one) < members[0].invoked]
    last, why = max(before, key=returned, default=None), f"{NEVER_WRITTEN} {render(value)}"
    if last is None or last.function == "write":
        return Conflict(members if last is None else (last, *members), why)
    assert isinstance(last.argument, tuple)
    if len(members) > 1:  # others may have been called earlier, and fit before it
        return Conflict(members, why, replace(specification, initial_value=last.argument[1]))
    return Conflict((last, *members), why, replace(specification, initial_value=last.argument[0]))


def _swapped(one: Operation) -> bool:
    """True if it replaced one value by another for sure."""
    return one.function == "cas" and one.outcome is OK and isinstance(one.argument, tuple) and len(one.argument) == 2


def _written(operations: Sequence[Operation]) -> list[Value]:
    pairs = (one.argument for one in operations if one.function == "cas" and one.outcome is not FAIL)
    return [
        *(one.argument for one in operations if one.function == "write"),
        *(pair[1] for pair in pairs if isinstance(pair, tuple) and len(pair) == 2),
    ]
