"""Simulate a flipped bit in a message that has no checksum."""

from __future__ import annotations

from ...properties.history import Value

__all__ = ["corrupt_value"]


def corrupt_value(value: Value, number: int) -> Value:
    """Return `value` with one number, character, byte or boolean changed.  `number` selects the change.

    The structure is preserved, so the receiver can still unpack it.  None, empty values and other types are returned unchanged.
    """
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        return value ^ (1 << number % 8)
    if isinstance(value, float):
        return -value if value else 1.0
    if isinstance(value, str | bytes | tuple | list) and not value:
        return value
    if isinstance(value, bytes):
        place = number // 8 % len(value)
        return value[:place] + bytes([value[place] ^ (1 << number % 8)]) + value[place + 1 :]
    if isinstance(value, str):
        place = number % len(value)
        return value[:place] + chr(ord(value[place]) ^ 1) + value[place + 1 :]
    if isinstance(value, tuple | list):
        place, rest = number % len(value), number // len(value)
        parts = [corrupt_value(part, rest) if at == place else part for at, part in enumerate(value)]
        return tuple(parts) if isinstance(value, tuple) else parts
    if isinstance(value, dict) and value:
        chosen = list(value)[number % len(value)]
        return {key: corrupt_value(part, number // len(value)) if key == chosen else part for key, part in value.items()}
    return value
