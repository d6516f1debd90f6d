"""File helpers built on `os`: read a whole file, replace one atomically, and create directories durably.

All functions block.
"""

import errno
import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from ...properties._support.syncing import sync_file, sync_path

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
    "replace_file_atomically",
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


def make_directory(path: Path) -> None:
    """Create a directory and its missing parents, and make their names durable.

    The name of the deepest directory that exists is synced too: an earlier process may have been killed right after creating it.
    """
    path = path.absolute()
    if path.is_dir():
        try:
            sync_path(path.parent)
        except OSError as error:  # this program cannot have created anything in an unreadable or read-only parent
            if not isinstance(error, PermissionError) and error.errno not in (errno.EROFS, errno.EINVAL):
                raise
        return
    make_directory(path.parent)
    path.mkdir(exist_ok=True)
    sync_path(path.parent)


def read_file(path: Path) -> bytes:
    """Return the whole content of a file, continuing after short reads.

    Raises:
        OSError: The file cannot be read.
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


def replace_file_atomically(path: Path, data: bytes | Iterable[bytes]) -> None:
    """Replace the content of a file atomically and durably.  `data` is the content, or its consecutive parts.

    Cost: a write, two fsyncs and a rename.  A crash may leave `path` + ".partial" behind, which the next call overwrites.

    Raises:
        OSError: The file cannot be written.  It is unchanged, unless only the final directory sync failed.
    """
    partial = path.with_name(f"{path.name}.partial")
    descriptor = os.open(partial, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
    try:
        parts = [bytes(data)] if isinstance(data, bytes | bytearray | memoryview) else data
        offset = 0
        for part in parts:
            write_at(descriptor, part, offset)
            offset += len(part)
        sync_file(descriptor)
        partial.replace(path)
    except OSError:
        with suppress(OSError):  # the next call overwrites a leftover
            partial.unlink()
        raise
    finally:
        os.close(descriptor)
    sync_path(path.parent)


def write_at(descriptor: int, data: bytes | memoryview, offset: int) -> None:
    """Write all of `data` at `offset`, continuing after short writes."""
    done = os.pwrite(descriptor, data, offset) if data else 0
    while done < len(data):
        done += os.pwrite(descriptor, memoryview(data)[done:], offset + done)


class Directory:
    """The files of one directory, addressed by name.

    The directory is created with its first file.  A file that was written stays open until `close_file`.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._open: dict[str, int] = {}

    def names(self) -> Sequence[str]:
        """Return the file names, or an empty sequence if the directory does not exist."""
        return os.listdir(self._path) if self._path.is_dir() else ()  # noqa: PTH208  # building a Path for each name is slow

    def size(self, name: str) -> int:
        """Return the size of a file in bytes."""
        return (self._path / name).stat().st_size

    def read(self, name: str) -> bytes:
        """Return the whole content of a file."""
        return read_file(self._path / name)

    def create_file(self, name: str, data: bytes) -> None:
        """Create a file that holds `data`, overwriting any file of that name."""
        if not self._open and not self.names():
            make_directory(self._path)
        self._open[name] = os.open(self._path / name, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
        write_at(self._open[name], data, 0)

    def write(self, name: str, data: bytes | memoryview, offset: int) -> None:
        """Write `data` at `offset` in an existing file."""
        write_at(self._get_descriptor(name), data, offset)

    def sync(self, name: str) -> None:
        """Make the content of a file durable."""
        sync_file(self._get_descriptor(name), data_only=True)

    def rename(self, name: str, new: str) -> None:
        """Rename a file."""
        (self._path / name).rename(self._path / new)
        if name in self._open:
            self._open[new] = self._open.pop(name)

    def remove(self, name: str) -> None:
        """Remove a file."""
        self.close_file(name)
        (self._path / name).unlink()

    def sync_names(self) -> None:
        """Make the directory's entries durable."""
        sync_path(self._path)

    def close_file(self, name: str) -> None:
        """Close a file if it is open.  A later write reopens it."""
        if name in self._open:
            with suppress(OSError):  # an error on close cannot affect data that was already synced
                os.close(self._open.pop(name))

    def _get_descriptor(self, name: str) -> int:
        if name not in self._open:
            self._open[name] = os.open(self._path / name, os.O_RDWR)
        return self._open[name]
