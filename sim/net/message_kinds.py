"""Guess the kind of a message without knowledge of its protocol.

A kind is a short key that is equal for messages that play the same part, such as all heartbeats.  It consists of the message's tag, class
name and words.  Flags and empty fields are added, because a refusal differs from a consent, and a heartbeat from an append.  A poor
guess only makes faults less well aimed.
"""

import re
from collections.abc import Hashable, Sequence
from typing import Any

import msgspec

from ...properties.values.kinds import get_class, is_frozen_record, list_fields

__all__ = ["MESSAGE_TAG", "NAMELESS", "classify_message", "classify_whole_message", "find_tag", "strip_id"]

NAMELESS = ("str", "bytes", "int", "float", "bool", "NoneType", "tuple", "list", "dict")
"""Type names that are too general to identify a message."""
MESSAGE_TAG = re.compile(r"[A-Za-z][A-Za-z_-]{0,23}(?![A-Za-z0-9_-])")
"""The word that names a message, at the start of a string."""

_TAG_KEYS = ("type", "kind", "op", "cmd", "command", "method", "action")
_NUMBERED_TAG = re.compile(r"\D*\d\D*")
_WORDS = re.compile(rb"(?<![\w-])[A-Za-z_]{3,}(?![\w-])")
_FLAGS = re.compile(rb"true|false|null|\[\]")
_BYTES, _FIRST_WORDS, _FIELDS = 160, 3, 12
"""How much of a message is examined."""


def strip_id(message: object) -> object:
    """Return the body of `(id, body)` if it begins with a word or a struct.  Return any other message as it is."""
    rest = message
    while isinstance(rest, tuple | list) and rest:
        if _is_name(rest[0]):
            return rest
        rest = rest[1] if len(rest) > 1 else None
    return rest if _is_name(rest) else message


def _is_name(field: object) -> bool:
    if isinstance(field, str):
        return MESSAGE_TAG.match(field) is not None
    if isinstance(field, dict):
        return find_tag(field) is not None
    return get_class(field).__name__ not in NAMELESS


def find_tag(body: dict[Any, Any]) -> str | None:
    """Return the string that names a dict: the value of a key such as "type", or else its first key."""
    for key in _TAG_KEYS:
        if isinstance(body.get(key), str):
            return str(body[key])
    first = next(iter(body), None)
    return first if isinstance(first, str) else None


def classify_message(body: object) -> Hashable:
    """Return the kind of a message, or of the bytes of one write to a socket.  Cost: a few microseconds."""
    if not isinstance(body, tuple | list) or len(body) != 2:
        return classify_whole_message(body)
    inner = strip_id(body)
    if inner is body:
        return classify_whole_message(body)
    first = body[0]
    # A flag or a tag such as "phase1" is not an id.
    is_tag = isinstance(first, bool) or (isinstance(first, str) and _NUMBERED_TAG.fullmatch(first))
    return first if is_tag else None, classify_whole_message(inner)


def classify_whole_message(body: object) -> Hashable:
    """Return the kind of a message without stripping an id.  Stored triggers count these kinds, so a change alters their runs."""
    if isinstance(body, tuple | list):
        return _classify_fields(body)
    if isinstance(body, dict):
        return _classify_fields((find_tag(body), *body.values()))
    if _has_typical_fields(body):
        return type(body).__name__, _classify_fields((None, *(getattr(body, name) for name in list_fields(type(body)) or ())))
    if isinstance(body, str):
        return _classify_bytes(body[:_BYTES].encode(errors="replace"))
    if isinstance(body, bytes | bytearray | memoryview):
        return _classify_bytes(bytes(body[:_BYTES]))
    return get_class(body).__name__


def _has_typical_fields(body: object) -> bool:
    """Return True for a record, except a frozen dataclass.  Stored triggers know that only by its name."""
    kind = get_class(body)
    return issubclass(kind, msgspec.Struct) or (list_fields(kind) is not None and not is_frozen_record(kind))


def _classify_fields(fields: Sequence[object]) -> Hashable:
    kind: list[Hashable] = []
    for field in fields[:_FIELDS]:
        if field is True or field is False or field is None:
            kind.append(field is True)
        elif isinstance(field, str):
            is_tag = not kind or (len(field) > 2 and field.isalpha())
            kind.append(field if is_tag else None)
        elif isinstance(field, tuple | list):
            kind.append(None if field else False)
        elif isinstance(field, msgspec.Struct | dict):
            kind.append(classify_whole_message(field))
        else:
            kind.append(None)
    return tuple(kind)


def _classify_bytes(data: bytes) -> Hashable:
    words = _WORDS.findall(data)[:_FIRST_WORDS]
    if not words:  # a binary format, whose kinds usually differ in length
        return len(data) // 8
    return *words, *dict.fromkeys(_FLAGS.findall(data))
