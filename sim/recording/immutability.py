"""Recognize the immutable values, which hosts can share without a snapshot.  This runs for every message.

A small value is checked item by item.  A large one is checked level by level, with loops that run in C.  Of a long tuple that extends a
recent one, such as a growing log, only the new items are checked.
"""

import gc
import struct
from collections.abc import Sequence
from operator import attrgetter, lt
from typing import Any

from ...properties.values.kinds import SCALARS, is_atomic, is_frozen_record, list_fields
from ..base.platform import UnsupportedPlatformError

try:
    from ..cpython.objects import read_item_addresses
except UnsupportedPlatformError:  # `killpoint check` imports this package on any platform

    def read_item_addresses(items: tuple[object, ...]) -> bytes:
        """Return the addresses of a tuple's items without reading the interpreter's memory."""
        return struct.pack(f"{len(items)}P", *map(id, items))


__all__ = ["is_ordinary", "is_sortable"]

_ORDERED = frozenset({str, int, bytes})

_LARGE = 24
"""The number of items from which a loop in C repays its set-up."""

_LONG = 128
"""The number of items from which looking a tuple up is cheaper than checking it."""

_BATCH = 512
"""The number of values whose parts are listed at once.  It bounds the memory for a value that contains itself."""

_MOST_REMEMBERED = 16
"""The number of long tuples that are kept alive.  A broadcast needs one, and each growing log another."""

_open_fields: dict[type, tuple[str, ...] | None] = {}
"""For each type, the fields whose values must be checked.  None marks a type that always needs a snapshot."""

_extensible: set[type] = set()
"""The frozen records whose `__post_init__` can add attributes, which may be mutable."""

_remembered: dict[bytes, tuple[bytes, tuple[object, ...]]] = {}
"""Long tuples that have passed, each after the addresses of its items, by the address of its first item.

Keeping a tuple prevents the reuse of these addresses.  No run can notice that, because it holds only scalars and plain tuples.  Other
objects can have finalizers or weak references, and `object.__setattr__` can change a frozen one.
"""


def is_ordinary(value: Any) -> bool:
    """Return True if the object is deeply immutable, and sorting gives each of its sets one order."""
    kind = type(value)
    if kind is tuple or (kind is frozenset and is_sortable(value)):
        if len(value) >= _LARGE:
            return _check_large(tuple(value))
        for item in value:  # noqa: SIM110  # most items are scalars, which need no call
            if type(item) not in SCALARS and not is_ordinary(item):
                return False
        return True
    if kind in SCALARS:
        return True
    fields = _get_open_fields(kind)
    if fields is None or (kind in _extensible and vars(value).keys() - fields):
        return False
    for name in fields:
        item = getattr(value, name)
        if type(item) not in SCALARS and not is_ordinary(item):
            return False
    return True


def is_sortable(items: frozenset[Any]) -> bool:
    """Return True if the items have a total order.  Sets compare by inclusion, so sorting them succeeds with an arbitrary result."""
    if _ORDERED.issuperset(map(type, items)):
        return True
    try:
        ordered = sorted(items)
        return all(map(lt, ordered, ordered[1:], strict=False))
    except TypeError, ArithmeticError:
        return False


def _check_large(items: tuple[object, ...]) -> bool:
    """Return True if all items are immutable.  Skip those with which a remembered tuple begins too."""
    seen: set[type] = set()
    if len(items) < _LONG:
        return _check_level(items, seen)
    addresses = read_item_addresses(items)
    first = addresses[: tuple.__itemsize__]
    known_addresses, known = _remembered.get(first, (b"", ()))
    if known_addresses.startswith(addresses):
        return True
    skipped = len(known) if addresses.startswith(known_addresses) else 0
    if not _check_level(items[skipped:], seen):
        return False
    if seen <= {tuple}:
        if not known and len(_remembered) >= _MOST_REMEMBERED:
            _remembered.clear()
        _remembered[first] = addresses, items
    return True


def _check_level(values: Sequence[object], seen: set[type]) -> bool:
    """Return True if all values are immutable.  Add the types in them, other than scalars, to `seen`."""
    kinds = set(map(type, values))
    composites = kinds - SCALARS
    if not composites:
        return True
    seen |= composites
    if seen == {tuple}:
        # Scalars have no referents, so this lists the items of the tuples.  Tuples alone form no cycle, and need no batches.
        return _check_level(gc.get_referents(*values), seen)
    for kind in composites:  # the order does not affect the result
        alike = values if len(kinds) == 1 else [value for value in values if type(value) is kind]
        for start in range(0, len(alike), _BATCH):
            if not _check_alike(kind, alike[start : start + _BATCH], seen):
                return False
    return True


def _check_alike(kind: type, values: Sequence[Any], seen: set[type]) -> bool:
    """Check values of one type like `_check_level`."""
    if kind is frozenset and not all(map(is_sortable, values)):
        return False
    if kind is tuple or kind is frozenset:
        if sum(map(len, values)) >= _LARGE * _BATCH:
            return all(_check_level(tuple(value), seen) for value in values)
        return _check_level(gc.get_referents(*values), seen)
    fields = _get_open_fields(kind)
    if fields is None or (kind in _extensible and any(vars(value).keys() - fields for value in values)):
        return False
    return all(_check_level(list(map(attrgetter(name), values)), seen) for name in fields)


def _get_open_fields(kind: type) -> tuple[str, ...] | None:
    try:
        return _open_fields[kind]
    except KeyError:
        fields = _open_fields[kind] = _fields_to_check(kind)
        return fields


def _fields_to_check(kind: type) -> tuple[str, ...] | None:
    """Return the fields of a frozen record, () for a type without parts, or None for any other type."""
    if is_atomic(kind):
        return ()
    if not is_frozen_record(kind):
        return None
    if hasattr(kind, "__post_init__") and kind.__dictoffset__ != 0:
        _extensible.add(kind)
    return list_fields(kind)
