"""Limit how far a compressed input may expand, so that a small file cannot cost hours or all memory."""

import io
from pathlib import Path
from typing import IO, Any

from .errors import InputError

__all__ = ["ExpansionLimit", "check_expansion"]

FREE_BYTES, FACTOR = 2**22, 100
"""The content may have this many bytes, plus this many for each byte of the file.  Embeddings expand by less than a factor of five."""


def check_expansion(path: Path, compressed: int, expanded: int) -> None:
    """Raise `InputError` if some bytes of a file expand to too many."""
    if expanded > FREE_BYTES + FACTOR * compressed:
        limit = f"{FREE_BYTES >> 20} MiB plus {FACTOR} times its size"
        raise InputError(f"{path} expands to more than {limit}: if you trust it, decompress it first")


class ExpansionLimit(io.RawIOBase):
    """The content of a compressed file.  Reading raises `InputError` as soon as the part so far exceeds the limit."""

    def __init__(self, path: Path, file: IO[bytes], content: io.RawIOBase | io.BufferedIOBase) -> None:
        self._path, self._file, self._content = path, file, content
        self._expanded = 0

    def readable(self) -> bool:
        """Return True."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Fill the start of a buffer, and return the number of bytes."""
        size = self._content.readinto(buffer) or 0
        self._expanded += size
        check_expansion(self._path, self._file.tell(), self._expanded)
        return size
