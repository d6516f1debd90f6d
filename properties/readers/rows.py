"""Many plain records at once, in columns: what a block of a file holds, before it becomes a part of a history.

Taking records apart one by one costs several calls for each.  Here what is done to one field is done to all of them by one call of the
standard library or of msgspec, which is three times as fast.  It is a shortcut, not a second reader: whatever is unusual is left to those
who look at one record at a time, and what comes out is the same to the value.
"""

from __future__ import annotations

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
    """Records in the order of the file, a column for each field; None: no record has it.

    `kinds` are those of `recorded`; a time or an index that is not there is `MISSING`.
    """

    processes: list[str]
    kinds: bytes
    functions: list[str]
    values: list[Value]
    keys: list[Value] | None = None
    errors: list[Value] | None = None
    times: list[int] | None = None
    indices: list[int] | None = None

    def plain(self, start: int) -> int:
        """Where those that are known end, from `start` on."""
        end = self.kinds.find(OTHER, start)
        return len(self.kinds) if end < 0 else end


NO_ROWS = Rows([], b"", [], [])
"""For a block whose lines have to be looked at one by one."""


def names(column: Sequence[bytes | None]) -> list[str]:
    """Texts, of which there are few different ones; an empty one where there is none."""
    known = {text: (text or b"").decode() for text in dict.fromkeys(column)}
    return [*map(known.__getitem__, column)]


def numbers(column: Sequence[bytes | None]) -> list[int]:
    """Whole numbers; `MISSING` where there is no text."""
    if None in column:
        return [MISSING if text is None else int(text) for text in column]
    return [*map(int, cast("Sequence[bytes]", column))]


def values(column: Sequence[bytes | None], one: Callable[[bytes], Value]) -> list[Value]:
    """The values in texts of plain EDN; None where there is no text.  `one` reads those that are not as simple."""
    texts = [text for text in dict.fromkeys(column) if text is not None]
    known: dict[bytes | None, Value] = {None: None}
    if any(text[:1] == b'"' for text in texts):
        known.update((text, text[1:-1].decode()) for text in texts if text[:1] == b'"')
        texts = [text for text in texts if text not in known]
    known.update(zip(texts, _together(texts) or map(one, texts), strict=True))
    return [*map(known.__getitem__, column)]


_Atom = None | bool | int | float | str
_Flat = _Atom | tuple[_Atom, ...]
_Nested = _Atom | tuple[_Flat, ...]
PlainValue = _Atom | tuple[_Nested, ...]
"""What is not nested deeper than the operations of transactions are."""

_DECODE = msgspec.json.Decoder(list[PlainValue]).decode

KEYWORD = re.compile(rb"(?<![^ \t,\[]):([^ \t,\[\]]++)")
SAMPLE = 1000
BLANKS = bytes.maketrans(b" \t", b",,")
TOO_LONG = re.compile(rb"\d{999}")
"""Of longer numbers only the full reader says that they are too long."""


def _together(texts: Sequence[bytes]) -> Sequence[Value] | None:
    """All values at once, by way of JSON; None if there is something in them that JSON has not, or means otherwise."""
    text = b"[" + b",".join(texts).translate(BLANKS) + b"]"
    if b'"' in text or b"null" in text or (max(map(len, texts), default=0) > 999 and TOO_LONG.search(text)):
        return None
    if b":" in text:
        # Few keywords make up most of a history, and to replace one everywhere is much cheaper than to look for any.
        for name in dict.fromkeys(KEYWORD.findall(text[:SAMPLE])):
            text = text.replace(b":" + name + b",", b'"' + name + b'",')
        if b":" in text:
            text = KEYWORD.sub(rb'"\1"', text)
    while b",," in text:
        text = text.replace(b",,", b",")
    if b"nil" in text:
        # Twice, as two that stand side by side share a comma.
        text = text.replace(b",nil,", b",null,").replace(b",nil,", b",null,")
        text = text.replace(b"[nil,", b"[null,").replace(b",nil]", b",null]").replace(b"[nil]", b"[null]")
    try:
        made = _DECODE(text)
    except (msgspec.DecodeError, RecursionError):
        return None
    return made if len(made) == len(texts) else None
