"""Turn the result of an operation into a value of the history, which must not change afterwards."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from ...properties.history import Value
from ...properties.values import SCALARS
from ...properties.values.parts import identify
from .immutability import is_ordinary
from .payload import encode_recorded

__all__ = ["freeze_result"]


def freeze_result(result: object, operation: str, properties: Iterable[object]) -> tuple[Value, bytes]:
    """Return an immutable copy of a result, and its canonical bytes.  A mapping becomes sorted pairs, as in the readers of histories.

    Raises:
        TypeError: The result cannot be recorded, or is a mapping of which one of the properties needs the items.
    """
    if isinstance(result, Mapping):
        _refuse_pairs_as_items(operation, properties)
    try:
        frozen = _freeze(result)
    except RecursionError:
        raise TypeError(f"operation {operation} returned a value that contains itself or is nested too deeply") from None
    return frozen, encode_recorded(frozen, "operation %s returned", "return its data in tuples, lists, sets or dicts", operation)


def _refuse_pairs_as_items(operation: str, properties: Iterable[object]) -> None:
    """Raise if a property reads the result's items.  `NoDuplicates` would pass `{"orders": [1, 1]}`, which is a single pair."""
    for prop in properties:
        if any(getattr(prop, field, None) == operation for field in ("select", "surviving", "pending")):
            raise TypeError(f"operation {operation} returned a dict, but {type(prop).__name__} needs items: return a list of them")
        if isinstance(parts := getattr(prop, "properties", None), tuple | list):
            _refuse_pairs_as_items(operation, parts)


def _rank_pair(pair: Any) -> str:
    key = pair[0]
    return repr(key) if type(key) is str else identify(key) + ","


def _freeze(value: Any) -> Value:
    if type(value) in SCALARS or is_ordinary(value):
        return value
    if isinstance(value, Mapping):
        return tuple(sorted(map(_freeze, value.items()), key=_rank_pair))
    if isinstance(value, set):
        return frozenset(value)
    if not isinstance(value, list | tuple):
        return value
    build = getattr(value, "_make", tuple)  # a named tuple keeps its fields
    return build(map(_freeze, value))
