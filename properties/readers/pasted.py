"""Undo what copying from a terminal or a web page does to a history: colour codes, no-break spaces and invisible characters.

Terminal control sequences are removed everywhere.  Unusual spaces are replaced only outside double-quoted strings, because inside one they
may be the only difference between two values.  Line numbers stay the same.  A block of plain ASCII costs a few scans in C.
"""

from __future__ import annotations

import io
import re

__all__ = ["CleanedStream"]

BLOCK = 1 << 18
LONGEST_STRING = 1 << 24
"""An unterminated string longer than this is passed on unchanged, and the parser rejects it."""

_SPACES = "\u00a0\u2002\u2003\u2007\u2008\u2009\u200a\u202f\u3000"
_INVISIBLE = "\u00ad\u200b\u200e\u200f\u2060\ufeff"
_REPLACEMENTS = {char.encode(): b" " for char in _SPACES} | {char.encode(): b"" for char in _INVISIBLE}
_ODD = re.compile(b"|".join(_REPLACEMENTS))
_STRING_OR_ODD = re.compile(rb'"(?:[^"\\\n]++|\\.)*+"|' + _ODD.pattern)
_CONTROL = re.compile(rb"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)|[()][0-9A-Z])")
_UNFINISHED = re.compile(rb"(?:\x1b[^\x1b]{0,255}|[\x80-\xff]+|\\+)\Z")


class CleanedStream(io.RawIOBase):
    """A binary stream without the artefacts of pasting."""

    def __init__(self, stream: io.BufferedReader) -> None:
        self._stream = stream
        self._held = b""
        self._ready = memoryview(b"")

    def readable(self) -> bool:
        """Return True."""
        return True

    def readinto(self, buffer: object) -> int:
        """Fill the buffer from the next block, and return the number of bytes."""
        while not self._ready:
            size = max(BLOCK, len(self._held))  # an unfinished string doubles each time, so rescanning it takes linear time
            more = self._stream.read(size)
            block = self._held + more
            if not block:
                return 0
            end = len(block) if len(more) < size or len(block) > LONGEST_STRING else _find_safe_split(block)
            self._ready, self._held = memoryview(_remove_paste_artefacts(block[:end])), block[end:]
        view = memoryview(buffer)  # type: ignore[arg-type]  # any buffer
        count = min(len(view), len(self._ready))
        view[:count], self._ready = self._ready[:count], self._ready[count:]
        return count


def _find_safe_split(block: bytes) -> int:
    """Return the last position at which a block can be split without splitting a string, a character or a control sequence."""
    line = block.rfind(b"\n") + 1
    if line > len(block) // 2:
        return line
    unfinished = _UNFINISHED.search(block, max(line, len(block) - 256))
    tail = block[line : unfinished.start() if unfinished else None].replace(b"\\\\", b"__").replace(b'\\"', b"__")
    return line + (tail.rfind(b'"') if tail.count(b'"') % 2 else len(tail))


def _remove_paste_artefacts(block: bytes) -> bytes:
    if b"\n" not in block:  # some programs end lines with a carriage return alone
        block = block.replace(b"\r", b"\n")
    if b"\x1b" in block:
        block = _CONTROL.sub(b"", block)
    if block.isascii() or not _ODD.search(block):
        return block
    return _STRING_OR_ODD.sub(lambda found: _REPLACEMENTS.get(found[0], found[0]), block)
