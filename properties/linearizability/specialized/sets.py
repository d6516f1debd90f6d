"""Check a set in O(n), if each element is added at most once and removed at most once.

Elements are independent.  The operations on one element must be linearized in these phases::

    found absent, add, found present, remove, found absent

A `contains` that returned true and an add that changed nothing find the element present.  A `contains` that returned false and a remove
that changed nothing find it absent.  The middle three phases have an order if and only if no operation returned before one of an earlier
phase was called.  Each operation that found the element absent must be able to go first (it was called before any of those returned) or
last (it returned after all were called).  These choices never contradict each other, because one that may go first was called earlier than
one that must go last.

A remove with no boolean result or an unknown outcome either removed the element or changed nothing, and both cases are tried.  An add with
an unknown outcome took effect if the element was found present or was removed, and can be left out otherwise.  If an element is added or
removed twice, the search must decide.

Source of the principle: Lee & Mathur, OOPSLA 2025, arXiv 2410.04581.
"""

from collections.abc import Sequence

from ...history import Operation, Value, render
from ...models.sets import Set, answer_of
from .result import NEVER, NONE, Conflict, note_unwritten, returned

__all__ = ["conflict"]


def conflict(specification: Set, operations: Sequence[Operation]) -> Conflict | None:  # noqa: ARG001  # all checkers have this signature
    """Return the first conflict, or `NONE`.  Return None if an element was added or removed twice."""
    suspects = _find_suspects(operations)
    if not suspects:
        return None if suspects is None else NONE
    members: dict[Value, list[Operation]] = {value: [] for value in suspects}
    for operation in operations:
        if operation.argument in members:
            members[operation.argument].append(operation)
    return next((found for found in map(_check_element, members.values()) if found), NONE)


def _find_suspects(operations: Sequence[Operation]) -> dict[Value, None] | None:
    """Return the few elements that need a full check.  All others are valid.  Return None if this checker does not apply.

    Operations are scanned in call order, so the dictionary entries that each needs were usually written recently.
    """
    suspects: dict[Value, None] = {}
    # The first return that proves each element was added.  `ahead` holds elements whose add has not been scanned yet.
    first: dict[Value, int] = {}
    ahead: dict[Value, int] = {}
    # The return of each element's remove, and the first return that found the element absent again.
    removed: dict[Value, int] = {}
    until: dict[Value, int] = {}
    latest = -1
    for operation in operations:
        function, value, called, end = operation.function, operation.argument, operation.invoked, operation.completed
        if called < latest:
            return _find_suspects(sorted(operations, key=lambda one: one.invoked))
        latest = called
        answer = operation.result
        # Skip the slow path for plain booleans.  False from an add or a remove may be an echoed element.
        if answer is not True and (answer is not False or function != "contains"):
            answer = answer_of(operation)
        if function == "contains":
            if end is None:
                continue
            if answer is None:
                return None
        elif function == "add":
            if end is None or answer is not False:
                if value in first:
                    return None
                if end is None:
                    suspects[value] = None
                    end = NEVER
                if value in ahead:
                    end = min(end, ahead.pop(value))
                    if end < called:
                        suspects[value] = None
                first[value] = end
                continue
            answer = True
        elif function != "remove":
            return None
        elif end is None or answer is not False:
            if value in removed:
                return None
            if end is None or answer is None:
                suspects[value] = None
                end = NEVER if end is None else end
            removed[value] = end
            answer = True
        if not answer:
            if value in first and first[value] <= called and (value not in removed or end <= removed[value]):
                until[value] = min(end, until.get(value, NEVER))
            continue
        if value not in first:
            ahead[value] = min(end, ahead.get(value, NEVER))
        elif end < first[value]:
            first[value] = end
        if (value in removed and removed[value] < called) or (until and value in until and until[value] <= called):
            suspects[value] = None
    suspects.update(dict.fromkeys(ahead))
    suspects.update((value, None) for value in until if value not in removed)
    return suspects


def _check_element(operations: Sequence[Operation]) -> Conflict | None:
    """Return a conflict among the operations on one element, or None."""
    add = remove = None
    present: list[Operation] = []
    absent: list[Operation] = []
    for operation in operations:
        answer = answer_of(operation)
        if operation.function != "contains" and answer is not False:
            if operation.function == "add":
                add = operation
            else:
                remove = operation
        elif operation.completed is not None:
            # An add that changed nothing found the element present.
            (present if answer is True or operation.function == "add" else absent).append(operation)
    certain = remove is not None and answer_of(remove) is True
    if add is None:
        witness = present[0] if present else remove if certain else None
        return None if witness is None else Conflict((witness,), note_unwritten(witness.argument, "nobody added {}"))
    if add.completed is None and not present and not certain:
        return None
    ways = [_check_phases(add, remove, present, absent)]
    if remove is None:
        why = f"{render(add.argument)} was added once, and nobody removed it"
    elif certain:
        why = f"{render(add.argument)} was added once and removed once"
    else:
        # Also try the case in which the remove changed nothing: it preceded the add, or never took effect.
        ways.append(_check_phases(add, None, present, absent if remove.completed is None else [*absent, remove]))
        why = f"{render(add.argument)} was added once, and removed at most once"
    if not all(ways):
        return None
    members = {operation.id: operation for way in ways if way for operation in way}
    if add.completed is None and present:
        members[present[0].id] = present[0]
    return Conflict(tuple(members.values()), why)


def _check_phases(
    add: Operation, remove: Operation | None, present: Sequence[Operation], absent: Sequence[Operation]
) -> list[Operation] | None:
    """Return operations that violate the phase order in the module's docstring, or None if there are none."""
    changes = [add] if remove is None else [add, remove]
    inside = [*changes, *present]
    first = min(inside, key=returned)
    if returned(first) < add.invoked:
        return [*changes, first]
    if remove is not None:
        late = max((add, *present), key=lambda one: one.invoked)
        if returned(remove) < late.invoked:
            return [*changes, late]
    last = max(inside, key=lambda one: one.invoked)
    for one in absent:
        if one.invoked >= returned(first) and (remove is None or returned(one) <= last.invoked):
            return [*changes, first, last, one]
    return None
