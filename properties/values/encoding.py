"""Convert values to JSON that keeps their types.  A tuple is an array, and a type that JSON lacks is an object with a tag."""

import math
import re
from collections import Counter, deque
from contextlib import suppress
from enum import Enum, Flag
from typing import Any

from .atoms import ATOMS
from .classes import name_class
from .containers import FACTORY
from .kinds import DEEPEST, Snapshot, View, get_class, is_frozen_record, is_pydantic, is_url, list_fields
from .records import compares_by_identity, has_own_equality, list_compared, list_hidden, read_attributes
from .snapshots import CopyError, FrozenContainer, FrozenDict, FrozenList, FrozenRecord, FrozenSet, refuse, take_snapshot

__all__ = ["FACTORIES", "LATEST_TAGS", "Encoder", "StoreError", "describe_record", "to_canonical_text", "to_json"]

LATEST_TAGS = frozenset({"$list", "$dict", "$mutableset", "$bytearray", "$container", "$object", "$url", "$unset"})
"""The tags of mutable types, URLs and `msgspec.UNSET`.  A file with one is a history of version 4 or a schedule of format 8."""

FACTORIES = {kind.__name__: kind for kind in (bool, bytearray, bytes, Counter, deque, dict, float, frozenset, int, list, set, str, tuple)}
"""The factories of a `defaultdict` that a file can name."""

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
        self._records: dict[type, tuple[str, tuple[str, ...], dict[str, object]]] = {}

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
        if issubclass(kind, Snapshot):
            return self.encode_snapshot(value, depth + 1)
        if is_url(kind):
            return self._tag("$url", self._name(kind)) | {"text": str(value)}
        if self._is_frozen_record(kind):
            return self.encode_record(value, depth + 1)
        if isinstance(value, View):
            return self.encode(value.to_plain(), depth)
        try:
            return self.encode(take_snapshot(value, self.convert_other), depth)
        except CopyError as error:
            raise StoreError(str(error)) from None

    def _is_frozen_record(self, kind: type) -> bool:
        return self._records[kind][0] != "$object" if kind in self._records else is_frozen_record(kind)

    def convert_other(self, value: object) -> object:
        """Refuse an object that is not a value.  A subclass may convert it."""
        refuse(value)

    def encode_snapshot(self, value: Any, depth: int) -> Any:
        """Encode the snapshot of a mutable object."""
        kind = type(value)
        if kind is FrozenList:
            return self._tag("$list", [self.encode(item, depth) for item in value])
        if kind is FrozenSet:
            return self._tag("$mutableset", sorted((self.encode(item, depth) for item in value), key=ascii))
        if kind is FrozenDict:
            return self._tag("$dict", self._encode_entries(value, depth))
        if issubclass(kind, FrozenRecord):
            return self.encode_record(value, depth)
        if issubclass(kind, FrozenContainer):
            return self._encode_container(value, depth)
        return self._tag("$bytearray", value.hex())

    def _encode_entries(self, value: FrozenDict, depth: int) -> object:
        """Return a JSON object if JSON has the keys, and otherwise a list of pairs."""
        pairs = [[self.encode(key, depth), self.encode(item, depth)] for key, item in value.items()]
        return dict(pairs) if all(type(key) is str for key, _ in pairs) else pairs

    def _encode_container(self, value: FrozenContainer, depth: int) -> dict[str, object]:
        data = self._tag("$container", self._name(value._kp_kind))
        data["content"] = self.encode(value._kp_get_content(), depth)
        attributes = dict(value._kp_attributes)
        if FACTORY in attributes and (factory := self.name_factory(attributes.pop(FACTORY))):
            data[FACTORY] = factory
        if attributes:
            data["attributes"] = {name: self.encode(item, depth) for name, item in attributes.items()}
        return data

    def name_factory(self, factory: Any) -> str | None:
        """Return the name of a `defaultdict`'s factory, or raise StoreError.  A subclass may return None to leave it out."""
        if factory not in FACTORIES.values():
            raise StoreError("a file cannot hold the factory of this defaultdict: use a type such as list or int, or a plain dict")
        return str(factory.__name__)

    def encode_record(self, value: Any, depth: int) -> dict[str, Any]:
        """Encode the class and the fields of a record."""
        kind = get_class(value)
        if kind not in self._records:
            self._records[kind] = _choose_tag(kind), list_fields(kind) or (), self.describe(kind)
        tag, names, traits = self._records[kind]
        data = self._tag(tag, self._name(kind))
        data["fields"] = {name: self.encode(getattr(value, name), depth) for name in names}
        if attributes := self.select_attributes(value, names):
            data["attributes"] = {name: self.encode(item, depth) for name, item in attributes.items()}
        return data | traits

    def select_attributes(self, value: object, fields: tuple[str, ...]) -> dict[str, object]:
        """Return the attributes beside a record's fields, such as those that `__post_init__` has added."""
        return read_attributes(value, fields)

    def describe(self, kind: type) -> dict[str, object]:
        """Return the traits of a record's class, or raise StoreError if its instances cannot be restored."""
        if compares_by_identity(kind) and is_frozen_record(kind):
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
    """Leaves out all that only a reader needs, such as the difference between a list and a tuple, and the order of a dict."""

    def encode_snapshot(self, value: Any, depth: int) -> Any:
        if isinstance(value, FrozenRecord):
            return self.encode_record(value, depth)
        if isinstance(value, dict):
            return {"$dict": sorted((self.encode(pair, depth) for pair in value.items()), key=ascii)}
        base = next(base for base in (tuple, frozenset, bytes, str) if isinstance(value, base))
        return self.encode(base(value), depth - 1)

    def select_attributes(self, value: object, fields: tuple[str, ...]) -> dict[str, object]:  # noqa: ARG002
        return {}

    def describe(self, kind: type) -> dict[str, object]:  # noqa: ARG002
        return {}

    def _name(self, kind: type) -> str:
        return kind.__name__


def _choose_tag(kind: type) -> str:
    if issubclass(kind, tuple):
        return "$namedtuple"
    return "$record" if is_frozen_record(kind) else "$object"


def describe_record(kind: Any) -> dict[str, object]:
    """Return the traits that a stand-in needs to compare and print like this class.  Those of an ordinary class are left out."""
    compares_more = is_pydantic(kind) and (bool(kind.__private_attributes__) or kind.model_config.get("extra") == "allow")
    compared = list_compared(kind)
    traits: dict[str, object] = {
        "own_equality": has_own_equality(kind) or compares_more,
        "uncompared": [name for name in list_fields(kind) or () if name not in compared],
        "hidden": list_hidden(kind),
    }
    return {name: trait for name, trait in traits.items() if trait}
