"""The `Disk` protocol over a real folder.

Operations are blocking system calls, except that syncs run in a thread.  A sync takes milliseconds, and the host's other tasks must keep
running as they do in the simulator.  As on a simulated disk, a directory exists only while it contains a file.
"""

import errno
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from stat import S_ISDIR

import trio

from ..properties._support.syncing import sync_path
from ..sim.base.disk_points import list_disk_points
from ..sim.fs.paths import decode, fail

__all__ = ["RealDisk"]


class RealDisk:
    """A disk whose files are under `root`.  `hit` is called with the injection points of each operation before it runs."""

    def __init__(self, root: Path, hit: Callable[..., None]) -> None:
        self._root = root
        self._hit = hit

    async def _begin_operation(self, operation: str, path: str) -> Path:
        await trio.lowlevel.checkpoint()
        self._hit(*list_disk_points(operation))
        return self._real_path(path)

    def _real_path(self, path: str) -> Path:
        path = decode(path)
        inside = os.path.normpath(path)
        if inside.partition("/")[0] in ("", ".."):
            raise OSError(errno.EACCES, "the path must be relative and stay inside the host's folder", path)
        real = self._root / inside
        if inside != path:  # the shorter spelling no longer says which names must be directories
            before, dots, _ = f"{path}/".rpartition("/../")
            if dots:
                with suppress(FileNotFoundError):  # a missing directory counts as an empty one
                    Path(self._root, before, "..").stat()
            if _names_directory(path) and real.is_file():
                fail(errno.ENOTDIR, path)
        return real

    def _make_parent(self, file: Path, path: str) -> Path:
        """Create the directories above a new file, and return the file.  `path` is the program's spelling."""
        if _names_directory(decode(path)):
            fail(errno.EISDIR, path)
        if os.path.isdir(os.path.dirname(file)):  # noqa: PTH112, PTH120  # much faster than a failing `mkdir`
            return file
        try:
            file.parent.mkdir(parents=True, exist_ok=True)
        except FileExistsError:
            fail(errno.ENOTDIR, path)
        return file

    async def read(self, path: str) -> bytes:
        """Return the contents of a file."""
        return (await self._begin_operation("read", path)).read_bytes()

    async def write(self, path: str, data: bytes, offset: int = 0) -> None:
        """Write `data` at `offset`, creating the file if needed."""
        if offset < 0:
            raise ValueError(f"file {path!r} has nothing at offset {offset}: files begin at 0")
        self._write_file(self._make_parent(await self._begin_operation("write", path), path), os.O_WRONLY | os.O_CREAT, data, offset)

    async def append(self, path: str, data: bytes) -> None:
        """Append `data` to a file, creating it if needed."""
        self._write_file(
            self._make_parent(await self._begin_operation("append", path), path), os.O_WRONLY | os.O_CREAT | os.O_APPEND, data, None
        )

    def _write_file(self, file: Path, flags: int, data: bytes, offset: int | None) -> None:
        descriptor = os.open(file, flags, 0o644)
        try:
            left = memoryview(data)
            while left:
                done = os.write(descriptor, left) if offset is None else os.pwrite(descriptor, left, offset + len(data) - len(left))
                left = left[done:]
        finally:
            os.close(descriptor)

    async def truncate(self, path: str, size: int) -> None:
        """Shrink or extend a file to `size` bytes."""
        if size < 0:
            raise ValueError(f"file {path!r} cannot be truncated to {size} bytes: the size must be at least 0")
        os.truncate(await self._begin_operation("truncate", path), size)

    async def fsync(self, path: str) -> None:
        """Make a file's contents durable."""
        await trio.to_thread.run_sync(sync_path, await self._begin_operation("fsync", path))

    async def fsync_directory(self, path: str = "") -> None:
        """Make the entries of a directory and of all its ancestors durable."""
        folder = wanted = await self._begin_operation("fsync_directory", path)
        while not folder.is_dir():
            folder = folder.parent
        await self._sync_upwards(folder)
        if folder != wanted and any(map(Path.is_file, (wanted, *wanted.parents))):
            fail(errno.ENOTDIR, path)

    async def _sync_upwards(self, folder: Path) -> None:
        while True:
            await trio.to_thread.run_sync(sync_path, folder)
            if folder == self._root:
                return
            folder = folder.parent

    async def rename(self, source: str, target: str) -> None:
        """Rename a file atomically, replacing `target` if it exists."""
        begun = await self._begin_operation("rename", source)
        if S_ISDIR(begun.stat().st_mode):
            fail(errno.EISDIR, source)
        begun.replace(self._make_parent(self._real_path(target), target))
        self._remove_empty_folders(begun.parent)

    async def remove(self, path: str) -> None:
        """Remove a file."""
        file = await self._begin_operation("remove", path)
        file.unlink()
        self._remove_empty_folders(file.parent)

    def _remove_empty_folders(self, folder: Path) -> None:
        """Remove `folder` and its ancestors while they are empty, to match a simulated disk."""
        while folder != self._root and not any(folder.iterdir()):
            folder.rmdir()
            folder = folder.parent

    async def exists(self, path: str) -> bool:
        """Return True if `path` is a file."""
        try:
            return os.path.isfile(await self._begin_operation("exists", path))  # noqa: PTH113, ASYNC240  # pathlib may raise for a long name
        except FileNotFoundError, NotADirectoryError:
            return False

    async def list(self, path: str = "") -> Sequence[str]:
        """Return the sorted names in a directory, or [] if it does not exist."""
        try:
            return sorted(os.listdir(await self._begin_operation("list", path)))  # noqa: PTH208  # faster on large directories
        except FileNotFoundError, NotADirectoryError:
            return []


def _names_directory(path: str) -> bool:
    return path.rpartition("/")[2] in ("", ".", "..")
