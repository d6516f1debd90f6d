"""Find and number the `unique` arguments of calls.  Numbers and texts share one sequence."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import count

from msgspec.structs import replace

from ..scenario import OperationSpec, Unique
from ..schedule import Action, Call, Trigger

__all__ = ["count_unused", "find_unique", "number_in_order"]


def find_unique(spec: OperationSpec) -> dict[str, Unique]:
    """Return the operation's `unique` arguments by name."""
    return {name: description for name, description in spec.arguments.items() if isinstance(description, Unique)}


def count_unused(operations: Mapping[str, OperationSpec], actions: Iterable[Action]) -> Iterator[int]:
    """Return an iterator over the numbers above the highest `unique` argument in the actions."""
    highest = 0
    for call in _list_calls(actions):
        if call.operation in operations:
            for name, description in find_unique(operations[call.operation]).items():
                highest = max(highest, description.parse_number(call.arguments.get(name)))
    return count(highest + 1)


def number_in_order(operations: Mapping[str, OperationSpec], actions: Iterable[Action]) -> tuple[Action, ...]:
    """Return the actions with their `unique` arguments numbered from 1.

    Only the run decides when the calls of a trigger start, so they are numbered at the place of its action.
    """
    numbers = count(1)
    declared = {name: find_unique(spec) for name, spec in operations.items()}

    def renumber(call: Call) -> Call:
        values = {name: description.make_value(next(numbers)) for name, description in declared[call.operation].items()}
        return replace(call, arguments={**call.arguments, **values})

    numbered: list[Action] = []
    for action in actions:
        if isinstance(action, Call):
            numbered.append(renumber(action))
        elif isinstance(action.boundary, Trigger):
            calls = tuple(map(renumber, action.boundary.calls))
            numbered.append(replace(action, boundary=replace(action.boundary, calls=calls)))
        else:
            numbered.append(action)
    return tuple(numbered)


def _list_calls(actions: Iterable[Action]) -> Iterator[Call]:
    for action in actions:
        if isinstance(action, Call):
            yield action
        elif isinstance(action.boundary, Trigger):
            yield from action.boundary.calls
