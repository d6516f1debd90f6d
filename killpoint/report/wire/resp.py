"""Parse and format the values of RESP2 and RESP3, the protocols of Redis."""

import re
from typing import NamedTuple

from ...properties._secrets.masking import mask
from .text import abbreviate, format_bytes

__all__ = ["RespValue", "format_reply", "format_word", "parse_value", "split_inline"]

_DEEPEST = 32
_SHOWN_ITEMS, _SHOWN_DEPTH = 8, 4
_BARE_WORD = re.compile(rb"""[^\s'"]+""")

_INLINE_WORD = re.compile(rb""""((?:[^"\\]|\\.)*+)"|'((?:[^'\\]|\\.)*+)'|(\S+)""")


class RespValue(NamedTuple):
    """A value with its type character, such as `$` or `*`.  Every kind of null has the type `_`."""

    type: str
    data: bytes = b""
    items: tuple[RespValue, ...] = ()


def parse_value(buffer: bytearray, start: int = 0, depth: int = 0) -> tuple[RespValue, int] | None:
    """Return the value at `start` and the offset after it, or None if it is incomplete.

    Raises:
        ValueError: The data is not RESP, or is nested too deeply.
    """
    if start >= len(buffer):
        return None
    kind = chr(buffer[start])
    if kind not in "+-:_,#($!=*~>%|" or depth > _DEEPEST:
        raise ValueError("not a RESP value")
    end = buffer.find(b"\r\n", start)
    if end < 0:
        return None
    line, end = bytes(buffer[start + 1 : end]), end + 2
    if kind in "+-:_,#(":
        return RespValue(kind, line), end
    if line == b"?" and kind in "$*~%":
        return _parse_streamed(kind, buffer, end, depth)
    size = int(line)
    if size < 0:
        return RespValue("_"), end
    if kind in "$!=":
        if len(buffer) < end + size + 2:
            return None
        return RespValue(kind, bytes(buffer[end : end + size])), end + size + 2
    items = []
    for _ in range(2 * size if kind in "%|" else size):
        parsed = parse_value(buffer, end, depth + 1)
        if parsed is None:
            return None
        item, end = parsed
        items.append(item)
    if kind == "|":  # attributes precede the value that they describe
        return parse_value(buffer, end, depth + 1)
    return RespValue(kind, items=tuple(items)), end


def _parse_streamed(kind: str, buffer: bytearray, start: int, depth: int) -> tuple[RespValue, int] | None:
    """Parse a value whose length was not announced.  A string ends with an empty chunk, and an aggregate with a dot."""
    if kind == "$":
        return _parse_chunks(buffer, start)
    items = []
    while not buffer.startswith(b".", start):
        parsed = parse_value(buffer, start, depth + 1)
        if parsed is None:
            return None
        item, start = parsed
        items.append(item)
    if kind == "%" and len(items) % 2:
        raise ValueError("a map has a key without a value")
    return None if len(buffer) < start + 3 else (RespValue(kind, items=tuple(items)), start + 3)


def _parse_chunks(buffer: bytearray, start: int) -> tuple[RespValue, int] | None:
    data = b""
    while (end := buffer.find(b"\r\n", start)) >= 0:
        size = int(buffer[start + 1 : end])
        if not buffer.startswith(b";", start) or size < 0:
            raise ValueError("not a chunk of a string")
        if size == 0:
            return RespValue("$", data), end + 2
        data += buffer[end + 2 : end + 2 + size]
        start = end + size + 4
    return None


def split_inline(line: bytes) -> list[bytes]:
    """Return the words of an inline command, without their quotes.  Escapes stay as they are."""
    return [b"".join(groups) for groups in _INLINE_WORD.findall(line)]


def format_word(data: bytes) -> str:
    """Format an argument of a command, in quotes only if it needs them."""
    text = format_bytes(data)
    return text if _BARE_WORD.fullmatch(data) else f"'{text}'"


def format_reply(value: RespValue, depth: int = 0) -> str:
    """Format a reply: `OK`, `3`, `'text'`, `nil` or `['a', 'b']`."""
    if value.type == "_":
        return "nil"
    if value.type == "#":
        return "true" if value.data == b"t" else "false"
    if value.type in "$=":
        return f"'{format_bytes(value.data[4:] if value.type == '=' else value.data)}'"
    if value.type not in "*~>%":
        return abbreviate(mask(value.data.decode(errors="replace")), 200)
    shown = [format_reply(item, depth + 1) for item in value.items[:_SHOWN_ITEMS] if depth < _SHOWN_DEPTH]
    more = [f"\u2026 {len(value.items) - len(shown):,} more"] if len(value.items) > len(shown) else []
    if value.type == "%":
        pairs = [f"{key}: {item}" for key, item in zip(shown[::2], shown[1::2], strict=True)]
        return f"{{{', '.join(pairs + more)}}}"
    return f"[{', '.join(shown + more)}]"
