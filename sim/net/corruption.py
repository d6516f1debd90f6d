"""Simulate a flipped bit in a message that has no checksum."""

from typing import Any, cast

from ...properties.history import Value
from ...properties.values.kinds import Snapshot
from ...properties.values.parts import list_parts, replace_parts
from ...properties.values.snapshots import FrozenBytes, FrozenDict

__all__ = ["corrupt_value"]


def corrupt_value(value: Value, number: int) -> Value:
    """Return `value` with one number, character, byte or boolean changed.  `number` selects the change.

    The structure is preserved, so the receiver can still unpack it.  None, empty values and other types are returned unchanged.
    """
    if isinstance(value, Snapshot):
        return _corrupt_snapshot(value, number)
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        return value ^ (1 << number % 8)
    if isinstance(value, float):
        return -value if value else 1.0
    if isinstance(value, str | bytes | tuple) and not value:
        return value
    if isinstance(value, bytes):
        place = number // 8 % len(value)
        return value[:place] + bytes([value[place] ^ (1 << number % 8)]) + value[place + 1 :]
    if isinstance(value, str):
        place = number % len(value)
        return value[:place] + chr(ord(value[place]) ^ 1) + value[place + 1 :]
    if isinstance(value, tuple):
        place, rest = number % len(value), number // len(value)
        return tuple([corrupt_value(part, rest) if at == place else part for at, part in enumerate(value)])
    return value


def _corrupt_snapshot(value: Snapshot, number: int) -> Value:
    """Corrupt an item of a list, a value of a dict, a field of a record or a byte."""
    if type(value) is FrozenBytes:
        return FrozenBytes(cast("bytes", corrupt_value(bytes(value), number)))
    parts: list[Any] = list(list_parts(value) or ())
    if not parts:
        return value
    place, rest = number % len(parts), number // len(parts)
    if isinstance(value, FrozenDict):
        key, item = parts[place]
        parts[place] = key, corrupt_value(item, rest)
    else:
        parts[place] = corrupt_value(parts[place], rest)
    return replace_parts(value, parts)
