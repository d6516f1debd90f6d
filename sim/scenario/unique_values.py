"""Find and number the `unique` values in the arguments of calls, at any depth.  Numbers and texts share one sequence."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import count

from msgspec.structs import replace

from ...properties.history import Value
from ..schedule import Action, Call, Trigger
from . import OperationSpec, Unique
from .nested_values import map_leaves
from .placeholders import fill_keys, find_layout

__all__ = ["count_unused", "has_unique", "list_numbers", "map_unique", "number_in_order", "renew_unique", "renumber_action"]


def has_unique(spec: OperationSpec) -> bool:
    """Return True if an argument of the operation is `unique` or may hold it."""
    return any(isinstance(source, Unique) or find_layout(source).has_unique for source in spec.arguments.values())


def map_unique(spec: OperationSpec, arguments: Mapping[str, Value], change: Callable[[Unique, Value], Value]) -> dict[str, Value]:
    """Return the arguments with `change` applied to each `unique` value and its placeholder."""
    changed = dict(arguments)
    for name, source in spec.arguments.items():
        if isinstance(source, Unique):
            changed[name] = change(source, arguments.get(name))
        elif name in arguments and find_layout(source).has_unique:
            changed[name] = _map_nested(source, arguments[name], change)
    return changed


def _map_nested(source: object, value: Value, change: Callable[[Unique, Value], Value]) -> Value:
    layout = find_layout(source)
    if layout.explains(value):
        return layout.replace(value, lambda each, leaf: change(each, leaf) if isinstance(each, Unique) else leaf)
    refused = [each.parse_number(leaf) for each, leaf in _list_unique(source, value) if change(each, leaf) != leaf]
    if not refused:
        return value
    # The leaf may be a constant, so an edit could give a value that the source cannot yield.  An example takes the value's place.
    example = fill_keys(layout.templates[0])
    return map_leaves(example, lambda leaf: change(leaf, leaf.make_value(refused[0])) if isinstance(leaf, Unique) else leaf)


def _list_unique(source: object, value: Value) -> list[tuple[Unique, Value]]:
    if isinstance(source, Unique):
        return [(source, value)]
    return [(each, leaf) for each, leaf in find_layout(source).find(value) if isinstance(each, Unique)]


def renew_unique(spec: OperationSpec, arguments: Mapping[str, Value], numbers: Iterator[int]) -> dict[str, Value]:
    """Return the arguments for a copy of a call, with the next numbers in its `unique` values."""
    return map_unique(spec, arguments, lambda placeholder, _: placeholder.make_value(next(numbers)))


def count_unused(operations: Mapping[str, OperationSpec], actions: Iterable[Action]) -> Iterator[int]:
    """Return an iterator over the numbers above the highest `unique` value in the actions."""
    return count(max([0, *list_numbers(operations, actions)]) + 1)


def list_numbers(operations: Mapping[str, OperationSpec], actions: Iterable[Action]) -> Iterator[int]:
    """Yield the number of each `unique` value in the actions."""
    for source, value in _list_arguments(operations, actions):
        for placeholder, leaf in _list_unique(source, value):
            yield placeholder.parse_number(leaf)


def number_in_order(operations: Mapping[str, OperationSpec], actions: Sequence[Action]) -> tuple[Action, ...]:
    """Return the actions with their `unique` values numbered from 1, or unchanged if the place of one is not known.

    Only the run decides when the calls of a trigger start, so they are numbered at the place of its action.
    """
    if not all(find_layout(source).explains(value) for source, value in _list_arguments(operations, actions)):
        return tuple(actions)
    numbers = count(1)
    return tuple(renumber_action(operations, action, numbers) for action in actions)


def renumber_action(operations: Mapping[str, OperationSpec], action: Action, numbers: Iterator[int]) -> Action:
    """Return an action with the next numbers in the `unique` values of its calls."""

    def renumber(call: Call) -> Call:
        return replace(call, arguments=renew_unique(operations[call.operation], call.arguments, numbers))

    if isinstance(action, Call):
        return renumber(action)
    if isinstance(action.boundary, Trigger):
        calls = tuple(map(renumber, action.boundary.calls))
        return replace(action, boundary=replace(action.boundary, calls=calls))
    return action


def _list_arguments(operations: Mapping[str, OperationSpec], actions: Iterable[Action]) -> Iterator[tuple[object, Value]]:
    """Yield the source and the value of each argument of each call."""
    for call in _list_calls(actions):
        if call.operation in operations:
            for name, source in operations[call.operation].arguments.items():
                yield source, call.arguments.get(name)


def _list_calls(actions: Iterable[Action]) -> Iterator[Call]:
    for action in actions:
        if isinstance(action, Call):
            yield action
        elif isinstance(action.boundary, Trigger):
            yield from action.boundary.calls
