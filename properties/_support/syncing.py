"""Make written data durable.

On macOS, `fsync` only hands the data to the drive, whose cache a power loss can erase.  `F_FULLFSYNC` also flushes that cache.
"""

import errno
import os
from pathlib import Path

try:
    import fcntl
except ImportError:
    fcntl = None  # type: ignore[assignment]  # Windows

__all__ = ["sync_file", "sync_path", "sync_tree"]

_UNSUPPORTED = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY)
"""The errors of a file system that lacks `F_FULLFSYNC`, such as a network share.  Any other error means that data may be lost."""


def sync_file(descriptor: int, *, data_only: bool = False) -> None:
    """Make an open file or folder durable.  With `data_only`, its times may be left out."""
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
        else:
            return
    if data_only and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)


def sync_path(path: Path) -> None:
    """Make a file, or the entries of a folder, durable."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        sync_file(descriptor)
    finally:
        os.close(descriptor)


def sync_tree(folder: Path) -> None:
    """Make a folder and everything in it durable, with one flush of the drive's cache."""
    if not hasattr(fcntl, "F_FULLFSYNC"):
        os.sync()
        return
    for path in sorted(folder.rglob("*")):  # The `sync` of macOS may return before it has written anything.
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    sync_path(folder)
