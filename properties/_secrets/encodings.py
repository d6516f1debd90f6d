"""Decode the base64, hexadecimal and percent-encoded parts of a text, so that a secret is found among other encoded data.

A part may have lost its start, or follow a word without a gap.  Each part is therefore decoded at every alignment.
"""

import re
from binascii import a2b_base64
from collections.abc import Iterator
from typing import NamedTuple

from .secret_patterns import Span

__all__ = ["Decoded", "list_decoded", "unquote"]

_BREAK = r"\r?\n|\\+r\\+n|\\+n|\\+(?=/)"
"""What may interrupt base64: the end of a line, also in a literal, and JSON's escape of a slash."""
_BASE64 = re.compile(rf"[\w+/-]{{8,}}+(?:(?:{_BREAK})[\w+/-]++)*", re.ASCII)
_BASE64_DIGIT = re.compile(rf"{_BREAK}|(.)")
_GAP = re.compile(_BREAK)
_ORDINARY = re.compile(r"(?:[A-Z][a-z]{2}|[a-z_/-]++)++\d*|[\da-f-]+")
"""Names, paths and numbers, which are most of the long words in a report."""
_URL_SAFE = str.maketrans("-_", "+/")
_HEX = re.compile(r"[0-9A-Fa-f]{12,}")
_ANY = re.compile(r"(.)")
_URL = re.compile(r"[!-~]{8,}")
_URL_BYTE = re.compile(r"(%[0-9A-Fa-f]{2}|.)")
_PERCENT = re.compile(rb"%([0-9A-Fa-f]{2})")


class Decoded(NamedTuple):
    """The `data` in a `part` of a text.  `digit` matches each group of `bits` bits, of which the first `skipped` were not decoded."""

    data: bytes
    part: re.Match[str]
    digit: re.Pattern[str]
    bits: int
    skipped: int

    def locate(self, spans: list[Span]) -> Iterator[Span]:
        """For each span of `data`, yield the span of the text that holds any of its bits."""
        digits = [found.span() for found in self.digit.finditer(self.part.string, *self.part.span()) if found[1]]
        for start, end in spans:
            first = self.skipped + 8 * start // self.bits
            last = self.skipped + (8 * min(end, len(self.data)) - 1) // self.bits
            yield digits[first][0], digits[last][1]


def list_decoded(text: str) -> Iterator[Decoded]:
    """Yield each possible decoding of each part of `text` that may be encoded."""
    for part in _BASE64.finditer(text):
        if _ORDINARY.fullmatch(part[0]):
            continue
        digits = _GAP.sub("", part[0]).translate(_URL_SAFE)
        for skipped in range(4):
            size = (len(digits) - skipped) * 3 // 4
            filling = "A" * ((skipped - len(digits)) % 4)
            yield Decoded(a2b_base64(digits[skipped:] + filling)[:size], part, _BASE64_DIGIT, 6, skipped)
    for part in _HEX.finditer(text):
        for skipped in range(2):
            digits = part[0][skipped:]
            yield Decoded(bytes.fromhex(digits[: len(digits) // 2 * 2]), part, _ANY, 4, skipped)
    if "%" in text:
        for part in _URL.finditer(text):
            data = unquote(part[0].encode())
            if len(data) < len(part[0]):
                yield Decoded(data, part, _URL_BYTE, 8, 0)


def unquote(data: bytes) -> bytes:
    """Decode each `%XX`."""
    return _PERCENT.sub(lambda found: bytes([int(found[1], 16)]), data)
