"""Guess the kind of a message without knowledge of its protocol.

A kind is a short key that is equal for messages that play the same part, such as all heartbeats.  It consists of the message's tag, class
name and words.  Flags and empty fields are added, because a refusal differs from a consent, and a heartbeat from an append.  A poor
guess only makes faults less well aimed.
"""

from __future__ import annotations

import re
from collections.abc import Hashable

import msgspec

__all__ = ["classify_message"]

_WORDS = re.compile(rb"(?<![\w-])[A-Za-z_]{3,}(?![\w-])")
_FLAGS = re.compile(rb"true|false|null|\[\]")
_BYTES, _FIRST_WORDS, _FIELDS = 160, 3, 12
"""How much of a message is examined."""


def classify_message(body: object) -> Hashable:
    """Return the kind of a message, or of the bytes of one write to a socket.  Cost: a few microseconds."""
    if isinstance(body, tuple):
        return _classify_fields(body)
    if isinstance(body, msgspec.Struct):
        return type(body).__name__, _classify_fields((None, *msgspec.structs.astuple(body)))
    if isinstance(body, str):
        return _classify_bytes(body[:_BYTES].encode(errors="replace"))
    if isinstance(body, bytes | bytearray | memoryview):
        return _classify_bytes(bytes(body[:_BYTES]))
    return type(body).__name__


def _classify_fields(fields: tuple[object, ...]) -> Hashable:
    kind: list[Hashable] = []
    for field in fields[:_FIELDS]:
        if field is True or field is False or field is None:
            kind.append(field is True)
        elif isinstance(field, str):
            is_tag = not kind or (len(field) > 2 and field.isalpha())
            kind.append(field if is_tag else None)
        elif isinstance(field, tuple):
            kind.append(None if field else False)
        elif isinstance(field, msgspec.Struct):
            kind.append(classify_message(field))
        else:
            kind.append(None)
    return tuple(kind)


def _classify_bytes(data: bytes) -> Hashable:
    words = _WORDS.findall(data)[:_FIRST_WORDS]
    if not words:  # a binary format, whose kinds usually differ in length
        return len(data) // 8
    return *words, *dict.fromkeys(_FLAGS.findall(data))
