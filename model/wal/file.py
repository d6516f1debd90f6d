"""A write-ahead log on a host's `Disk`.

The first file has the log's name, such as `raft.wal`.  When it is full, the log continues in `raft-0000000002.wal`, and so on.  The number
is the file's epoch.  Each file is a growing segment (see `segment`), and is durable before the next one is renamed into place.  To drop old
records, the log writes the remaining ones to a new file, renames it over the first file, and removes the others.

Recovery rewrites the newest records and then calls fsync.  After a process kill they may be only in the page cache, and an earlier failed
fsync may have marked their pages clean.  The caller will act on these records, so a later power loss must not lose them.

Earlier versions wrote the frames of `framing`, one per fsync.  Such a file is converted when it is opened.
"""

import errno
import re
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from ...sim.host import Disk
from . import framing
from .reading import Segment, judge
from .report import Damage, DamageError
from .segment import FIRST_FRAME, FRAME_SIZE, MAGIC, Header, compute_epoch_seed, encode_frames, newest, survey

__all__ = ["WalFile", "list_log_files", "removing_after_error", "replace_file"]

ADVICE = "restore it from a copy, or remove this host's data and let it be replicated again under a new name"

SEGMENT_SIZE = 1 << 26
"""Maximum size of a file in bytes.  A single larger record may exceed it."""


async def replace_file(disk: Disk, path: str, data: bytes) -> None:
    """Replace the content of a file atomically and durably.

    Cost: two writes, two fsyncs and a rename.  A crash may leave `path` + ".partial" behind, which the next call overwrites.
    """
    partial = await _write_temporary_file(disk, path, data)
    await disk.rename(partial, path)
    await disk.fsync_directory(_parent_directory(path))


async def _write_temporary_file(disk: Disk, path: str, data: bytes) -> str:
    """Write and sync a temporary file for `path`, and return its name."""
    partial = f"{path}.partial"
    async with removing_after_error(disk, partial):
        await disk.write(partial, data)
        await disk.truncate(partial, len(data))  # a leftover from an earlier call may be longer
        await disk.fsync(partial)
    return partial


@asynccontextmanager
async def removing_after_error(disk: Disk, path: str) -> AsyncIterator[None]:
    """Remove a temporary file if the block raises OSError, so that a full disk gets its space back."""
    try:
        yield
    except OSError:
        with suppress(OSError):  # the next attempt overwrites a leftover
            await disk.remove(path)
        raise


def _parent_directory(path: str) -> str:
    return path.rpartition("/")[0]


async def list_log_files(disk: Disk, path: str) -> dict[int, str]:
    """Return the existing files of a log in order, keyed by epoch.  The first file has key 0."""
    folder, slash, name = path.rpartition("/")
    later = re.compile(re.escape(name.removesuffix(".wal")) + r"-(\d{10,})\.wal")
    found = {}
    for other in await disk.list(folder):
        match = later.fullmatch(other)
        if match or other == name:
            found[int(match[1]) if match else 0] = f"{folder}{slash}{other}"
    return dict(sorted(found.items()))


class WalFile:
    """A write-ahead log on a host's disk.

    Call `recover` first, then `append` and `sync`, from one task at a time.  A new file starts when the current one would exceed
    `segment_size` bytes.
    """

    def __init__(self, disk: Disk, path: str, segment_size: int | None = None) -> None:
        self._disk = disk
        self._path = path
        self._segment_size = SEGMENT_SIZE if segment_size is None else segment_size
        self._files = [path]
        """The log's files in order.  Appends go to the last one."""
        self._epoch = 0
        self._end = -1
        self._next = self._durable = 1

    async def recover(self) -> tuple[bytes, ...]:
        """Read all records, make them durable, and return them.  Cut off a torn tail, and create the log if it is missing.

        Cost: reads everything, then four more disk operations, or five with a torn tail.  A new or old-format log also costs a `replace`.

        Raises:
            DamageError: A durable record is unreadable, or a newer version wrote the log.
        """
        self._files = [self._path]
        files = await list_log_files(self._disk, self._path)
        data = await self._disk.read(self._path) if files.pop(0, None) else b""
        header = Header.decode(data)
        if header is None and files:
            why = "its header cannot be read" if data else "it is missing"
            raise self._build_error(Damage(self._path, 0, f"{why}, and {next(iter(files.values()))} follows it", 1))
        if data.startswith(framing.MAGIC) or (header is None and MAGIC not in data):
            records = self._read_old_format(data)
            await self.replace(records)
            return records
        if header is None:
            raise self._build_error(Damage(self._path, 0, "the header cannot be read", 1))
        obsolete = [files.pop(epoch) for epoch in list(files) if epoch <= header.epoch]
        records = tuple(await self._read_records(header, data, files))
        await self.sync()
        for name in obsolete:  # left by a crash during `replace`
            await self._disk.remove(name)
        await self._disk.fsync_directory(_parent_directory(self._path))
        return records

    async def _read_records(self, header: Header, data: bytes, later: dict[int, str]) -> list[bytes]:
        """Return the records of the first file, whose bytes are `data`, and of the later files.  Cut off a torn tail."""
        records: list[bytes] = []
        segment = Segment(Path(self._path), header.epoch, header.first)
        while True:
            following = later.pop(segment.epoch + 1, None)
            if following is None and later:
                what = f"it is missing, and {next(iter(later.values()))} follows it"
                raise self._build_error(Damage(self._path_for_epoch(segment.epoch + 1), 0, what))
            next_data = await self._disk.read(following) if following is not None else b""
            successor = Header.decode(next_data)
            if following is not None and successor is None:
                raise self._build_error(Damage(following, 0, "the header cannot be read"))
            segment.until = successor and successor.first
            found = survey(data, segment.first, segment.seed, segment.until)
            damaged = judge(segment, data, found)
            if damaged:
                raise self._build_error(*damaged)
            segment.stretches = found.stretches
            records += (record for _, record in segment.records(data, 0))
            if following is None or successor is None:
                break
            self._files.append(following)
            segment, data = Segment(Path(following), segment.epoch + 1, successor.first), next_data
        if found.end < len(data):
            await self._disk.truncate(self._files[-1], found.end)
        if found.stretches:
            offset = newest(data, found.stretches[-1])
            await self._disk.write(self._files[-1], data[offset : found.end], offset)
        self._epoch, self._end, self._next = segment.epoch, found.end, found.next
        return records

    def _path_for_epoch(self, epoch: int) -> str:
        """Return the name of the file with this epoch.  The first file is not named this way."""
        return f"{self._path.removesuffix('.wal')}-{epoch:010d}.wal"

    def _build_error(self, *damaged: Damage) -> DamageError:
        return DamageError(f"{damaged[0]}; {ADVICE}", damaged)

    def _read_old_format(self, data: bytes) -> tuple[bytes, ...]:
        """Return the records of a file in format version 1."""
        found = framing.scan(data)
        if found.ending is framing.Ending.CORRUPT:
            raise DamageError.from_file_scan(
                f"{self._path} is corrupt at offset {found.offset}: {found.reason}; {ADVICE}", self._path, found
            )
        return found.records

    async def append(self, record: bytes) -> None:
        """Append a record.  It is durable after the next `sync`.

        Cost: one write, plus three fsyncs if the file is full.

        Raises:
            OSError: The disk is full, in which case the log is unchanged, or the disk has failed.
        """
        if self._end < 0:
            raise OSError(errno.EIO, "the log must be recovered first: call recover()", self._path)
        frame = self._encode_frames((record,))
        if self._end > FIRST_FRAME and self._end + len(frame) > self._segment_size:
            await self._start_next_file()
            frame = self._encode_frames((record,))
        # Write at an explicit offset, not at the end of the file, because the checksum is valid only at that offset.
        await self._disk.write(self._files[-1], frame, self._end)
        self._end += len(frame)
        self._next += 1

    async def _start_next_file(self) -> None:
        """Start the next file."""
        if self._durable != self._next:
            await self.sync()
        epoch = self._epoch + 1
        following = self._path_for_epoch(epoch)
        partial = await _write_temporary_file(self._disk, following, Header(epoch, self._next, 0).encode())
        self._end = -1  # the new file may exist from here on, and recovery would ignore further writes to the old one
        await self._disk.rename(partial, following)
        await self._disk.fsync_directory(_parent_directory(following))
        self._epoch, self._end = epoch, FIRST_FRAME
        self._files.append(following)

    async def sync(self) -> None:
        """Make all appended records durable."""
        following = self._next
        await self._disk.fsync(self._files[-1])
        self._durable = following

    async def replace(self, records: Iterable[bytes]) -> None:
        """Replace all records of the log with `records`, atomically and durably.

        Cost: that of `replace_file`, plus one removal for each later file.

        Raises:
            OSError: The disk is full, in which case the log is unchanged, or the disk has failed.
        """
        kept = tuple(records)
        epoch, first = self._epoch + 1, self._next
        frames = encode_frames(kept, first, first, FIRST_FRAME, compute_epoch_seed(epoch))[:-FRAME_SIZE]
        partial = await _write_temporary_file(self._disk, self._path, Header(epoch, first, 0).encode() + frames)
        self._end = -1  # until the rename is durable, a crash may leave either file
        await self._disk.rename(partial, self._path)
        await self._disk.fsync_directory(_parent_directory(self._path))
        self._epoch, self._end = epoch, FIRST_FRAME + len(frames)
        self._next = self._durable = first + len(kept)
        while len(self._files) > 1:
            with suppress(OSError):  # on failure, the next start removes it
                await self._disk.remove(self._files[-1])
            self._files.pop()

    @property
    def files(self) -> tuple[str, ...]:
        """The names of the log's files, in order."""
        return tuple(self._files)

    def _encode_frames(self, records: Sequence[bytes]) -> bytes:
        """Encode `records` as the next frames of the log."""
        return encode_frames(records, self._next, self._durable, self._end, compute_epoch_seed(self._epoch))[:-FRAME_SIZE]
