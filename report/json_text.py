"""Encode a report as JSON, whatever text the programs have put into it."""

from __future__ import annotations

from typing import Literal

import msgspec

__all__ = ["encode_json", "escape_surrogates"]


def encode_json(document: object, *, order: Literal["deterministic"] | None = None) -> bytes:
    """Return `document` as UTF-8.  Unknown types become their `repr`, and lone surrogates, as from `os.fsdecode`, their Python escapes."""
    try:
        return msgspec.json.encode(document, enc_hook=repr, order=order)
    except UnicodeEncodeError:
        return msgspec.json.encode(_escape_strings(msgspec.to_builtins(document, enc_hook=repr)), order=order)


def escape_surrogates(text: str) -> str:
    """Replace lone surrogates, which UTF-8 cannot encode, with their Python escapes."""
    return text.encode(errors="backslashreplace").decode()


def _escape_strings(value: object) -> object:
    if isinstance(value, str):
        return escape_surrogates(value)
    if isinstance(value, dict):
        return {_escape_strings(key): _escape_strings(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_escape_strings(item) for item in value]
    return value
