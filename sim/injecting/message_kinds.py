"""Guess the kind of a message without knowledge of its protocol.

A kind is a short key that is equal for messages that play the same part, such as all heartbeats.  It consists of the message's tag, class
name or first words.  Flags and empty fields are added, because a refusal differs from a consent, and a heartbeat from an append.  A poor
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
        return _classify_tuple(body)
    if isinstance(body, msgspec.Struct):
        return type(body).__name__, *map(_classify_field, msgspec.structs.astuple(body)[:_FIELDS])
    if isinstance(body, str):
        return _classify_bytes(body[:_BYTES].encode(errors="replace"))
    if isinstance(body, bytes | bytearray | memoryview):
        return _classify_bytes(bytes(body[:_BYTES]))
    return type(body).__name__


def _classify_tuple(body: tuple[object, ...]) -> Hashable:
    fields = body[:_FIELDS]
    tag = next((field for field in fields if isinstance(field, str | msgspec.Struct)), None)
    name = tag if isinstance(tag, str) and tag is fields[0] else classify_message(tag)
    return name, *map(_classify_field, fields)


def _classify_field(field: object) -> int:
    if field is True:
        return 1
    if field is False or field is None or (isinstance(field, tuple) and not field):
        return 2
    return 0


def _classify_bytes(data: bytes) -> Hashable:
    words = _WORDS.findall(data)[:_FIRST_WORDS]
    if not words:  # a binary format, whose kinds usually differ in length
        return len(data) // 8
    return *words, *dict.fromkeys(_FLAGS.findall(data))
