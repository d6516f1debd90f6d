"""The disk of a process in service: a folder, and a memory of how much was durable in it.

A log that is cut in the middle of a record looks like one whose last write was torn by a power loss, which is normal and mended in silence.
But a file that has become *shorter than it was when it was last synced* has lost what this process has promised to others: if it went on, a
majority could forget.  So the synced sizes of logs are noted beside the data every second, and compared at the next start.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
import trio

from ..disk import RealDisk
from .status_log import Journal

__all__ = ["MARKS", "FreshDisk", "LargeDisk", "ServiceDisk"]

LOG = ".wal"
"""How the names of logs end: files that only grow, or are replaced as a whole."""

MARKS = "marks.json"
"""Beside the data: how much of its logs was durable."""

_Marks = dict[str, tuple[int, int]]


class LargeDisk(RealDisk):
    """Files below `root`, of which there may be a hundred thousand in one directory."""

    def __init__(self, root: Path) -> None:
        super().__init__(root, _nothing)
        self._named: set[Path] = set()
        """Directories whose own name is durable."""

    async def fsync_directory(self, path: str = "") -> None:
        """Make names durable; that of the directory itself only once, since it stays."""
        folder = await self._begin("fsync_directory", path)
        while not folder.is_dir():
            folder = folder.parent
        await trio.to_thread.run_sync(_sync, folder)
        while folder != self._root and folder not in self._named:
            await trio.to_thread.run_sync(_sync, folder.parent)
            self._named.add(folder)  # only now: others rely on it
            folder = folder.parent

    def _tidy(self, folder: Path) -> None:
        """Directories without a file below are not there.  To try to remove them costs less than to look whether they are empty."""
        with suppress(OSError):
            while folder != self._root:
                folder.rmdir()
                self._named.discard(folder)
                folder = folder.parent

    async def list(self, path: str = "") -> Sequence[str]:
        """The names in a directory, sorted."""
        folder = await self._begin("list", path)
        try:
            return sorted(os.listdir(folder))  # noqa: PTH208  # a store has a hundred thousand names
        except FileNotFoundError:
            return []


class FreshDisk(LargeDisk):
    """A disk that is filled before anybody uses it, and made durable once, by `finish`."""

    async def fsync(self, path: str) -> None:
        """Later."""

    async def fsync_directory(self, path: str = "") -> None:
        """Later."""

    def finish(self) -> None:
        """Make everything durable."""
        os.sync()


class ServiceDisk(LargeDisk):
    """Files below `root`; `marks` is the file with the synced sizes."""

    def __init__(self, root: Path, marks: Path, journal: Journal) -> None:
        super().__init__(root)
        self._marks = marks
        self._journal = journal
        self._synced: _Marks = {}
        self._noted: _Marks = {}

    def losses(self) -> dict[str, str]:
        """The logs that have become shorter than they were, and what is wrong with each, as a sentence.  Asked once, at the start."""
        try:
            noted = msgspec.json.decode(self._marks.read_bytes(), type=_Marks)
        except FileNotFoundError:
            return {}
        except (msgspec.MsgspecError, UnicodeDecodeError):
            self._journal.write("repaired", file=self._marks.name, how="it was damaged, and begins anew")
            return {}
        lost = {}
        for path, (file, size) in noted.items():
            found = self._stat(path)
            if found is not None and found[0] == file and found[1] < size:
                lost[path] = f"{path} has lost data: {size:,} bytes were durable, and {found[1]:,} are left"
        return lost

    def note(self) -> None:
        """Write the sizes down, if they have changed.  Where that fails those of before hold as well, and the next call tries again."""
        if self._synced != self._noted:
            draft = self._marks.with_name(f"{self._marks.name}.new")
            with suppress(OSError):
                draft.write_bytes(msgspec.json.encode(self._synced))
                draft.replace(self._marks)
                self._noted = dict(self._synced)

    async def fsync(self, path: str) -> None:
        """Make content durable."""
        # Taken before, as others may write on meanwhile.
        found = self._stat(path) if path.endswith(LOG) else None
        await super().fsync(path)
        if found is not None:
            self._synced[path] = found

    async def truncate(self, path: str, size: int) -> None:
        """Cut or extend.  That the end of a log is cut is written down: it is a repair."""
        found = self._stat(path)
        await super().truncate(path, size)
        if path.endswith(LOG) and found is not None and size < found[1]:
            self._journal.write("repaired", file=path, how=f"its last write was torn: {found[1] - size} bytes were cut off")

    def _stat(self, path: str) -> tuple[int, int] | None:
        """Which file it is, and its size."""
        try:
            found = os.stat(self._path(path))  # noqa: PTH116  # once for every sync
        except FileNotFoundError:
            return None
        return found.st_ino, found.st_size


def _nothing(*_boundaries: str) -> None:
    """Where a real run would ask whether a fault strikes here."""


def _sync(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
