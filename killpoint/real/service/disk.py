"""The disk of a service process: a folder, plus a record of how much of each log was synced.

A log that ends in the middle of a record looks like a normal torn write, which is repaired automatically.  But a log that is shorter than
at its last sync has lost acknowledged data.  If the process continued, a majority could forget that data.  The synced sizes are therefore
saved every second and compared at the next start.
"""

import os
from contextlib import suppress
from pathlib import Path

import msgspec
import trio

from ...properties._support.syncing import sync_path, sync_tree
from ..disk import RealDisk
from .status_log import StatusLog

__all__ = ["MARKS", "FreshDisk", "LargeDisk", "ServiceDisk"]

LOG = ".wal"
"""The suffix of log files, which are only appended to or replaced whole."""

MARKS = "marks.json"
"""The name of the file, next to the data folder, that stores the synced size of each log."""

_Marks = dict[str, tuple[int, int]]


class LargeDisk(RealDisk):
    """A `RealDisk` that is tuned for directories with a hundred thousand files."""

    def __init__(self, root: Path) -> None:
        super().__init__(root, _ignore_injection_point)
        self._named: set[Path] = set()
        """The directories whose own entry has already been synced."""

    async def _sync_upwards(self, folder: Path) -> None:
        """Make a directory's entries durable.  Sync its own entry and its ancestors' only the first time."""
        await trio.to_thread.run_sync(sync_path, folder)
        while folder != self._root and folder not in self._named:
            await trio.to_thread.run_sync(sync_path, folder.parent)
            self._named.add(folder)  # only after the sync, because other tasks rely on it
            folder = folder.parent

    def _remove_empty_folders(self, folder: Path) -> None:
        """Remove `folder` and its ancestors while they are empty.  Trying `rmdir` is cheaper than listing a directory."""
        with suppress(OSError):
            while folder != self._root:
                folder.rmdir()
                self._named.discard(folder)
                folder = folder.parent


class FreshDisk(LargeDisk):
    """A disk for initial loading, which skips all syncs until `finish`."""

    async def fsync(self, path: str) -> None:
        """Do nothing.  `finish` syncs everything."""

    async def fsync_directory(self, path: str = "") -> None:
        """Do nothing.  `finish` syncs everything."""

    def finish(self) -> None:
        """Make all writes durable."""
        sync_tree(self._root)


class ServiceDisk(LargeDisk):
    """A disk under `root` that tracks the synced size of each log in the file `marks`."""

    def __init__(self, root: Path, marks: Path, journal: StatusLog) -> None:
        super().__init__(root)
        self._marks = marks
        self._journal = journal
        self._synced: _Marks = {}
        self._noted: _Marks = {}

    def read_synced_size(self, path: str) -> int:
        """Return the last size at which this process or an earlier one synced a log, or 0."""
        _, size = (self._read_marks() | self._synced).get(path, (0, 0))
        return size

    def _read_marks(self) -> _Marks:
        """Return the saved inode number and synced size of each log."""
        try:
            return msgspec.json.decode(self._marks.read_bytes(), type=_Marks)
        except FileNotFoundError:
            return {}
        except msgspec.MsgspecError, UnicodeDecodeError:
            self._journal.write("repaired", file=self._marks.name, how="it was damaged, and begins anew")
            return {}

    def describe_shrunken_logs(self) -> dict[str, str]:
        """Return an error message for each log that is shorter than its recorded synced size.  Call this once, at startup."""
        lost = {}
        for path, (file, size) in self._read_marks().items():
            found = self._stat(path)
            if found is not None and found[0] == file and found[1] < size:
                lost[path] = f"{path} has lost data: {size:,} bytes were durable, and {found[1]:,} are left"
        return lost

    def save_synced_sizes(self) -> None:
        """Save the synced sizes if they changed.  If saving fails, the old sizes remain valid and the next call retries."""
        if self._synced != self._noted:
            draft = self._marks.with_name(f"{self._marks.name}.new")
            with suppress(OSError):
                draft.write_bytes(msgspec.json.encode(self._synced))
                draft.replace(self._marks)
                self._noted = dict(self._synced)

    async def fsync(self, path: str) -> None:
        """Make a file's contents durable, and remember the size of a log."""
        # Read the size first, because other tasks may append during the sync.
        found = self._stat(path) if path.endswith(LOG) else None
        await super().fsync(path)
        if found is not None:
            self._synced[path] = found

    async def truncate(self, path: str, size: int) -> None:
        """Shrink or extend a file.  Shrinking a log is reported in the status log as a repair."""
        found = self._stat(path)
        await super().truncate(path, size)
        if path.endswith(LOG) and found is not None and size < found[1]:
            self._journal.write("repaired", file=path, how=f"its last write was torn: {found[1] - size} bytes were cut off")

    def _stat(self, path: str) -> tuple[int, int] | None:
        """Return a file's inode number and size, or None if it does not exist."""
        try:
            found = os.stat(self._real_path(path))  # noqa: PTH116  # faster than pathlib, and runs on every sync
        except FileNotFoundError:
            return None
        return found.st_ino, found.st_size


def _ignore_injection_point(*_boundaries: str) -> None:
    """Ignore an injection point.  Services have no fault injection."""
