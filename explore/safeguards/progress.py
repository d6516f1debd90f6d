"""Keep the results of an unfinished `killpoint safeguards`, so that the same command resumes it."""

from __future__ import annotations

from pathlib import Path
from typing import Self

import msgspec

from ...properties._support.atomic_write import write_atomically
from ...report.safeguards import Result
from .jobs import Run

__all__ = ["Progress"]

_FORMAT = 1


class Progress(msgspec.Struct):
    """The finished work of a command.

    Attributes:
        key: The digest of the options and the code.
        runs: The runs of the passing search.
        is_searched: Whether that search is complete.
        results: The result of each removal, by the position of its safeguard.
    """

    key: str
    format: int = _FORMAT
    runs: list[Run] = []
    is_searched: bool = False
    results: dict[int, Result] = {}

    @classmethod
    def load(cls, path: Path, key: str) -> Self:
        """Return the stored progress.  It is empty if the file is missing, damaged, or for other options or code."""
        try:
            stored = msgspec.json.decode(path.read_bytes(), type=cls)
        except (OSError, msgspec.DecodeError):
            return cls(key)
        return stored if (stored.format, stored.key) == (_FORMAT, key) else cls(key)

    def save(self, path: Path) -> None:
        """Write the file atomically."""
        write_atomically(path, [msgspec.json.encode(self)])
