"""Replace the classes of a stored history that are not loaded.  A stand-in compares like its original, so the verdict stays."""

import dataclasses
from collections import namedtuple
from enum import Enum, ReprEnum
from functools import cache
from typing import Any

from .classes import STORED_NAME

__all__ = ["make_member", "make_record_class"]

_MOST_FIELDS = 1000


@cache  # the values of two files must be comparable
def make_record_class(name: str, fields: tuple[str, ...], uncompared: tuple[str, ...], hidden: tuple[str, ...], tag: str) -> type:
    """Return a named tuple or a dataclass with these fields, as the tag says.  Raise ValueError if their names are invalid."""
    if len(fields) > _MOST_FIELDS:
        raise ValueError(f"it has more than {_MOST_FIELDS:,} fields")
    if not all(field.isidentifier() and not field.startswith("__") for field in fields):
        raise ValueError("the names of its fields must be identifiers")
    kind: type
    if tag == "$namedtuple":
        kind = namedtuple(_shorten(name), fields, rename=True)  # type: ignore[misc, no-redef]  # noqa: PYI024
    else:
        columns = [(field, object, dataclasses.field(compare=field not in uncompared, repr=field not in hidden)) for field in fields]
        kind = dataclasses.make_dataclass(_shorten(name), columns, frozen=tag == "$record", order=True, unsafe_hash=True)
    setattr(kind, STORED_NAME, name)
    return kind


@cache
def make_member(name: str, member: str, value: object, base: Any) -> object:
    """Return a member of an enum.  Unless `base` is `object`, it equals its value, like a member of an `IntEnum`."""
    kind = _make_enum_class(name, base)
    made = object.__new__(kind) if base is object else base.__new__(kind, value)
    made._name_ = member
    made._value_ = value
    return made


@cache
def _make_enum_class(name: str, base: type) -> Any:
    create: Any = Enum if base is object else ReprEnum
    kind = create(_shorten(name), [], type=None if base is object else base)
    setattr(kind, STORED_NAME, name)
    return kind


def _shorten(name: str) -> str:
    short = name.partition("#")[0].rpartition(":")[2].rpartition(".")[2]
    return short if short.isidentifier() else "Value"
