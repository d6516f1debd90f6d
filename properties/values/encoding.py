"""Convert values to JSON that keeps their types.  A tuple is an array, and a type that JSON lacks is an object with a tag."""

from __future__ import annotations

import dataclasses
import math
import re
from contextlib import suppress
from enum import Enum, Flag
from typing import Any

import msgspec

from .atoms import ATOMS
from .classes import name_class
from .kinds import DEEPEST, SUPPORTED, View, is_frozen_record, list_fields

__all__ = ["Encoder", "StoreError", "compares_by_identity", "describe_record", "to_canonical_text", "to_json"]

_SURROGATE = re.compile("[\ud800-\udfff]")


class StoreError(ValueError):
    """An object cannot be written so that it returns unchanged.  The message names its type."""


def to_json(value: object) -> Any:
    """Return a value as the lists, dicts and scalars of JSON.

    Raises:
        StoreError: The object is not a value, or a file cannot hold it.
    """
    return Encoder().encode(value)


def to_canonical_text(value: object) -> str:
    """Return ASCII text for a value that depends neither on the hash seed nor on the names of modules.  Raise like `to_json`."""
    return ascii(_CanonicalEncoder().encode(value))


class Encoder:
    """Encodes the values of one file.

    Attributes:
        classes: The classes so far, by their names in the file.  A second class of the same name gets the suffix `#2`.
        tags: The tags so far.
    """

    def __init__(self) -> None:
        self.classes: dict[str, type] = {}
        self.tags: set[str] = set()
        self._names: dict[type, str] = {}
        self._records: dict[type, tuple[tuple[str, ...], dict[str, object]]] = {}

    def encode(self, value: Any, depth: int = 0) -> Any:
        """Encode a value like `to_json`."""
        kind = type(value)
        if kind is str:
            if value.isascii() or not _SURROGATE.search(value):
                return value
        elif kind is int:
            if -(2**63) <= value < 2**63:
                return value
        elif value is None or kind is bool or (kind is float and math.isfinite(value)):
            return value
        if kind in ATOMS:
            return self._encode_atom(value)
        if depth >= DEEPEST:
            raise StoreError(f"a value is nested more than {DEEPEST} deep")
        if kind is tuple:
            return [self.encode(item, depth + 1) for item in value]
        if kind is frozenset:
            return self._tag("$set", sorted((self.encode(item, depth + 1) for item in value), key=ascii))
        if isinstance(value, Enum):
            return self._encode_member(value, depth + 1)
        if kind in self._records or is_frozen_record(kind):
            return self.encode_record(value, depth + 1)
        if isinstance(value, View):
            return self.encode(value.to_plain(), depth)
        return self.encode_other(value, depth)

    def encode_other(self, value: Any, depth: int) -> Any:  # noqa: ARG002
        """Refuse an object that is not a value.  A subclass may convert it."""
        raise StoreError(f"an object of type {type(value).__qualname__} is not a value: use {SUPPORTED}")

    def encode_record(self, value: Any, depth: int) -> dict[str, Any]:
        """Encode the class and the fields of a record."""
        kind = type(value)
        if kind not in self._records:
            self._records[kind] = list_fields(kind) or (), self.describe(kind)
        names, traits = self._records[kind]
        data = self._tag("$namedtuple" if isinstance(value, tuple) else "$record", self._name(kind))
        data["fields"] = {name: self.encode(getattr(value, name), depth) for name in names}
        if attributes := self.select_attributes(value, names):
            data["attributes"] = {name: self.encode(item, depth) for name, item in attributes.items()}
        return data | traits

    def select_attributes(self, value: object, fields: tuple[str, ...]) -> dict[str, object]:
        """Return the attributes that `__post_init__` has added.  Cached properties and the type arguments of a generic are left out."""
        return {
            name: item
            for name, item in getattr(value, "__dict__", {}).items()
            if name not in fields and name != "__orig_class__" and not hasattr(getattr(type(value), name, None), "__get__")
        }

    def describe(self, kind: type) -> dict[str, object]:
        """Return the traits of a record's class, or raise StoreError if its instances cannot be restored."""
        if compares_by_identity(kind):
            raise StoreError(f"{kind.__qualname__} has eq=False, so no stored copy would equal the original: remove that option")
        return describe_record(kind)

    def _encode_atom(self, value: object) -> dict[str, object]:
        atom = ATOMS[type(value)]
        try:
            return self._tag(atom.tag, atom.format(value))
        except ValueError as error:
            raise StoreError(f"{value!r:.100} cannot be stored: {error}") from None

    def _encode_member(self, member: Enum, depth: int) -> dict[str, object]:
        data = self._tag("$enum", self._name(type(member)))
        data["name"] = member.name or ""
        for base in (int, float, str, bytes, tuple):
            if isinstance(member, base):
                data["equals"] = self.encode(base.__getnewargs__(member)[0], depth)
                return data
        if isinstance(member, Flag) or type(member.value) in ATOMS:
            with suppress(StoreError):  # the name identifies the member
                data["value"] = self.encode(member.value, depth)
        return data

    def _tag(self, tag: str, content: object) -> dict[str, object]:
        self.tags.add(tag)
        return {tag: content}

    def _name(self, kind: type) -> str:
        if kind not in self._names:
            name = first = name_class(kind)
            number = 1
            while name in self.classes:
                number += 1
                name = f"{first}#{number}"
            self._names[kind] = name
            self.classes[name] = kind
        return self._names[kind]


class _CanonicalEncoder(Encoder):
    """Leaves out all that only a reader needs."""

    def select_attributes(self, value: object, fields: tuple[str, ...]) -> dict[str, object]:  # noqa: ARG002
        return {}

    def describe(self, kind: type) -> dict[str, object]:  # noqa: ARG002
        return {}

    def _name(self, kind: type) -> str:
        return kind.__name__


def compares_by_identity(kind: Any) -> bool:
    """Return True if a record of this class equals only itself."""
    if kind.__eq__ is msgspec.Struct.__eq__:
        return not kind.__struct_config__.eq
    return kind.__eq__ is object.__eq__


def describe_record(kind: Any) -> dict[str, object]:
    """Return the traits that a stand-in needs to compare and print like this class.  Those of an ordinary class are left out."""
    code = getattr(kind.__eq__, "__code__", None)
    traits: dict[str, object] = {"own_equality": code is not None and "__create_fn__" not in code.co_qualname}
    if dataclasses.is_dataclass(kind):
        traits["uncompared"] = [field.name for field in dataclasses.fields(kind) if not field.compare]
        traits["hidden"] = [field.name for field in dataclasses.fields(kind) if not field.repr]
    return {name: trait for name, trait in traits.items() if trait}
