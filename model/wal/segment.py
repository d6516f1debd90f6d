"""The format of one log segment, with pure functions that encode and parse it.

A segment is a file that has a fixed length or grows.  Numbers are little endian::

    header        32 bytes  b"KWL" and 2, CRC-32 of the rest, then 8 bytes each: epoch, first sequence number, length (0 if it grows)
    frames        each has 28 bytes of fields, followed by its records:
        magic      4 bytes  b"KWL" and 2
        checksum   4 bytes  CRC-32 of the rest of the frame, seeded with the segment's epoch and the frame's offset
        length     4 bytes  size of everything after these 28 bytes
        records    4 bytes  number of records
        pending    4 bytes  number of earlier records that were not yet durable when the frame was written
        sequence   8 bytes  number of the first record, consecutive with the previous frame
        lengths    4 bytes  for each record, followed by the records
    end           28 zeros, or a closing mark: an empty frame with its own magic

Records that are written together share frames of a few KiB, because a checksum for each small record would dominate the run time.  A disk
loses whole blocks, so a bad frame loses little extra.

**Epoch.**  Each segment of a log has its own epoch, which also appears in its file name.  A reused file still holds frames from its earlier
use.  Their checksums always fail under the new epoch, because CRCs of the same bytes with different initial values always differ.

**Torn or damaged.**  With group commit, a power loss may keep the second of two frames and lose the first.  A valid frame after a bad one
therefore does not prove damage.  The `pending` field decides: the newest readable frame shows which records were durable when it was
written.  An unreadable record among those is damage.  A later unreadable record is a torn write.  A segment is fully durable before the
next one starts.

Limit: corruption of the last group commit looks like a torn write until another frame or the closing mark is written.

Version 1 (see `framing`) has one frame per fsync and no epoch.

Prior art: LevelDB's log, RocksDB's recycled log, and SQLite's WAL, whose salts correspond to the epoch.
"""

import struct
from collections.abc import Generator, Sequence
from enum import StrEnum
from functools import cache
from typing import NamedTuple
from zlib import crc32

__all__ = [
    "FIRST_FRAME",
    "FRAME_SIZE",
    "VERSION",
    "Ending",
    "Header",
    "Stretch",
    "Survey",
    "closing_mark",
    "compute_epoch_seed",
    "encode_frames",
    "frames_size",
    "newest",
    "read_stretch",
    "survey",
]

VERSION = 2
MARK = b"KWL"
MAGIC = MARK + bytes([VERSION])
CLOSED = b"KWC" + bytes([VERSION])
FIRST_FRAME = 32
FRAME_SIZE = 28

SHARED = 4096
"""Maximum total size in bytes of records that share a frame."""
MANY = 64
"""Maximum number of records in a frame."""

_HEADER = struct.Struct("<4sIQQQ")
_FRAME = struct.Struct("<4sIIIIQ")
_SUMMED = struct.Struct("<IIIQ")
_START = struct.Struct("<4sI")
_END = bytes(FRAME_SIZE)


class Header(NamedTuple):
    """The header of a segment.  `size` is the length of the file in bytes, or 0 if the file grows."""

    epoch: int
    first: int
    size: int
    version: int = VERSION

    def encode(self) -> bytes:
        """Return the header as bytes."""
        rest = _HEADER.pack(b"", 0, self.epoch, self.first, self.size)[8:]
        return MARK + bytes([self.version]) + crc32(rest, self.version).to_bytes(4, "little") + rest

    @classmethod
    def decode(cls, data: bytes) -> Header | None:
        """Parse the header at the start of `data`, or return None if it is invalid.  Later format versions keep this layout."""
        if len(data) < FIRST_FRAME or not data.startswith(MARK):
            return None
        _, checksum, epoch, first, size = _HEADER.unpack_from(data)
        version = data[len(MARK)]
        return cls(epoch, first, size, version) if crc32(data[8:FIRST_FRAME], version) == checksum else None


class Ending(StrEnum):
    """The kind of bytes that follow the last record."""

    CLOSED = "closed"
    """The closing mark."""
    OPEN = "open"
    """Zeros, which every write appends."""
    TORN = "torn"
    """Any other bytes."""


class Stretch(NamedTuple):
    """A run of consecutive valid frames.  It covers bytes `offset` to `end` and records `first` to `stop` - 1."""

    offset: int
    end: int
    first: int
    stop: int


class Survey(NamedTuple):
    """The readable parts of a segment.

    Attributes:
        stretches: The runs of valid frames that belong to the log.
        end: The byte offset after the last readable record.
        stop: The number after that of the last readable record.
        next: The number with which the log continues.  It exceeds `stop` if durable records are missing at the end.
        ending: The kind of bytes at `end`.
        ghosts: Valid frames that follow a lost record and were never durable.
    """

    stretches: tuple[Stretch, ...]
    end: int
    stop: int
    next: int
    ending: Ending
    ghosts: tuple[Stretch, ...]


def compute_epoch_seed(epoch: int) -> int:
    """Return the initial checksum value for an epoch.  Epochs that are less than 2**32 apart get different values."""
    return crc32(epoch.to_bytes(8, "little"))


def frames_size(records: Sequence[bytes]) -> int:
    """Return an upper bound on the size in bytes of the frames for `records`, without the trailing zeros."""
    return sum(map(len, records)) + (FRAME_SIZE + 4) * len(records)


def encode_frames(records: Sequence[bytes], sequence: int, durable: int, offset: int, seed: int) -> bytes:
    """Encode `records` as frames, followed by the zeros that mark the end.

    The first record gets the number `sequence`, and its frame must be written at `offset`.  All records below number `durable` must be
    durable.
    """
    parts: list[bytes] = []
    place = 0
    while place < len(records):
        size, stop = len(records[place]), place + 1
        while stop < len(records) and stop - place < MANY and size + len(records[stop]) <= SHARED:
            size += len(records[stop])
            stop += 1
        body = b"".join((_lengths_struct(stop - place).pack(*map(len, records[place:stop])), *records[place:stop]))
        summed = _SUMMED.pack(len(body), stop - place, sequence + place - durable, sequence + place)
        parts += (_START.pack(MAGIC, crc32(body, crc32(summed, seed ^ offset))), summed, body)
        offset += FRAME_SIZE + len(body)
        place = stop
    parts.append(_END)
    return b"".join(parts)


def closing_mark(sequence: int, offset: int, seed: int) -> bytes:
    """Return the mark that follows the last frame of a cleanly closed log.  It states that all records below `sequence` are durable."""
    summed = _SUMMED.pack(0, 0, 0, sequence)
    return _START.pack(CLOSED, crc32(summed, seed ^ offset)) + summed


def read_stretch[Data: (bytes, memoryview)](
    data: Data, stretch: Stretch, seed: int, start: int = 0
) -> Generator[tuple[int, Data], None, int]:
    """Yield (number, record) for the records of a stretch, from number `start` on.

    The generator returns the number after the last valid record.  That is less than `stretch.stop` if the data has changed since the
    survey.
    """
    offset, last, sequence, stop = stretch
    if last > len(data):
        return sequence
    view = memoryview(data)
    while sequence < stop:
        _, checksum, length, count, _, number = _FRAME.unpack_from(data, offset)
        following = offset + FRAME_SIZE + length
        if number != sequence or crc32(view[offset + 8 : following], seed ^ offset) != checksum:
            break
        at = offset + FRAME_SIZE + 4 * count
        for size in _lengths_struct(count).unpack_from(data, offset + FRAME_SIZE):
            if sequence >= start:
                yield sequence, data[at : at + size]
            at += size
            sequence += 1
        offset = following
    return sequence


def newest(data: bytes, stretch: Stretch) -> int:
    """Return the offset of the first frame that may not have been durable when the last frame of the stretch was written."""
    found = offset = stretch.offset
    while offset < stretch.end:
        _, _, length, _, pending, _ = _FRAME.unpack_from(data, offset)
        if not pending:
            found = offset
        offset += FRAME_SIZE + length
    return found


@cache
def _lengths_struct(count: int) -> struct.Struct:
    return struct.Struct(f"<{count}I")


def survey(data: bytes, first: int, seed: int, until: int | None = None) -> Survey:
    """Find the readable parts of a segment that starts with record `first`.  No input raises an exception.

    `until` is the first record of the next segment.  Records from that number on never became part of the log, and are ignored.

    Cost: one pass.  After a bad frame, one visit to each occurrence of the magic.
    """
    found: list[Stretch] = []
    durable = first if until is None else until
    offset, number = FIRST_FRAME, first
    while True:
        stretch, before = _read_valid_run(data, offset, number, seed, until)
        if stretch.stop > stretch.first:
            found.append(stretch)
            durable = max(durable, before)
        following = None if stretch.stop == until else _find_next_frame(data, MAGIC, stretch.end, stretch.stop + 1, seed, until)
        if following is None:
            break
        offset, number, *_ = following
    mark = None if until is not None else _find_next_frame(data, CLOSED, stretch.end - 1, stretch.stop, seed, None)
    if mark is not None:
        durable = max(durable, mark[1])
    kept, stop = 0, first
    while kept < len(found) and (found[kept].first == stop or found[kept].first <= durable):
        stop = found[kept].stop
        kept += 1
    end = found[kept - 1].end if kept else FIRST_FRAME
    ending = Ending.TORN
    if mark is not None and mark[:2] == (end, stop):
        ending = Ending.CLOSED
    elif data[end : end + FRAME_SIZE] == _END:
        ending = Ending.OPEN
    return Survey(tuple(found[:kept]), end, stop, max(stop, durable), ending, tuple(found[kept:]))


def _read_valid_run(data: bytes, offset: int, sequence: int, seed: int, until: int | None) -> tuple[Stretch, int]:
    """Return the run of valid frames at `offset`, and the number below which records were durable when its last frame was written."""
    at, number, durable = offset, sequence, sequence
    last, view, unpack = len(data) - FRAME_SIZE, memoryview(data), _FRAME.unpack_from
    while number != until and at <= last:  # `_parse_frame_at` inlined, because a log may have a million frames
        magic, checksum, length, count, pending, first = unpack(data, at)
        end = at + FRAME_SIZE + length
        if magic != MAGIC or first != number or end > len(data) or 4 * count > length or crc32(view[at + 8 : end], seed ^ at) != checksum:
            break
        at, number, durable = end, number + count, number - pending
    return Stretch(offset, at, sequence, number), durable


def _parse_frame_at(data: bytes, magic: bytes, offset: int, seed: int, first: int, last: int) -> tuple[int, int, int, int] | None:
    """Parse the frame at `offset`.  Return None unless it is valid and its number is from `first` to `last`.

    The result is (end offset, first number, number after the last record, number below which all records were durable).
    """
    if offset + FRAME_SIZE > len(data):
        return None
    found, checksum, length, count, pending, number = _FRAME.unpack_from(data, offset)
    end = offset + FRAME_SIZE + length
    if found != magic or not first <= number <= last or end > len(data) or 4 * count > length:
        return None
    if crc32(memoryview(data)[offset + 8 : end], seed ^ offset) != checksum:
        return None
    return end, number, number + count, number - pending


def _find_next_frame(data: bytes, magic: bytes, after: int, first: int, seed: int, until: int | None) -> tuple[int, int, int, int] | None:
    """Find the first valid frame after offset `after` whose number is at least `first`.

    Return None if there is none.  Otherwise return the result of `_parse_frame_at`, with the start offset in place of the end offset.
    """
    last = first + len(data) if until is None else until - 1
    at = data.find(magic, after + 1)
    while at != -1:
        frame = _parse_frame_at(data, magic, at, seed, first, last)
        if frame is not None:
            return at, *frame[1:]
        at = data.find(magic, at + 1)
    return None
