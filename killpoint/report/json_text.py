"""Encode a report as JSON, whatever text the programs have put into it."""

import re
from typing import Literal

import msgspec

__all__ = ["encode_json", "escape_surrogates"]

_CONTROL = re.compile(rb"\xc2([\x80-\x9f])")
"""The control characters that JSON allows unescaped, although terminals obey them."""


def encode_json(document: object, *, order: Literal["deterministic"] | None = None) -> bytes:
    """Return `document` as UTF-8.  Unknown types become their `repr`, and lone surrogates, as from `os.fsdecode`, their Python escapes."""
    try:
        data = msgspec.json.encode(document, enc_hook=repr, order=order)
    except UnicodeEncodeError:
        data = msgspec.json.encode(_escape_strings(msgspec.to_builtins(document, enc_hook=repr)), order=order)
    return _CONTROL.sub(lambda found: b"\\u%04x" % found[1][0], data)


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
