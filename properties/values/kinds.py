"""Decide which objects are values.  A **record** is a named tuple, a dataclass or a msgspec struct."""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Mapping
from enum import Enum
from typing import Any

import msgspec

from .atoms import ATOMS

__all__ = ["DEEPEST", "SCALARS", "SUPPORTED", "View", "is_atomic", "is_frozen_record", "is_value", "list_fields", "replace_fields"]

SCALARS = frozenset({str, int, float, bool, bytes, type(None)})

SUPPORTED = "None, numbers, strings, bytes, UUIDs, dates, times, tuples, frozen sets, enums, frozen dataclasses or frozen msgspec structs"
"""The list of types for error messages."""

DEEPEST = 64
"""The limit on the nesting of a value in a file."""


class View:
    """The base of a tuple or an integer with further methods.  It is a value, and is stored as the plain one."""

    __slots__ = ()

    def to_plain(self) -> Any:
        """Return the plain value.  Its items may be views."""
        raise NotImplementedError


def is_value(value: Any) -> bool:
    """Return True if the object and all its parts have supported immutable types."""
    kind = type(value)
    if is_atomic(kind):
        return True
    if kind is tuple or kind is frozenset:
        return all(map(is_value, value))
    if isinstance(value, View):
        return is_value(value.to_plain())
    return is_frozen_record(kind) and all(is_value(getattr(value, name)) for name in list_fields(kind) or ())


def is_atomic(kind: type) -> bool:
    """Return True if the instances of a class are values without parts."""
    return kind in SCALARS or kind in ATOMS or issubclass(kind, Enum)


def list_fields(kind: Any) -> tuple[str, ...] | None:
    """Return the names of a record's fields, or None for any other class."""
    if issubclass(kind, Enum):
        return None
    if issubclass(kind, tuple):
        return getattr(kind, "_fields", None)
    if issubclass(kind, msgspec.Struct):
        return tuple(kind.__struct_fields__)
    if dataclasses.is_dataclass(kind):
        return tuple(field.name for field in dataclasses.fields(kind))
    return None


def is_frozen_record(kind: Any) -> bool:
    """Return True if the class is a record whose fields cannot be assigned."""
    if list_fields(kind) is None:
        return False
    if issubclass(kind, msgspec.Struct):
        return bool(kind.__struct_config__.frozen)
    return issubclass(kind, tuple) or bool(kind.__dataclass_params__.frozen)


def replace_fields(record: Any, fields: Mapping[str, object]) -> Any:
    """Return a copy of a dataclass or a struct with other values in some fields.  Its `__post_init__` does not run again."""
    changed = copy.copy(record)
    assign: Any = msgspec.structs.force_setattr if isinstance(record, msgspec.Struct) else object.__setattr__
    for name, value in fields.items():
        assign(changed, name, value)
    return changed
