"""The content to which a power loss returns the real files of a server.

A sync copies the whole file.  No write is intercepted, so buffered streams and mapped files are covered too.  All names survive, as if every
directory were synced at once.  POSIX allows each result, but a lost rename is never tried.  Apps have `shadow.py` instead, which
would hold a whole database in memory twice.
"""

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from ..noise import keyed_integer
from .real_files import read_file, write_file

__all__ = ["DurableFiles"]

_SECTOR = 512
_TRUNCATION = -1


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
        with suppress(FileNotFoundError, IsADirectoryError):  # a full real disk must not lose a sync in silence
            self.add(path, path.stat().st_ino, read_file(path))

    def keep_only(self, content: dict[int, bytes | Path]) -> None:
        """Start a new run, in which only these files are durable.  All of them have been added before."""
        for inode in self._content.keys() - content.keys():
            (self._pins / str(inode)).unlink()
        self._content = content

    def lose_power(self, changed: Iterable[Path], keep: str) -> tuple[int, int]:
        """Undo the unsynced changes of files, except those that `keep` selects.  Return the numbers of kept and of all changes.

        A change is a sector, or the truncation of a file.
        """
        files = [(path, self.read(path), read_file(path)) for path in changed]
        files = [(path, old, new) for path, old, new in files if old != new]
        changes = [_list_changes(old, new) for _, old, new in files]
        count = sum(map(len, changes))
        selects = _parse_keep(keep, count)
        kept = first = 0
        for (path, old, new), starts in zip(files, changes, strict=True):
            surviving = [start for place, start in enumerate(starts, first) if selects(place)]
            base = old.ljust(len(new), b"\0") if keep.startswith("zeros") else old
            write_file(path, _apply_changes(base, new, surviving))
            self.sync(path)
            kept, first = kept + len(surviving), first + len(starts)
        return kept, count

    def read(self, path: Path) -> bytes:
        """Return the durable content of a file."""
        content = self._content.get(path.stat().st_ino, b"")
        return content.read_bytes() if isinstance(content, Path) else content


def _list_changes(old: bytes, new: bytes) -> list[int]:
    """Return the offset of each sector that differs, after `_TRUNCATION` if the file has shrunk."""
    starts = [start for start in range(0, len(new), _SECTOR) if not old.startswith(new[start : start + _SECTOR], start)]
    return [_TRUNCATION, *starts] if len(new) < len(old) else starts


def _apply_changes(old: bytes, new: bytes, starts: Iterable[int]) -> bytearray:
    result = bytearray(old)
    for start in starts:
        if start == _TRUNCATION:
            del result[len(new) :]
            continue
        sector = new[start : start + _SECTOR]
        result.extend(bytes(max(start - len(result), 0)))
        result[start : start + len(sector)] = sector
    return result


def _parse_keep(keep: str, count: int) -> Callable[[int], bool]:
    """Return the function that selects the surviving changes by their position among `count`.  See `faults.PowerLoss`."""
    word, _, argument = keep.partition(":")
    if word == "prefix":
        return lambda place: place < int(argument)
    if word == "zeros" and argument:
        return lambda place: place < count - int(argument)
    if word == "subset":
        return lambda place: keyed_integer(int(argument), "sector", place) % 2 == 0
    if word == "units":
        return lambda place: str(place) in argument.split(",")
    return lambda _place: word == "all"
