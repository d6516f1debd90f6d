"""Visit and replace the leaves in the snapshots of arguments."""

from collections.abc import Callable, Iterator
from operator import is_
from typing import NamedTuple

from ...properties.history import Value
from ...properties.values.parts import list_parts, replace_parts

__all__ = ["Leaf", "list_leaves", "list_parts", "map_leaves", "replace_parts"]


class Leaf(NamedTuple):
    """A value that is not a container, with the indices that lead to it and the container that holds it."""

    value: Value
    path: tuple[int, ...]
    parent: Value


def list_leaves(value: Value, path: tuple[int, ...] = (), parent: Value = None) -> Iterator[Leaf]:
    """Yield the leaves from left to right.  A set has no positions, so all its items have the index 0."""
    parts = list_parts(value)
    if parts is None:
        yield Leaf(value, path, parent)
        return
    for index, part in enumerate(parts):
        yield from list_leaves(part, (*path, 0 if isinstance(value, frozenset) else index), value)


def map_leaves(value: Value, change: Callable[[Value], Value]) -> Value:
    """Apply `change` to the leaves from left to right.  Only the containers of changed leaves are rebuilt."""
    parts = list_parts(value)
    if parts is None:
        return change(value)
    changed = [map_leaves(part, change) for part in parts]
    if all(map(is_, parts, changed, strict=False)):
        return value
    return replace_parts(value, changed)
