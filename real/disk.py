"""The `Disk` protocol over a real folder.

Operations are blocking system calls, except that syncs run in a thread.  A sync takes milliseconds, and the host's other tasks must keep
running as they do in the simulator.  As on a simulated disk, a directory exists only while it contains a file.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Sequence
from pathlib import Path

import trio

__all__ = ["RealDisk", "fsync_path"]


class RealDisk:
    """A disk whose files are under `root`.  `hit` is called with the injection points of each operation before it runs."""

    def __init__(self, root: Path, hit: Callable[..., None]) -> None:
        self._root = root
        self._hit = hit

    async def _begin_operation(self, operation: str, path: str) -> Path:
        await trio.lowlevel.checkpoint()
        self._hit("disk", f"disk:{operation}")
        return self._real_path(path)

    def _real_path(self, path: str) -> Path:
        inside = os.path.normpath(path)
        if inside.startswith(("/", "..")):
            raise OSError(errno.EACCES, "the path must be relative and stay inside the host's folder", path)
        return self._root / inside

    async def read(self, path: str) -> bytes:
        """Return the contents of a file."""
        return (await self._begin_operation("read", path)).read_bytes()

    async def write(self, path: str, data: bytes, offset: int = 0) -> None:
        """Write `data` at `offset`, creating the file if needed."""
        if offset < 0:
            raise ValueError(f"file {path!r} has nothing at offset {offset}: files begin at 0")
        self._write_file(await self._begin_operation("write", path), os.O_WRONLY | os.O_CREAT, data, offset)

    async def append(self, path: str, data: bytes) -> None:
        """Append `data` to a file, creating it if needed."""
        self._write_file(await self._begin_operation("append", path), os.O_WRONLY | os.O_CREAT | os.O_APPEND, data, None)

    def _write_file(self, file: Path, flags: int, data: bytes, offset: int | None) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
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
        await trio.to_thread.run_sync(fsync_path, await self._begin_operation("fsync", path))

    async def fsync_directory(self, path: str = "") -> None:
        """Make the entries of a directory and of all its ancestors durable."""
        folder = await self._begin_operation("fsync_directory", path)
        while not folder.is_dir():
            folder = folder.parent
        while True:
            await trio.to_thread.run_sync(fsync_path, folder)
            if folder == self._root:
                return
            folder = folder.parent

    async def rename(self, source: str, target: str) -> None:
        """Rename a file atomically, replacing `target` if it exists."""
        begun = await self._begin_operation("rename", source)
        end = self._real_path(target)
        if not begun.is_file():
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), source)
        end.parent.mkdir(parents=True, exist_ok=True)
        begun.replace(end)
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
        return (await self._begin_operation("exists", path)).is_file()

    async def list(self, path: str = "") -> Sequence[str]:
        """Return the sorted names in a directory, or [] if it does not exist."""
        folder = await self._begin_operation("list", path)
        return sorted(entry.name for entry in folder.iterdir()) if folder.is_dir() else []


def fsync_path(path: Path) -> None:
    """Sync a file or a folder."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
