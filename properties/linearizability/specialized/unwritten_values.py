"""Refute a register history in one pass if it observes a value that was never written.

With repeated values the other checkers do not apply, and the search could spend hours on the orders of pending operations.  But a register
can hold only its initial value, a written value, or the new value of a cas that may have succeeded.  Observing any other value is a
violation by itself.  Cost: O(n).
"""

from collections.abc import Sequence
from dataclasses import replace

from ...history import FAIL, OK, Operation, Value
from ...models.registers import CasRegister, Register
from ...specification import Specification
from .result import Conflict, note_unwritten, returned

__all__ = ["find_unwritten_value", "unwritten_value_conflict"]


def find_unwritten_value(specification: Specification, operations: Sequence[Operation]) -> Conflict | None:
    """Return a conflict for the first read or successful cas that observed an unwritten value, or None."""
    if not isinstance(specification, Register | CasRegister):
        return None
    possible = {specification.initial_value, *_list_written_values(operations)}
    for one in operations:
        value = one.argument[0] if _is_successful_cas(one) else one.result
        if ((one.function == "read" and one.outcome is OK) or _is_successful_cas(one)) and value not in possible:
            return unwritten_value_conflict(specification, operations, value, one)
    return None


def unwritten_value_conflict(
    specification: Register | CasRegister, operations: Sequence[Operation], value: Value, *members: Operation
) -> Conflict:
    """Build the conflict for `members[0]`, which observed an unwritten value.  The last earlier write gives context."""
    changes = [one for one in operations if (one.function == "write" or _is_successful_cas(one)) and one not in members]
    before = [one for one in changes if returned(one) < members[0].invoked]
    last, why = max(before, key=returned, default=None), note_unwritten(value)
    if last is None or last.function == "write":
        return Conflict(members if last is None else (last, *members), why)
    assert isinstance(last.argument, tuple)
    if len(members) > 1:  # the other members may have been called earlier and could be linearized before `last`
        return Conflict(members, why, replace(specification, initial_value=last.argument[1]))
    return Conflict((last, *members), why, replace(specification, initial_value=last.argument[0]))


def _is_successful_cas(one: Operation) -> bool:
    """Return True for a successful, well-formed cas."""
    return one.function == "cas" and one.outcome is OK and isinstance(one.argument, tuple) and len(one.argument) == 2


def _list_written_values(operations: Sequence[Operation]) -> list[Value]:
    pairs = (one.argument for one in operations if one.function == "cas" and one.outcome is not FAIL)
    return [
        *(one.argument for one in operations if one.function == "write"),
        *(pair[1] for pair in pairs if isinstance(pair, tuple) and len(pair) == 2),
    ]
