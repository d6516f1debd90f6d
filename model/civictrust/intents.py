"""The intent log, which records the issuances that this node has started but not finished.

An intent is durable before its document is stored anywhere, and it ends as `committed` or `aborted`.  After a crash, recovery resolves the
open intents.

Concurrent tasks share one frame and one fsync.
"""

from contextlib import suppress
from math import inf

import msgspec
import trio

from ...sim.host import Disk
from ..wal import WalCorruptionError, WalFile, list_log_files
from .document import Document
from .sharing import SharedSync

__all__ = ["Intent", "IntentLog"]

BUSY = 16
"""The number of open intents from which new ones wait for each other, as with PostgreSQL's `commit_siblings`."""

BATCH_SECONDS = 0.01
"""The longest such wait.  A batch shares every later sync and message of its issuances, on all nodes."""


class Intent(msgspec.Struct, frozen=True):
    """A document that the node has started to issue, and its digest."""

    document: Document
    digest: str


class _Record(msgspec.Struct, frozen=True):
    """A log record that either opens an intent or ends it as `committed` or `aborted`."""

    digest: str
    document: Document | None = None
    end: str = ""


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(_Record | list[_Record]).decode


class IntentLog:
    """The open intents by digest, backed by a write-ahead log."""

    def __init__(self, disk: Disk, path: str = "intents.wal") -> None:
        self._disk = disk
        self._path = path
        self._wal = WalFile(disk, path)
        self._unwritten: list[_Record] = []
        self._flushed = SharedSync(self._flush)
        self._open: dict[str, Intent] = {}
        self._batch_ends = -inf

    async def recover(self) -> tuple[str, str] | None:
        """Load the open intents from disk.  Return None, or (path, error message) if the log was damaged.

        A damaged log is quarantined.  That loses nothing, because recovery also scans the store for unlogged documents.
        """
        try:
            frames = [_decode(data) for data in await self._wal.recover()]
        except (WalCorruptionError, ValueError) as error:
            for name in (await list_log_files(self._disk, self._path)).values():
                await self._disk.rename(name, f"damaged/{name}")
            self._wal = WalFile(self._disk, self._path)
            await self._wal.recover()
            return self._path, str(error)
        for frame in frames:
            for record in frame if isinstance(frame, list) else (frame,):
                if record.document is not None:
                    self._open[record.digest] = Intent(record.document, record.digest)
                else:
                    self._open.pop(record.digest, None)
        return None

    @property
    def open_intents(self) -> tuple[Intent, ...]:
        """The unfinished intents, oldest first."""
        return tuple(self._open.values())

    async def begin(self, document: Document, digest: str) -> None:
        """Open an intent and wait until it is durable.  Concurrent calls for one digest share the write."""
        if digest not in self._open:
            self._open[digest] = Intent(document, digest)
            self._unwritten.append(_Record(digest, document))
        if len(self._open) >= BUSY:
            now = trio.current_time()
            if self._batch_ends <= now:
                self._batch_ends = now + BATCH_SECONDS
            await trio.sleep_until(self._batch_ends)
        await self._flushed()

    async def end(self, digest: str, how: str) -> None:
        """End an intent.  The record is written with the next intent or by `flush`.

        If a crash loses the record, recovery finds the outcome in the replicated log.
        """
        if self._open.pop(digest, None) is not None:
            self._unwritten.append(_Record(digest, None, how))

    async def flush(self) -> None:
        """Make the buffered records durable."""
        if self._unwritten:
            await self._flushed()

    async def _flush(self) -> None:
        records, self._unwritten = self._unwritten, []
        if not records:
            return
        await self._wal.append(_encode(records[0] if len(records) == 1 else records))
        await self._wal.sync()
        if len(self._wal.files) > 1:  # compact, since nearly all recorded intents have ended
            with suppress(OSError):  # if the disk is full, the next flush retries
                await self._wal.replace((_encode([_Record(intent.digest, intent.document) for intent in self.open_intents]),))
