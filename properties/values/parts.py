"""Take snapshots apart in an order that does not depend on the hash seed, and put them together again."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import msgspec

from .encoding import StoreError, to_canonical_text
from .kinds import SCALARS, Snapshot, list_fields
from .records import replace_fields
from .snapshots import FrozenContainer, FrozenDict, FrozenList, FrozenRecord, FrozenSet, keep, make_container, make_record, take_snapshot

__all__ = ["flatten", "holds_snapshot", "identify", "list_parts", "replace_parts"]


def list_parts(value: Any) -> Sequence[object] | None:
    """Return the items or fields of a container, or None for any other object.  The items of a dict are its (key, value) pairs."""
    kind = type(value)
    if kind in SCALARS:
        return None
    if kind is tuple or issubclass(kind, FrozenList):
        return tuple(value)
    if kind is frozenset or issubclass(kind, FrozenSet):
        return sorted(value, key=identify)
    if issubclass(kind, FrozenDict):
        return list(value.items())
    names = list_fields(kind)
    return None if names is None else [getattr(value, name) for name in names]


def replace_parts(container: Any, parts: Sequence[Any]) -> Any:
    """Return a container of the same type with other parts.  This reverses `list_parts`."""
    kind = type(container)
    if issubclass(kind, FrozenContainer):
        attributes = {name: item for name, item in container._kp_attributes.items() if name != "maps"}  # a ChainMap's former content
        return make_container(container._kp_kind, replace_parts(container._kp_get_content(), parts), attributes)
    if kind is FrozenSet:
        return take_snapshot(set(parts), keep)
    if kind in (tuple, frozenset, FrozenList, FrozenDict):
        return kind(parts)
    if issubclass(kind, tuple):
        return container._make(parts)
    fields = dict(zip(list_fields(kind) or (), parts, strict=True))
    if issubclass(kind, FrozenRecord):
        return make_record(container._kp_kind, vars(container) | fields)
    if issubclass(kind, msgspec.Struct):
        return msgspec.structs.replace(container, **fields)
    return replace_fields(container, fields)


def flatten(value: Any) -> Any:
    """Return a snapshot with tuples for its lists, frozen sets for its sets, and sorted pairs for its dicts.  Records stay as they are.

    The digests of results are computed from this form, so it must not change.
    """
    kind = type(value)
    if issubclass(kind, FrozenDict):
        return tuple(sorted(map(flatten, value.items()), key=_rank_pair))
    if issubclass(kind, FrozenSet):
        return frozenset(value)
    if not issubclass(kind, tuple):
        return value
    is_sequence = kind is tuple or issubclass(kind, FrozenList)
    if SCALARS.issuperset(map(type, value)):
        return tuple(value) if is_sequence else value
    if is_sequence:
        return tuple(map(flatten, value))
    return value._make(map(flatten, value)) if hasattr(kind, "_make") else value


def _rank_pair(pair: Any) -> str:
    key = pair[0]
    return repr(key) if type(key) is str else identify(key) + ","


def identify(value: object) -> str:
    """Return text by which to sort or distinguish values.  For scalars and their tuples, it is the `repr`.

    The `repr` of other values may hide a field, or list a set in the order of its hashes.
    """
    is_plain = type(value) in SCALARS or _is_plain_tuple(value)
    if not is_plain:
        value = flatten(value)
        is_plain = _is_plain_tuple(value)
    try:
        text = repr(value)
    except ValueError:  # an integer has too many digits
        return to_canonical_text(value)
    if is_plain:
        return text
    with suppress(StoreError):  # a placeholder has only its `repr`
        start = "" if holds_snapshot(value) else text.partition("frozenset({")[0]
        return start + to_canonical_text(value)
    return text


def holds_snapshot(value: object) -> bool:
    """Return True if the value or one of its parts is the snapshot of a mutable object."""
    if isinstance(value, Snapshot):
        return True
    parts = value if type(value) is frozenset else list_parts(value)
    return any(map(holds_snapshot, parts or ()))


def _is_plain_tuple(value: Any) -> bool:
    if type(value) is not tuple:
        return False
    return SCALARS.issuperset(map(type, value)) or all(type(item) in SCALARS or _is_plain_tuple(item) for item in value)
