"""Parse a block of plain records into columns.

Converting a whole column with one library call is three times as fast as parsing each record.  This is only a fast path: it gives the same
values as the per-record readers, and leaves anything unusual to them.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import cast

import msgspec

from ..history import Value
from .columns import OTHER

__all__ = ["MISSING", "NO_ROWS", "PlainValue", "Rows", "names", "numbers", "values"]

MISSING = -1


@dataclass
class Rows:
    """Records in file order, with one column per field.  A column is None if no record has that field.

    `kinds` uses the codes in `columns`.  An absent time or index is `MISSING`.
    """

    processes: list[str]
    kinds: bytes
    functions: list[str]
    values: list[Value]
    keys: list[Value] | None = None
    errors: list[Value] | None = None
    times: list[int] | None = None
    indices: list[int] | None = None

    def end_of_plain_rows(self, start: int) -> int:
        """Return the index of the first row of kind `OTHER` from `start` on, or the number of rows."""
        end = self.kinds.find(OTHER, start)
        return len(self.kinds) if end < 0 else end


NO_ROWS = Rows([], b"", [], [])
"""The result for a block that must be parsed line by line."""


def names(column: Sequence[bytes | None]) -> list[str]:
    """Decode a column that has few distinct strings.  None becomes the empty string."""
    known = {text: (text or b"").decode() for text in dict.fromkeys(column)}
    return [*map(known.__getitem__, column)]


def numbers(column: Sequence[bytes | None]) -> list[int]:
    """Parse a column of integers.  None becomes `MISSING`."""
    if None in column:
        return [MISSING if text is None else int(text) for text in column]
    return [*map(int, cast("Sequence[bytes]", column))]


def values(column: Sequence[bytes | None], one: Callable[[bytes], Value]) -> list[Value]:
    """Parse a column of plain EDN values.  `one` parses a single value if the bulk conversion does not apply."""
    texts = [text for text in dict.fromkeys(column) if text is not None]
    known: dict[bytes | None, Value] = {None: None}
    if any(text[:1] == b'"' for text in texts):
        known.update((text, text[1:-1].decode()) for text in texts if text[:1] == b'"')
        texts = [text for text in texts if text not in known]
    known.update(zip(texts, _parse_as_json(texts) or map(one, texts), strict=True))
    return [*map(known.__getitem__, column)]


_Atom = None | bool | int | float | str
_Flat = _Atom | tuple[_Atom, ...]
_Nested = _Atom | tuple[_Flat, ...]
PlainValue = _Atom | tuple[_Nested, ...]
"""A value nested no deeper than a transaction's micro-operations."""

_DECODE = msgspec.json.Decoder(list[PlainValue]).decode

KEYWORD = re.compile(rb"(?<![^ \t,\[]):([^ \t,\[\]]++)")
SAMPLE = 1000
BLANKS = bytes.maketrans(b" \t", b",,")
TOO_LONG = re.compile(rb"\d{999}")
"""Numbers this long are left to the full parser, which enforces the limit on digits."""


def _parse_as_json(texts: Sequence[bytes]) -> Sequence[Value] | None:
    """Parse all values in one call by rewriting them as JSON.  Return None if JSON cannot express them or would change their meaning."""
    text = b"[" + b",".join(texts).translate(BLANKS) + b"]"
    if b'"' in text or b"null" in text or (max(map(len, texts), default=0) > 999 and TOO_LONG.search(text)):
        return None
    if b":" in text:
        # A few keywords dominate most histories, and replacing each literally is much cheaper than a regular expression.
        for name in dict.fromkeys(KEYWORD.findall(text[:SAMPLE])):
            text = text.replace(b":" + name + b",", b'"' + name + b'",')
        if b":" in text:
            text = KEYWORD.sub(rb'"\1"', text)
    while b",," in text:
        text = text.replace(b",,", b",")
    if b"nil" in text:
        # Replace twice, because adjacent nils share a comma.
        text = text.replace(b",nil,", b",null,").replace(b",nil,", b",null,")
        text = text.replace(b"[nil,", b"[null,").replace(b",nil]", b",null]").replace(b"[nil]", b"[null]")
    try:
        made = _DECODE(text)
    except msgspec.DecodeError, RecursionError:
        return None
    return made if len(made) == len(texts) else None
