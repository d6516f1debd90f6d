"""Name the traces that copying from a terminal or a web page leaves in a history: colour codes, and unusual or invisible spaces.

They are never removed, because one may be the only difference between two values.  Inside double quotes they are a part of the value.
Elsewhere they make a file unreadable, and they are hard to see, so an error names them.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

__all__ = ["Artefact", "find_artefacts"]

_NAMES = {
    "\x1b": "a terminal's control sequence, such as a colour code",
    "\0": "a NUL byte",
    "\r": "a carriage return without a line feed",
    **{char: f"the unusual space U+{ord(char):04X}" for char in "\u00a0\u2002\u2003\u2007\u2008\u2009\u200a\u202f\u3000"},
    **{char: f"the invisible character U+{ord(char):04X}" for char in "\u00ad\u200b\u200e\u200f\u2060\ufeff"},
}
_ODD = re.compile(b"|".join(rb"\r(?![\r\n]|\Z)" if char == "\r" else re.escape(char.encode()) for char in _NAMES))
_STRING_OR_ODD = re.compile(rb'"(?:[^"\\\n]++|\\.)*+(?:"|\\?\Z)|(' + _ODD.pattern + rb")")


class Artefact(NamedTuple):
    """A character outside a string, with its position in a block of text."""

    character: str
    place: int

    def describe(self) -> str:
        """Return a noun phrase for the character, and the advice."""
        advice = "save the file with other line ends" if self.character == "\r" else "remove it"
        return f"{_NAMES[self.character]}: {advice}"


def find_artefacts(block: bytes) -> Iterator[Artefact]:
    """Yield the artefacts outside strings.  A block of plain ASCII costs a few scans in C."""
    if block.isascii() and b"\x1b" not in block and b"\0" not in block and block.count(b"\r") == block.count(b"\r\n"):
        return
    if _ODD.search(block):
        yield from (Artefact(found[1].decode(), found.start()) for found in _STRING_OR_ODD.finditer(block) if found[1])
