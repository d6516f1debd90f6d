"""Take values apart in an order that does not depend on the hash seed."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from .encoding import StoreError, to_canonical_text
from .kinds import SCALARS, list_fields

__all__ = ["identify", "list_parts"]


def list_parts(value: Any) -> Sequence[object] | None:
    """Return the items or fields of a container, or None for any other object."""
    kind = type(value)
    if kind in SCALARS:
        return None
    if kind is tuple:
        return tuple(value)
    if kind is frozenset:
        return sorted(value, key=identify)
    names = list_fields(kind)
    return None if names is None else [getattr(value, name) for name in names]


def identify(value: object) -> str:
    """Return text by which to sort or distinguish values.  For scalars and their tuples, it is the `repr`.

    The `repr` of other values may hide a field, or list a set in the order of its hashes.
    """
    try:
        text = repr(value)
    except ValueError:  # an integer has too many digits
        return to_canonical_text(value)
    if type(value) in SCALARS or _is_plain_tuple(value):
        return text
    with suppress(StoreError):  # a placeholder has only its `repr`
        return text.partition("frozenset({")[0] + to_canonical_text(value)
    return text


def _is_plain_tuple(value: Any) -> bool:
    if type(value) is not tuple:
        return False
    return SCALARS.issuperset(map(type, value)) or all(type(item) in SCALARS or _is_plain_tuple(item) for item in value)
