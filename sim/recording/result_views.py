"""Let a recorded result also answer as the dict or the list that its operation returned.

A history has only tuples, and `key not in pairs` would always be true.  So a **view** is the recorded tuple, and does all that the tuple does.
Only where the tuple would refuse, or would deny an equality or a key, does it answer as the original.  A `Call` keeps the plain tuple, as
its file does, so that a run equals its replay.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from typing import Any

from ...properties.values.kinds import SCALARS, View, is_frozen_record, list_fields, replace_fields

__all__ = ["drop_views", "make_view"]


class _Key(int, View):
    """An integer key from `keys()`.  `dict(view)` looks each one up, and must not get the pair at that position."""

    __slots__ = ()

    def to_plain(self) -> int:
        return int(self)


class _Tuple(tuple[Any, ...], View):
    __slots__ = ()
    __hash__ = tuple.__hash__

    def to_plain(self) -> tuple[Any, ...]:
        return tuple(self)

    def __ne__(self, other: object) -> bool:
        return not self == other


class _Items(_Tuple):
    __slots__ = ()
    __hash__ = tuple.__hash__

    def __eq__(self, other: object) -> bool:
        return super().__eq__(tuple(other) if isinstance(other, list) else other)

    def __getitem__(self, key: Any) -> Any:
        found = super().__getitem__(key)
        return _Items(found) if isinstance(key, slice) else found

    def __add__(self, other: Any) -> Any:
        return _Items((*self, *other)) if isinstance(other, list | tuple) else NotImplemented

    def __mul__(self, count: Any) -> Any:
        return _Items(super().__mul__(count))


class _Pairs(_Tuple):
    __hash__ = tuple.__hash__

    @cached_property
    def _entries(self) -> dict[Any, Any]:
        return dict(iter(self))

    def __eq__(self, other: object) -> bool:
        return self._entries == dict(other) if isinstance(other, Mapping) else super().__eq__(other)

    def __contains__(self, item: object) -> bool:
        if type(item) in SCALARS:
            return item in self._entries
        with suppress(TypeError):  # it has no hash
            if item in self._entries:
                return True
        return super().__contains__(item)

    def __getitem__(self, key: Any) -> Any:
        if isinstance(key, slice) or self._is_position(key):
            return super().__getitem__(key)
        if isinstance(key, int) and key not in self._entries:
            return super().__getitem__(key)
        return self._entries[key]

    def _is_position(self, key: object) -> bool:
        return type(key) is int and -len(self) <= key < len(self)

    def get(self, key: object, default: object = None) -> Any:
        return self._entries.get(key, default)

    def keys(self) -> Any:
        return dict.fromkeys(_Key(key) if self._is_position(key) else key for key in self._entries).keys()

    def values(self) -> Any:
        return self._entries.values()

    def items(self) -> Any:
        return self._entries.items()


def make_view(original: Any, frozen: Any) -> Any:
    """Return `frozen`, the result of `freeze_result` for `original`, with a view in place of each former dict and list."""
    if frozen is original or not isinstance(frozen, tuple):
        return frozen
    if isinstance(original, Mapping):
        return _Pairs((key, make_view(original.get(key, value), value)) for key, value in frozen)
    build = _Items if isinstance(original, list) else getattr(original, "_make", tuple)
    return build(map(make_view, original, frozen))


def drop_views(value: Any) -> Any:
    """Return a value with plain tuples in place of views."""
    if type(value) is _Key:
        return int(value)
    if type(value) in SCALARS or (type(value) is tuple and SCALARS.issuperset(map(type, value))):
        return value
    if type(value) is frozenset:
        members = list(map(drop_views, value))
        return value if all(new is old for new, old in zip(members, value, strict=True)) else frozenset(members)
    if not isinstance(value, tuple):
        return _drop_from_record(value) if is_frozen_record(type(value)) else value
    parts = tuple(map(drop_views, value))
    if isinstance(value, View):
        return parts
    if all(new is old for new, old in zip(parts, value, strict=True)):
        return value
    return getattr(value, "_make", tuple)(parts)


def _drop_from_record(record: Any) -> Any:
    fields = {name: drop_views(getattr(record, name)) for name in list_fields(type(record)) or ()}
    if all(new is getattr(record, name) for name, new in fields.items()):
        return record
    return replace_fields(record, fields)
