"""Say how two long values differ, because their shortened forms may look the same."""

from collections import Counter
from collections.abc import Sequence

from .._secrets.masking import mask
from ..history import Value, render
from ..values.parts import identify, list_parts
from .phrases import join_first

__all__ = ["describe_difference", "list_differing"]

_SHORT = 40
"""The most characters of a value that is easier to read than a difference."""
_SHOWN = 3
_EXCERPT = 20


def list_differing(value: Value, other: Value) -> list[Value]:
    """Return the elements that one of two tuples has more often, or else the first two that differ.  Return other values whole."""
    value, other = _list_members(value, other)
    if not (isinstance(value, tuple) and isinstance(other, tuple)):
        return [value, other]
    place = _count_common(value, other)
    return [*_subtract(value, other), *_subtract(other, value)] or [*value[place : place + 1], *other[place : place + 1]]


def describe_difference(value: Value, other: Value) -> str:
    """Return a phrase about `value`, such as `lacks 7`.  Return "" if both values are short, or have nothing in common."""
    if max(len(render(value)), len(render(other))) <= _SHORT:
        return ""
    if isinstance(value, dict) and isinstance(other, dict):
        return _compare_dicts(value, other)
    value, other = _list_members(value, other)
    if isinstance(value, tuple) and isinstance(other, tuple):
        return _compare_tuples(value, other)
    if isinstance(value, str) and isinstance(other, str):
        return _compare_texts(mask(value), mask(other))
    return ""


def _list_members(value: Value, other: Value) -> tuple[Value, Value]:
    """Return two dicts or two sets as sorted tuples, and other values as they are."""
    if any(isinstance(value, kind) and isinstance(other, kind) for kind in (dict, frozenset)):
        return tuple(sorted(list_parts(value) or (), key=identify)), tuple(sorted(list_parts(other) or (), key=identify))
    return value, other


def _compare_dicts(value: dict[Value, Value], other: dict[Value, Value]) -> str:
    extra = {key: item for key, item in value.items() if key not in other or other[key] != item}
    missing = {key: item for key, item in other.items() if key not in value or value[key] != item}
    if len(extra) == 1 and extra.keys() == missing.keys():
        (key,) = extra
        if inner := describe_difference(extra[key], missing[key]):
            return f"{inner} under {render(key)}"
    if len(extra) == len(value) or not (extra or missing):
        return ""
    if extra and missing:
        return f"has {render(extra)} instead of {render(missing)}"
    return f"also has {render(extra)}" if extra else f"lacks {render(missing)}"


def _compare_texts(value: str, other: str) -> str:
    place = _count_common(value, other)
    if place < _EXCERPT or value == other:
        return ""
    start, end = place - _EXCERPT // 2, place + _EXCERPT
    return f"has {value[place:end]!r} instead of {other[place:end]!r} after {value[start:place]!r}"


def _compare_tuples(value: tuple[Value, ...], other: tuple[Value, ...]) -> str:
    extra, missing = _subtract(value, other), _subtract(other, value)
    if len(extra) == len(value) or value == other:
        return ""
    place = _count_common(value, other)
    if not extra and not missing:
        return f"has another order, with {render(value[place])} instead of {render(other[place])} at position {place + 1}"
    if len(value) == len(other) and value[place + 1 :] == other[place + 1 :] and (inner := describe_difference(extra[0], missing[0])):
        return f"{inner} in element {place + 1}"
    if extra and missing:
        return f"has {_format(extra)} instead of {_format(missing)}"
    return f"also has {_format(extra)}" if extra else f"lacks {_format(missing)}"


def _subtract(value: Sequence[Value], other: Sequence[Value]) -> list[Value]:
    return list((Counter(value) - Counter(other)).elements())


def _count_common(value: Sequence[Value], other: Sequence[Value]) -> int:
    """Return the length of the common prefix."""
    shorter = min(len(value), len(other))
    return next((place for place in range(shorter) if value[place] != other[place]), shorter)


def _format(elements: Sequence[Value]) -> str:
    return join_first([render(element) for element in elements], _SHOWN)
