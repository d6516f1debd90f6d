"""Encode a report as JSON, whatever text the programs have put into it."""

from __future__ import annotations

from typing import Literal

import msgspec

__all__ = ["encode_json"]


def encode_json(document: object, *, order: Literal["deterministic"] | None = None) -> bytes:
    """Return `document` as UTF-8.  Unknown types become their `repr`, and lone surrogates, as from `os.fsdecode`, their Python escapes."""
    try:
        return msgspec.json.encode(document, enc_hook=repr, order=order)
    except UnicodeEncodeError:
        return msgspec.json.encode(_escape_surrogates(msgspec.to_builtins(document, enc_hook=repr)), order=order)


def _escape_surrogates(value: object) -> object:
    if isinstance(value, str):
        return value.encode(errors="backslashreplace").decode()
    if isinstance(value, dict):
        return {_escape_surrogates(key): _escape_surrogates(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_escape_surrogates(item) for item in value]
    return value
