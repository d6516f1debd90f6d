"""Restore values from JSON.  A file can name only enums and frozen records that are already loaded."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from contextlib import suppress
from enum import Enum, Flag
from functools import cached_property
from typing import Any

import msgspec

from .atoms import PARSERS
from .classes import ClassIndex
from .encoding import compares_by_identity, describe_record
from .kinds import DEEPEST, list_fields
from .stand_ins import make_member, make_record_class

__all__ = ["Decoder", "RestoreError", "from_json"]

_MOST_CLASSES = 2000
"""A real file has a few classes.  Each stand-in is compiled and kept, so the limit bounds the time and memory that a file can demand."""
_EQUALITY = "_kp_equality"
"""The only compared field of a stand-in whose class has its own `__eq__`.  The writer has given equal instances the same number."""
_CLASS_TAGS = {
    "$enum": {"$enum", "name", "value", "equals"},
    "$record": {"$record", "fields", "attributes", "own_equality", "equality", "uncompared", "hidden"},
    "$namedtuple": {"$namedtuple", "fields", "attributes", "own_equality", "equality"},
}


class RestoreError(ValueError):
    """A stored value cannot be restored.  The message names it."""


def from_json(data: object, near: Sequence[object] = ()) -> object:
    """Restore the value for which `to_json` has returned `data`.  See `Decoder`, which is faster for many values.

    Raises:
        RestoreError: The data is malformed, or its class is not loaded or has changed.
    """
    return Decoder(near).decode(data)


class Decoder:
    """Restores the values of one file.  It searches for each class once.

    Args:
        near: The objects, such as a scenario or a machine, whose references decide between classes of the same name.
        classes: The classes that are known already, by their names in the file.
        stand_ins: Whether to replace a missing or changed class.  The result suits a checker, but not the user's program.
    """

    def __init__(self, near: Sequence[object] = (), *, classes: Mapping[str, type] | None = None, stand_ins: bool = False) -> None:
        self._near = near
        self._stand_ins = stand_ins
        self._classes: dict[str, type | str] = dict(classes or {})
        """The class for each name, or the reason why there is none."""
        self._shapes: dict[tuple[object, ...], type] = {}

    def decode(self, data: object, depth: int = 0) -> object:
        """Restore a value like `from_json`."""
        if depth > DEEPEST:
            raise RestoreError(f"more than {DEEPEST} brackets are nested")
        if isinstance(data, list):
            return tuple([self.decode(item, depth + 1) for item in data])
        if not isinstance(data, dict):
            return data
        tag = next((key for key in data if key.startswith("$")), "")
        try:
            return self._decode_object(tag, data, depth + 1)
        except RestoreError:
            raise
        except Exception as error:  # noqa: BLE001  # a user's `__hash__` or `__post_init__` may raise anything
            raise RestoreError(f"the {tag[1:]} {data[tag]!r:.120} cannot be restored: {error!s:.300}") from None

    def _decode_object(self, tag: str, data: dict[str, Any], depth: int) -> object:
        content = data.get(tag)
        if len(data) == 1 and tag in PARSERS and isinstance(content, str):
            return PARSERS[tag](content)
        if len(data) == 1 and tag == "$set" and isinstance(content, list):
            return frozenset(self.decode(item, depth) for item in content)
        if tag not in _CLASS_TAGS or not isinstance(content, str) or not data.keys() <= _CLASS_TAGS[tag]:
            raise RestoreError('a value cannot be an object, except a tagged one such as {"$bytes": "00ff"}: see docs/reference/values.md')
        if tag == "$enum":
            return self._decode_member(content, data, depth)
        fields = self._decode_fields(data.get("fields"), depth)
        kind = self._find_or_replace(tag, data) if self._stand_ins else self._find(content)
        if _EQUALITY in (list_fields(kind) or ()):
            fields[_EQUALITY] = self.decode(data["equality"], depth)
        record = _build_record(kind, fields)
        for name, item in self._decode_fields(data.get("attributes", {}), depth).items():
            vars(record).setdefault(name, item)
        return record

    def _decode_fields(self, data: object, depth: int) -> dict[str, object]:
        if not isinstance(data, dict):
            raise TypeError("its fields must be a JSON object")
        return {name: self.decode(item, depth) for name, item in data.items()}

    def _decode_member(self, name: str, data: dict[str, Any], depth: int) -> object:
        member = data.get("name")
        if not isinstance(member, str):
            raise TypeError('it needs a "name"')
        value = self.decode(data.get("equals", data.get("value")), depth)
        if not self._stand_ins:
            return _get_member(self._find(name), member, value)
        with suppress(LookupError):
            found = _get_member(self._find(name), member, value)
            if (found.name or "") == member and (found == value) == ("equals" in data):
                return found
        base: Any = type(value) if "equals" in data else object
        return make_member(name, member, value, base)

    def _find_or_replace(self, tag: str, data: dict[str, Any]) -> type:
        """Return the loaded class if it still compares like the stored one, and otherwise a stand-in."""
        name, fields, is_tuple = data[tag], tuple(data["fields"]), tag == "$namedtuple"
        shape = name, fields, is_tuple
        if shape in self._shapes and ("equality" in data or _EQUALITY not in (list_fields(self._shapes[shape]) or ())):
            return self._shapes[shape]
        if len(self._shapes) >= _MOST_CLASSES:
            raise ValueError(f"the file has more than {_MOST_CLASSES:,} classes")
        with suppress(LookupError):
            kind = self._find(name)
            traits = describe_record(kind)
            compares_alike = all(traits.get(trait) == data.get(trait) for trait in ("own_equality", "uncompared"))
            compares_alike = compares_alike and not compares_by_identity(kind)  # a Recorder's copy of such a struct compares by value
            if compares_alike and list_fields(kind) == fields and issubclass(kind, tuple) == is_tuple:
                return self._shapes.setdefault(shape, kind)
        if data.get("own_equality") and "equality" in data and not is_tuple:
            hidden = (*data.get("hidden", ()), _EQUALITY)
            return self._shapes.setdefault(shape, make_record_class(name, (*fields, _EQUALITY), fields, hidden, is_tuple=False))
        if data.get("own_equality"):
            raise LookupError("its class defines __eq__, so import that class before reading the file, for example in a model's file")
        kind = make_record_class(name, fields, tuple(data.get("uncompared", ())), tuple(data.get("hidden", ())), is_tuple=is_tuple)
        return self._shapes.setdefault(shape, kind)

    @cached_property
    def _index(self) -> ClassIndex:
        return ClassIndex(self._near)

    def _find(self, name: str) -> type:
        if name not in self._classes:
            if len(self._classes) >= _MOST_CLASSES:
                raise ValueError(f"the file has more than {_MOST_CLASSES:,} classes")
            self._classes[name] = self._search(name)
        found = self._classes[name]
        if isinstance(found, str):
            raise LookupError(found)  # noqa: TRY004
        return found

    def _search(self, name: str) -> type | str:
        try:
            kind = self._index.find(name)
        except LookupError as error:
            return str(error)
        if kind in self._classes.values():  # unequal values would be merged
            return "the file has two classes of this name, and only one is loaded"
        return kind


def _get_member(kind: type, name: str, value: object) -> Enum:
    if not issubclass(kind, Enum):
        raise LookupError("its class is not an enum")  # noqa: TRY004
    if name in kind.__members__:
        return kind[name]
    if issubclass(kind, Flag):
        with suppress(ValueError):
            combined = kind(value)
            if (combined.name or "") == name:
                return combined
    raise LookupError(f"it has no member {name!r:.60}")


def _build_record(kind: Any, fields: dict[str, object]) -> object:
    """Return a record with exactly these fields.  A field that the class has gained takes its default."""
    names = list_fields(kind)
    if names is None:
        raise TypeError("its class is an enum")
    for name in fields:
        if name not in names:
            raise TypeError(f"its class has no field {name!r:.60}")
    if issubclass(kind, msgspec.Struct):
        struct = kind(**fields)
        for name, item in fields.items():  # `__post_init__` may have converted a field a second time
            msgspec.structs.force_setattr(struct, name, item)
        return struct
    items = [fields[name] if name in fields else _make_default(kind, name) for name in names]
    if issubclass(kind, tuple):
        return tuple.__new__(kind, items)
    record = object.__new__(kind)
    for name, item in zip(names, items, strict=True):
        object.__setattr__(record, name, item)
    return record


def _make_default(kind: Any, name: str) -> object:
    """Return the constant default of a field.  A factory such as `uuid4` would make each replay different."""
    missing = dataclasses.MISSING
    default = kind._field_defaults.get(name, missing) if issubclass(kind, tuple) else kind.__dataclass_fields__[name].default
    if default is missing:
        raise TypeError(f"the file lacks its field {name!r}: add it there, or give it a constant default")
    return default
