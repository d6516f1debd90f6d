"""Files as `os` has them, for logs and their neighbours: read whole, replaced whole, and names made durable.

All functions block.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

try:
    import fcntl
except ImportError:
    CAN_LOCK = False
else:
    CAN_LOCK = True

__all__ = [
    "CAN_LOCK",
    "Directory",
    "make_directory",
    "read_file",
    "replace_ordinary",
    "sync_data",
    "sync_directory",
    "try_lock",
    "write_at",
]


def try_lock(descriptor: int) -> bool:
    """Lock an open file until it is closed.  Return False if another descriptor holds the lock.

    Raises:
        OSError: the file cannot be locked, as on Windows.
    """
    if not CAN_LOCK:
        raise OSError(errno.ENOSYS, "this system has no POSIX file locks")
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        if error.errno in (errno.EWOULDBLOCK, errno.EACCES):
            return False
        raise
    return True


def sync_data(descriptor: int) -> None:
    """Make the content of a file durable.  macOS has no `fdatasync`."""
    getattr(os, "fdatasync", os.fsync)(descriptor)


def sync_directory(path: Path) -> None:
    """Make the names in a directory durable."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def make_directory(path: Path) -> None:
    """Create a directory and its missing parents, and make their names durable.

    The name of the deepest directory that exists is synced too: an earlier process may have been killed right after creating it.
    """
    path = path.absolute()
    if path.is_dir():
        try:
            sync_directory(path.parent)
        except OSError as error:  # a parent that cannot be read or written is not one in which this program has created anything
            if not isinstance(error, PermissionError) and error.errno not in (errno.EROFS, errno.EINVAL):
                raise
        return
    make_directory(path.parent)
    path.mkdir(exist_ok=True)
    sync_directory(path.parent)


def read_file(path: Path) -> bytes:
    """The whole content of a file; a short read is no end.

    Raises:
        OSError: it cannot be read.
    """
    descriptor = os.open(path, os.O_RDONLY)
    parts = []
    size = 0
    try:
        while part := os.pread(descriptor, max(os.fstat(descriptor).st_size - size, 1), size):
            parts.append(part)
            size += len(part)
    finally:
        os.close(descriptor)
    return b"".join(parts)


def replace_ordinary(path: Path, data: bytes) -> None:
    """Make `data` the content of a file, durable: whatever happens, the file is the old one or the new one, never a mixture.

    Cost: a write, two fsyncs, a rename.  `path` + ".partial" may be left behind by a crash; the next call writes over it.

    Raises:
        OSError: it cannot be written; the file is as it was, unless it was the last step that failed.
    """
    partial = path.with_name(f"{path.name}.partial")
    descriptor = os.open(partial, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
    try:
        write_at(descriptor, data, 0)
        os.fsync(descriptor)
        partial.replace(path)
    except OSError:
        with suppress(OSError):  # what stays is written over next time
            partial.unlink()
        raise
    finally:
        os.close(descriptor)
    sync_directory(path.parent)


def write_at(descriptor: int, data: bytes, offset: int) -> None:
    """Write all of `data`; the operating system may take several calls for it."""
    done = os.pwrite(descriptor, data, offset) if data else 0
    while done < len(data):
        done += os.pwrite(descriptor, memoryview(data)[done:], offset + done)


class Directory:
    """The files of a directory, by name.  It is made when a file is; and what is written to stays open until it is released."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._open: dict[str, int] = {}

    def names(self) -> Sequence[str]:
        """All names; none if there is no directory."""
        return os.listdir(self._path) if self._path.is_dir() else ()  # noqa: PTH208  # a path for each takes long

    def size(self, name: str) -> int:
        """Bytes of a file."""
        return (self._path / name).stat().st_size

    def read(self, name: str) -> bytes:
        """The whole content."""
        return read_file(self._path / name)

    def make(self, name: str, data: bytes) -> None:
        """Write a new file, in place of one that has the name."""
        if not self._open and not self.names():
            make_directory(self._path)
        self._open[name] = os.open(self._path / name, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
        write_at(self._open[name], data, 0)

    def write(self, name: str, data: bytes, offset: int) -> None:
        """Write over what is there."""
        write_at(self._descriptor(name), data, offset)

    def sync(self, name: str) -> None:
        """Make the content durable."""
        sync_data(self._descriptor(name))

    def rename(self, name: str, new: str) -> None:
        """Give a file another name."""
        (self._path / name).rename(self._path / new)
        if name in self._open:
            self._open[new] = self._open.pop(name)

    def remove(self, name: str) -> None:
        """Remove a file."""
        self.release(name)
        (self._path / name).unlink()

    def sync_names(self) -> None:
        """Make the names durable."""
        sync_directory(self._path)

    def release(self, name: str) -> None:
        """Close a file: nothing will be written to it for some time."""
        if name in self._open:
            with suppress(OSError):  # what the disk says here concerns nothing that was promised
                os.close(self._open.pop(name))

    def _descriptor(self, name: str) -> int:
        if name not in self._open:
            self._open[name] = os.open(self._path / name, os.O_RDWR)
        return self._open[name]
