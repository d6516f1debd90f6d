"""A small file that records how far a log has reached.

Segments name their predecessors' ends, but nothing in a log shows that its newest segment is gone.  The mark does.  It lies outside the
log's directory, so that it also outlives the whole directory.

The mark is a lower bound: it is written only after the segment and the records that it names are durable.  A crash can leave it behind the
log and never ahead, so no crash makes a sound log look damaged.

Format, 32 bytes in little endian: b"KWE" and the version (1); a CRC-32 of the rest, started with the version; the three numbers of `LogEnd`
in 8 bytes each.  It is overwritten in place, which needs no free space.  A mark that cannot be decoded counts as absent.
"""

import errno
import os
import struct
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from ...properties._support.syncing import sync_file, sync_path
from .ordinary import read_file, write_at
from .report import DamageError

__all__ = ["EndMark", "LogEnd"]

MAGIC = b"KWE"
VERSION = 1
_HEAD = struct.Struct("<3sBI")
_BODY = struct.Struct("<QQQ")


class LogEnd(NamedTuple):
    """The epoch and the first record of the newest segment, and the number below which all records are durable.

    Epoch 0 means that the log has no segment yet.
    """

    epoch: int = 0
    first: int = 1
    durable: int = 1

    def encode(self) -> bytes:
        """Return the content of the mark's file."""
        body = _BODY.pack(*self)
        return _HEAD.pack(MAGIC, VERSION, crc32(body, VERSION)) + body


class EndMark:
    """A file that records how far a log has reached, so that the loss of the newest segment can be detected.

    The log saves it durably when it is opened and when it starts a segment.  With `every_sync` the log also updates it after each sync,
    without syncing the mark.  That costs one write.  It reveals damage to the last records too, unless a power loss undoes the update.
    """

    def __init__(self, path: Path, *, every_sync: bool = False) -> None:
        self.path = path
        self._every_sync = every_sync
        self._descriptor = -1
        self._exists = False
        self._updated = False

    def read(self) -> LogEnd | None:
        """Return the recorded end, or None if the file is missing or cannot be decoded.

        Raises:
            DamageError: a newer version wrote it.
            OSError: it cannot be read.
        """
        try:
            data = read_file(self.path)
        except FileNotFoundError:
            return None
        if len(data) < _HEAD.size + _BODY.size:
            return None
        magic, version, checksum = _HEAD.unpack_from(data)
        if magic != MAGIC or crc32(data[_HEAD.size : _HEAD.size + _BODY.size], version) != checksum:
            return None
        if version > VERSION:
            raise DamageError(
                f"{self.path} has version {version} of the format, but this program reads version {VERSION}: use a newer Killpoint"
            )
        self._exists = True
        return LogEnd(*_BODY.unpack_from(data, _HEAD.size))

    def save(self, end: LogEnd) -> None:
        """Record the end durably.

        Raises:
            OSError: The write or sync failed.  The file may still hold an earlier end.
        """
        opening = self._descriptor < 0
        try:
            if opening:
                self._descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT, 0o600)
            write_at(self._descriptor, end.encode(), 0)
            sync_file(self._descriptor, data_only=True)
            if opening:
                sync_path(self.path.parent)
        except OSError:
            self.close()
            raise
        self._exists, self._updated = True, False

    def save_if_room(self, end: LogEnd) -> None:
        """Save the end, but ignore a full disk if the mark does not exist yet.

        A log that an older release wrote has no mark, and must still open on a full disk.
        """
        try:
            self.save(end)
        except OSError as error:
            if self._exists or error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise

    def update(self, end: LogEnd) -> None:
        """Record the end without syncing, if `every_sync` was set.  Ignore write errors, because the earlier end is still a valid lower
        bound.
        """
        if self._every_sync and self._descriptor >= 0:
            self._updated = True
            with suppress(OSError):
                write_at(self._descriptor, end.encode(), 0)

    def sync(self) -> None:
        """Sync the last update.  Ignore disk errors."""
        if self._updated and self._descriptor >= 0:
            self._updated = False
            with suppress(OSError):
                sync_file(self._descriptor, data_only=True)

    def close(self) -> None:
        """Close the file."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            with suppress(OSError):
                os.close(descriptor)
