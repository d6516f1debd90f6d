"""The content to which a power loss returns the real files of a host.

A sync copies the whole file.  No write is intercepted, so buffered streams and mapped files are covered too.  All names survive, as if every
directory were synced at once.  POSIX allows each result, but a lost rename is never tried.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from ..noise import keyed_integer

__all__ = ["DurableFiles"]

_SECTOR = 512


class DurableFiles:
    """The synced content of files, by inode.  A hard link in the folder `pins` keeps each inode from being used again."""

    def __init__(self, pins: Path) -> None:
        pins.mkdir()
        self._pins = pins
        self._content: dict[int, bytes | Path] = {}

    def add(self, path: Path, inode: int, content: bytes | Path) -> None:
        """Make `content`, or the content of the unchanging file that it names, the durable content of a file."""
        if inode not in self._content:
            os.link(path, self._pins / str(inode))
        self._content[inode] = content

    def sync(self, path: Path) -> None:
        """Make the present content of a file durable, unless it has been removed."""
        with suppress(OSError), path.open("rb", buffering=0) as file:
            self.add(path, os.fstat(file.fileno()).st_ino, file.readall())

    def keep_only(self, content: dict[int, bytes | Path]) -> None:
        """Start a new run, in which only these files are durable.  All of them have been added before."""
        for inode in self._content.keys() - content.keys():
            (self._pins / str(inode)).unlink()
        self._content = content

    def lose_power(self, changed: Iterable[Path], keep: str) -> tuple[int, int]:
        """Undo the unsynced changes of files, except those that `keep` selects.  Return the numbers of kept and of all changed sectors."""
        selects = _parse_keep(keep)
        kept = count = 0
        for path in changed:
            durable = self._content.get(path.stat().st_ino, b"")
            old = durable.read_bytes() if isinstance(durable, Path) else durable
            new = path.read_bytes()
            if old == new:
                continue
            result = bytearray(old)
            if keep.startswith("zeros"):
                result = result.ljust(len(new), b"\0")
            for start in range(0, len(new), _SECTOR):
                sector = new[start : start + _SECTOR]
                if old[start : start + _SECTOR] == sector:
                    continue
                if selects(count):
                    kept += 1
                    result.extend(bytes(max(start - len(result), 0)))
                    result[start : start + len(sector)] = sector
                count += 1
            if keep != "all":
                path.write_bytes(result)
            self.sync(path)
        return kept, count


def _parse_keep(keep: str) -> Callable[[int], bool]:
    """Return the function that selects the surviving sectors, by their position among the changed ones.  See `faults.PowerLoss`."""
    word, _, argument = keep.partition(":")
    if word == "prefix":
        return lambda place: place < int(argument)
    if word == "subset":
        return lambda place: keyed_integer(int(argument), "sector", place) % 2 == 0
    if word == "units":
        return lambda place: str(place) in argument.split(",")
    return lambda _place: word == "all"
