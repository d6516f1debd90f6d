"""Take apart and rebuild the immutable containers of arguments: tuples, named tuples, frozen sets, structs and dataclasses."""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Callable, Iterator, Sequence
from operator import is_
from typing import Any, NamedTuple

import msgspec

from ...properties.history import Value
from ...properties.values.parts import list_parts

__all__ = ["Leaf", "list_leaves", "list_parts", "map_leaves", "replace_parts"]


class Leaf(NamedTuple):
    """A value that is not a container, with the indices that lead to it and the container that holds it."""

    value: Value
    path: tuple[int, ...]
    parent: Value


def replace_parts(container: Any, parts: Sequence[Value]) -> Value:
    """Return a container of the same type with other items or fields."""
    kind = type(container)
    if kind in (tuple, frozenset):
        return kind(parts)
    if issubclass(kind, tuple):
        return container._make(parts)
    if isinstance(container, msgspec.Struct):
        return msgspec.structs.replace(container, **dict(zip(container.__struct_fields__, parts, strict=True)))
    changed = copy.copy(container)  # `dataclasses.replace` refuses fields with `init=False`
    for field, part in zip(dataclasses.fields(container), parts, strict=True):
        object.__setattr__(changed, field.name, part)
    return changed


def list_leaves(value: Value, path: tuple[int, ...] = (), parent: Value = None) -> Iterator[Leaf]:
    """Yield the leaves from left to right.  A set has no positions, so all its items have the index 0."""
    parts = list_parts(value)
    if parts is None:
        yield Leaf(value, path, parent)
        return
    for index, part in enumerate(parts):
        yield from list_leaves(part, (*path, 0 if type(value) is frozenset else index), value)


def map_leaves(value: Value, change: Callable[[Value], Value]) -> Value:
    """Apply `change` to the leaves from left to right.  Only the containers of changed leaves are rebuilt."""
    parts = list_parts(value)
    if parts is None:
        return change(value)
    changed = [map_leaves(part, change) for part in parts]
    if all(map(is_, parts, changed)):
        return value
    return replace_parts(value, changed)
