"""Hash states so that unequal ones stay apart, even if only their classes differ.

`marshal` refuses users' classes, so a state with one is converted to tuples first.  Its version 2 has no back references, and sorts sets.
"""

import marshal
from collections import OrderedDict
from collections.abc import Callable
from enum import Enum
from functools import partial
from hashlib import blake2b
from operator import attrgetter
from typing import Any

import msgspec

from .atoms import ATOMS
from .kinds import SCALARS, is_pydantic, is_url, is_value, list_fields
from .records import read_attributes
from .snapshots import keep, take_snapshot

__all__ = ["Fingerprints"]

_MOST_REMEMBERED = 2000
_BUILT_IN = SCALARS | {tuple, frozenset}
_EMPTY = blake2b(digest_size=16)


class Fingerprints:
    """Computes 16-byte hashes, which are comparable only with those of the same instance.

    Lists, sets, dicts and mutable records are accepted too, but must not change afterwards.
    """

    def __init__(self) -> None:
        self._readers: dict[type, tuple[int, Callable[[Any], Any], bool]] = {}
        self._recent: dict[int, tuple[object, ...]] = {}
        """The converted forms of recent parts, by address.  A state shares most of its parts with its predecessor."""
        self._alive: list[object] = []

    def compute(self, state: Any) -> bytes:
        """Return the hash of a state.  Raise TypeError if a part has an unsupported type."""
        try:
            if type(state) in _BUILT_IN:
                hash(state)  # refuses dicts, which `marshal` does not sort
                digest = _EMPTY.copy()
                digest.update(marshal.dumps(state, 2))
                return digest.digest()
        except TypeError, ValueError:
            pass
        if len(self._alive) > _MOST_REMEMBERED:
            self._recent.clear()
            self._alive.clear()
        return blake2b(marshal.dumps([self._convert(state)], 2), digest_size=16).digest()

    def _convert(self, value: object) -> tuple[object, ...]:
        """Return a tuple of the class's number and the converted parts."""
        kind = type(value)
        if kind not in self._readers:
            self._readers[kind] = len(self._readers), self._choose_reader(kind), issubclass(kind, frozenset | set | dict | frozendict)
        number, read, is_unordered = self._readers[kind]
        recent = self._recent
        parts: list[object] = [number]
        for part in read(value):
            if type(part) in SCALARS:
                parts.append(part)
            else:
                parts.append(recent.get(id(part)) or self._convert(part))
        result = (number, len(parts), frozenset(parts[1:])) if is_unordered else tuple(parts)
        recent[id(value)] = result
        self._alive.append(value)
        return result

    def _choose_reader(self, kind: Any) -> Callable[[Any], Any]:
        """Return the function that lists the parts of an instance."""
        if kind in SCALARS:
            return lambda value: (value,)
        if issubclass(kind, Enum):
            return lambda member: (member._name_ or member._value_,)
        if issubclass(kind, tuple | list | frozenset | set | bytearray | memoryview):
            return iter
        if issubclass(kind, OrderedDict):
            return lambda mapping: enumerate(mapping.items())
        if issubclass(kind, dict):
            return dict.items
        if issubclass(kind, frozendict):
            return frozendict.items
        if issubclass(kind, msgspec.Struct):
            return msgspec.structs.astuple
        if is_url(kind):
            return lambda url: (str(url),)
        if kind in ATOMS:
            return lambda value: (ATOMS[kind].format(value),)
        names = list_fields(kind)
        if names is None:
            raise TypeError(f"the type {kind.__qualname__} is unsupported")
        if hasattr(kind, "__post_init__") or is_pydantic(kind):  # it may add attributes that its own `__eq__` compares
            return partial(_read_with_attributes, names)
        if len(names) > 1:
            return attrgetter(*names)
        return lambda record: [getattr(record, name) for name in names]


def _read_with_attributes(names: tuple[str, ...], record: object) -> list[object]:
    added = take_snapshot(read_attributes(record, names), keep)
    return [*(getattr(record, name) for name in names), *filter(is_value, sorted(added.items()))]
