"""Decide which objects are values.

A **record** is a named tuple, a dataclass, or an attrs, msgspec or pydantic object.  attrs and pydantic are recognized without an import.
"""

import dataclasses
from collections.abc import Callable
from enum import Enum
from functools import lru_cache
from typing import Any

import msgspec

from .atoms import ATOMS

__all__ = [
    "DEEPEST",
    "SCALARS",
    "SUPPORTED",
    "Snapshot",
    "View",
    "get_class",
    "get_member",
    "is_atomic",
    "is_frozen_record",
    "is_pydantic",
    "is_secret",
    "is_url",
    "is_value",
    "list_fields",
]

SCALARS = frozenset({str, int, float, bool, bytes, type(None)})

SUPPORTED = "numbers, strings, bytes, dates, UUIDs, enums, lists, tuples, sets, dicts, dataclasses, or attrs, msgspec or pydantic objects"
"""The list of types for error messages."""


DEEPEST = 64
"""The limit on the nesting of a value in a file."""


def _cache_by_class[Answer](function: Callable[[Any], Answer]) -> Callable[[Any], Answer]:
    return lru_cache(maxsize=4096)(function)


class Snapshot:
    """The base of the read-only copies of mutable objects.  See `snapshots.py`."""

    __slots__ = ()

    _kp_kind: Any
    """The class of the original."""


class View:
    """The base of a tuple with further methods.  It is a value, and is stored as the plain one."""

    __slots__ = ()

    def to_plain(self) -> Any:
        """Return the plain value.  Its items may be views."""
        raise NotImplementedError


def is_value(value: Any) -> bool:
    """Return True if the object and all its parts are snapshots or have supported immutable types."""
    kind = type(value)
    if is_atomic(kind):
        return True
    if kind is tuple or kind is frozenset:
        return all(map(is_value, value))
    if issubclass(kind, Snapshot):
        return True
    if isinstance(value, View):
        return is_value(value.to_plain())
    return is_frozen_record(kind) and all(is_value(getattr(value, name)) for name in list_fields(kind) or ())


def get_class(value: object) -> type:
    """Return the class of an object.  For a snapshot, return the class of its original."""
    kind = type(value)
    return kind._kp_kind if issubclass(kind, Snapshot) else kind


def get_member(kind: type, name: str) -> Any:
    """Return an attribute of a class, or None.  Unlike `getattr`, this runs no code of a metaclass, which would count as the host's."""
    for base in kind.__mro__:
        if name in vars(base):
            return vars(base)[name]
    return None


def is_atomic(kind: type) -> bool:
    """Return True if the instances of a class are values without parts."""
    return kind in SCALARS or kind in ATOMS or issubclass(kind, Enum) or is_url(kind)


def _extends(kind: type, module: str, *names: str) -> bool:
    return any(base.__module__ == module and base.__name__ in names for base in kind.__mro__)


@_cache_by_class
def is_url(kind: type) -> bool:
    """Return True for pydantic's URL types.  They are immutable, and their text is their whole state."""
    return _extends(kind, "pydantic.networks", "_BaseUrl", "_BaseMultiHostUrl")


def is_secret(kind: type) -> bool:
    """Return True for pydantic's `SecretStr` and its relatives.  Each is a record with one hidden field."""
    return _extends(kind, "pydantic.types", "_SecretBase")


@_cache_by_class
def is_pydantic(kind: Any) -> bool:
    """Return True for a subclass of pydantic's `BaseModel`."""
    return get_member(kind, "__pydantic_fields_set__") is not None


@_cache_by_class
def list_fields(kind: Any) -> tuple[str, ...] | None:
    """Return the names of the fields of a record or its snapshot, or None for any other class."""
    if issubclass(kind, Snapshot):
        kind = kind._kp_kind
    if issubclass(kind, Enum):
        return None
    if issubclass(kind, tuple):
        return getattr(kind, "_fields", None)
    if issubclass(kind, msgspec.Struct):
        return tuple(kind.__struct_fields__)
    if is_pydantic(kind):
        fields = get_member(kind, "__pydantic_fields__")
        return tuple(kind.model_fields if fields is None else fields)  # pydantic has the former from 2.10 on
    if is_secret(kind):
        return ("_secret_value",)
    if dataclasses.is_dataclass(kind):
        return tuple(field.name for field in dataclasses.fields(kind))
    if hasattr(kind, "__attrs_attrs__"):
        return tuple(field.name for field in kind.__attrs_attrs__)
    return None


def is_frozen_record(kind: Any) -> bool:
    """Return True for a named tuple, a frozen dataclass or a frozen struct."""
    if issubclass(kind, Snapshot) or list_fields(kind) is None or is_pydantic(kind):
        return False
    if issubclass(kind, msgspec.Struct):
        return bool(kind.__struct_config__.frozen)
    if dataclasses.is_dataclass(kind):
        return bool(kind.__dataclass_params__.frozen)  # type: ignore[union-attr]
    return issubclass(kind, tuple)
