"""Shorten decoded text, and hide the passwords in it."""

import re
from base64 import b64decode
from collections.abc import Iterable

from ...properties._secrets.masking import mask, mask_bytes

__all__ = [
    "BRIEF_WIDTH",
    "HIDDEN",
    "NAME_WIDTH",
    "TEXT_WIDTH",
    "abbreviate",
    "decode_base64_json",
    "extract_content",
    "format_bytes",
    "reveal_value",
]

HIDDEN = "***"
"""The text that replaces the password of a login.  The labels of other secrets start with it."""
BRIEF_WIDTH = 76
"""The most characters of a statement in a table."""
NAME_WIDTH, TEXT_WIDTH = 32, 100
"""The most characters of a host's name and of any other text in a table."""

_LONGEST_TEXT, _LONGEST_VALUE = 2000, 80
_SHOWN_BYTES = 12
_BASE64_JSON = re.compile(r"(?<![\w+/])(?:ey|W[1-3wyz])[A-Za-z0-9+/]{2,}+={0,2}(?![\w.])")
"""Base64 that begins with a brace or bracket.  A dot follows the parts of a JSON web token, which stays encoded."""
_NAMED_NUMBER = re.compile(r'": ?-?\d+')
_LONGEST_CONTENT = 1 << 16


def _decode_json(match: re.Match[str]) -> str:
    try:
        text = b64decode(match[0], validate=True).decode()
    except ValueError:
        return match[0]
    return f"base64:{text}" if text.endswith(("]", "}")) else match[0]


def decode_base64_json(text: str) -> str:
    """Replace each JSON document in base64 with `base64:` and its text."""
    return _BASE64_JSON.sub(_decode_json, text)


def extract_content(values: Iterable[bytes]) -> str:
    """Return the whole text of the values that `format_bytes` shortens.  It is for searches only, because it may hold passwords."""
    parts = []
    for value in values:
        if len(value) <= _LONGEST_VALUE:
            continue
        text = value[:_LONGEST_CONTENT].decode(errors="replace")
        if decode_base64_json(text) != text:
            # The numbers of an envelope, such as a priority, are not the data in it.
            text = decode_base64_json(_NAMED_NUMBER.sub('":', text))
        parts.append(text)
    return " ".join(parts)


def abbreviate(text: str, limit: int = _LONGEST_TEXT) -> str:
    """Return at most `limit` characters of `text`.  The middle is cut, because statements end with their conditions."""
    if len(text) <= limit:
        return text
    tail = limit // 3
    return f"{text[: limit - tail - 3]} \u2026 {text[-tail:]}"


def reveal_value(brief: str, text: str, values: Iterable[str], limit: int) -> str:
    """Return `brief`, unless it hides the first of `values` that is in `text`.  Then cut `text` around that value to `limit` characters."""
    for value in values:
        if not value or value not in text:
            continue
        word = re.compile(rf"(?<![^\W_]){re.escape(value)}(?![^\W_])")
        if word.search(brief):
            break
        if found := word.search(text):
            return _cut_around(text, found.start(), found.end(), limit)
    return brief


def _cut_around(text: str, start: int, end: int, limit: int) -> str:
    end = min(end, start + limit // 2)
    room = limit - (end - start)
    before = abbreviate(text[:start], max(room * 3 // 5, room - len(text[end:])))
    after, room = text[end:], room - len(before)
    if len(after) > room:  # keep the value's closing quote, and the statement's conditions
        after = f"{after[:2]} \u2026 {after[5 - room :]}"
    return before + text[start:end] + after


def format_bytes(data: bytes) -> str:
    """Return a value as short text without passwords, or in hexadecimal if it is not UTF-8.  JSON in base64 is decoded."""
    try:
        return abbreviate(mask(decode_base64_json(data.decode())), _LONGEST_VALUE)
    except UnicodeDecodeError:
        more = f"\u2026 ({len(data):,} bytes)" if len(data) > _SHOWN_BYTES else ""
        return f"\\x{mask_bytes(data)[:_SHOWN_BYTES].hex()}{more}"
