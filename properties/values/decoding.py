"""Restore values from JSON.  A file can name only enums, records and containers that are already loaded."""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from enum import Enum, Flag
from functools import cached_property
from typing import Any

import msgspec

from .atoms import PARSERS
from .classes import ClassIndex
from .containers import FACTORY, find_content_type
from .encoding import FACTORIES, describe_record
from .kinds import DEEPEST, get_class, is_frozen_record, is_pydantic, is_url, list_fields
from .records import build_record, compares_by_identity
from .snapshots import FrozenBytes, FrozenDict, FrozenList, make_container, restore, take_snapshot
from .stand_ins import make_member, make_record_class

__all__ = ["Decoder", "RestoreError", "from_json"]

_MOST_CLASSES = 2000
"""A real file has a few classes.  Each stand-in is compiled and kept, so the limit bounds the time and memory that a file can demand."""
_EQUALITY = "_kp_equality"
"""The only compared field of a stand-in whose class has its own `__eq__`.  The writer has given equal instances the same number."""
_COLLECTIONS: dict[str, Callable[[list[object]], object]] = {
    "$set": frozenset,
    "$list": FrozenList,
    "$mutableset": lambda items: take_snapshot(set(items)),
}
_CLASS_TAGS = {
    "$enum": {"$enum", "name", "value", "equals"},
    "$record": {"$record", "fields", "attributes", "own_equality", "equality", "uncompared", "hidden"},
    "$object": {"$object", "fields", "attributes", "own_equality", "equality", "uncompared", "hidden"},
    "$url": {"$url", "text"},
    "$container": {"$container", "content", "attributes", FACTORY},
    "$namedtuple": {"$namedtuple", "fields", "attributes", "own_equality", "equality"},
}


class RestoreError(ValueError):
    """A stored value cannot be restored.  The message names it."""


def from_json(data: object, near: Sequence[object] = ()) -> object:
    """Return a new object like the one for which `to_json` has returned `data`.  See `Decoder`, which is faster for many values.

    Raises:
        RestoreError: The data is malformed, or its class is not loaded or has changed.
    """
    return restore(Decoder(near).decode(data))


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
        """Return the snapshot of a stored value.  Raise like `from_json`."""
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
        if len(data) == 1 and tag in _COLLECTIONS and isinstance(content, list):
            return _COLLECTIONS[tag]([self.decode(item, depth) for item in content])
        if len(data) == 1 and tag == "$bytearray" and isinstance(content, str):
            return FrozenBytes(bytes.fromhex(content))
        if len(data) == 1 and tag == "$dict" and isinstance(content, dict | list):
            return self._decode_dict(content, depth)
        if tag not in _CLASS_TAGS or not isinstance(content, str) or not data.keys() <= _CLASS_TAGS[tag]:
            raise RestoreError('a value cannot be an object, except a tagged one such as {"$dict": {"a": 1}}: see docs/reference/values.md')
        if tag == "$enum":
            return self._decode_member(content, data, depth)
        if tag == "$url":
            return self._decode_url(content, data.get("text"))
        if tag == "$container":
            return self._decode_container(content, data, depth)
        fields = self._decode_fields(data.get("fields"), depth)
        kind = self._find_or_replace(tag, data) if self._stand_ins else self._find(content, may_be_mutable=tag == "$object")
        if _EQUALITY in (list_fields(kind) or ()):
            fields[_EQUALITY] = self.decode(data["equality"], depth)
        return _build_snapshot(kind, fields, self._decode_fields(data.get("attributes", {}), depth))

    def _decode_dict(self, content: dict[str, object] | list[Any], depth: int) -> FrozenDict:
        if isinstance(content, dict):
            return FrozenDict(self._decode_fields(content, depth))
        if not all(isinstance(pair, list) and len(pair) == 2 for pair in content):
            raise TypeError("it needs a JSON object, or a list of [key, value] pairs")
        return FrozenDict((self.decode(key, depth), self.decode(item, depth)) for key, item in content)

    def _decode_url(self, name: str, text: object) -> object:
        try:
            kind = self._find(name)
        except LookupError:
            if not self._stand_ins or not isinstance(text, str):
                raise
            return text
        if not is_url(kind):
            raise TypeError("its class is not a URL")
        return kind(text)

    def _decode_container(self, name: str, data: dict[str, Any], depth: int) -> object:
        content = self.decode(data.get("content"), depth)
        attributes = self._decode_fields(data.get("attributes", {}), depth)
        if FACTORY in data:
            attributes[FACTORY] = FACTORIES[data[FACTORY]]
        try:
            kind = self._find(name, may_be_mutable=True)
        except LookupError:
            if not self._stand_ins:
                raise
            return content
        if find_content_type(kind) is not get_class(content):
            raise TypeError("its content does not fit its class")
        snapshot = make_container(kind, content, attributes)
        restore(snapshot)  # a wrong attribute must be an error of the file
        return snapshot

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
        shape = name, fields, tag
        if shape in self._shapes and ("equality" in data or _EQUALITY not in (list_fields(self._shapes[shape]) or ())):
            return self._shapes[shape]
        if len(self._shapes) >= _MOST_CLASSES:
            raise ValueError(f"the file has more than {_MOST_CLASSES:,} classes")
        with suppress(LookupError):
            kind = self._find(name, may_be_mutable=tag == "$object")
            traits = describe_record(kind)
            compares_alike = all(traits.get(trait) == data.get(trait) for trait in ("own_equality", "uncompared"))
            if compares_by_identity(kind) and is_frozen_record(kind):  # the file has its own rule for those
                compares_alike = False
            if compares_alike and list_fields(kind) == fields and issubclass(kind, tuple) == is_tuple:
                return self._shapes.setdefault(shape, kind)
        if data.get("own_equality") and "equality" in data and not is_tuple:
            hidden = (*data.get("hidden", ()), _EQUALITY)
            return self._shapes.setdefault(shape, make_record_class(name, (*fields, _EQUALITY), fields, hidden, tag))
        if data.get("own_equality"):
            raise LookupError("its class defines __eq__, so import that class before reading the file, for example in a model's file")
        kind = make_record_class(name, fields, tuple(data.get("uncompared", ())), tuple(data.get("hidden", ())), tag)
        return self._shapes.setdefault(shape, kind)

    @cached_property
    def _index(self) -> ClassIndex:
        return ClassIndex(self._near)

    def _find(self, name: str, *, may_be_mutable: bool = False) -> type:
        if name not in self._classes:
            if len(self._classes) >= _MOST_CLASSES:
                raise ValueError(f"the file has more than {_MOST_CLASSES:,} classes")
            self._classes[name] = self._search(name, may_be_mutable)
        found = self._classes[name]
        if isinstance(found, str):
            raise LookupError(found)  # noqa: TRY004
        return found

    def _search(self, name: str, may_be_mutable: bool) -> type | str:
        try:
            kind = self._index.find(name, may_be_mutable=may_be_mutable)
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


def _build_snapshot(kind: Any, fields: dict[str, object], attributes: dict[str, object]) -> object:
    """Return the snapshot of a record with exactly these fields.  A field that the class has gained takes its default."""
    names = list_fields(kind)
    if names is None:
        raise TypeError("its class has no fields")
    for name in fields:
        if name not in names:
            raise TypeError(f"its class has no field {name!r:.60}")
    if issubclass(kind, msgspec.Struct):
        struct = kind(**{name: restore(item) for name, item in fields.items()})
        for name, item in fields.items():  # `__post_init__` may have converted a field a second time
            msgspec.structs.force_setattr(struct, name, item)
        for name, item in attributes.items():
            vars(struct).setdefault(name, item)
        return take_snapshot(struct)
    state = {name: fields[name] if name in fields else take_snapshot(_get_default(kind, name)) for name in names}
    record = build_record(kind, attributes | state)
    return record if is_frozen_record(kind) else take_snapshot(record)


def _get_default(kind: Any, name: str) -> object:
    """Return the constant default of a field.  A factory such as `uuid4` would make each replay different."""
    if issubclass(kind, tuple):
        defaults = kind._field_defaults
    elif dataclasses.is_dataclass(kind):
        defaults = {field.name: field.default for field in dataclasses.fields(kind) if field.default is not dataclasses.MISSING}
    elif is_pydantic(kind):
        defaults = {key: field.default for key, field in kind.model_fields.items() if not (field.is_required() or field.default_factory)}
    else:  # attrs marks a missing default with an enum member, and a factory with a class of its own
        defaults = {field.name: field.default for field in kind.__attrs_attrs__ if type(field.default).__module__ != "attr._make"}
    if name not in defaults:
        raise TypeError(f"the file lacks its field {name!r}: add it there, or give it a constant default")
    return defaults[name]
