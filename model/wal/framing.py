"""Version 1 of the log format: checksummed frames of one record each.

A frame is a 20-byte header followed by the record::

    magic and version   4 bytes   b"KWL" and 1
    length              4 bytes   of the record, little endian
    sequence            8 bytes   counts the file's records from 0
    checksum            4 bytes   CRC-32 of the rest of the frame and of the frame's offset in the file
    record              `length` bytes

Logs now use version 2 (see `segment`) and are converted when they are opened.  Statehouse's archives still use version 1.

**The checksum covers the offset**, so a frame is valid only where it was written.  Misdirected writes, leftovers from an earlier use of the
file, and frames nested inside a record are therefore rejected.

**Torn or corrupt.**  A power loss can tear the last write, which leaves a bad frame with nothing valid after it.  That is normal, and
recovery drops the frame.  A bad frame followed by valid frames is corruption.  The later records may have been acknowledged, so dropping
them silently loses data.  The ALICE paper (OSDI 2014) and "Protocol-Aware Recovery" (FAST 2018) found that most systems do so.  The scanner
therefore searches past a bad frame before it reports a torn tail.  This rule requires a writer with at most one unsynced frame.  Otherwise
a power loss may keep the second frame and lose the first.

Limit: a last frame that is corrupted after its fsync looks torn.  Only replication protects against that.

Prior art: LevelDB's log format, SQLite's WAL (salted, chained checksums), etcd's wal package.  The CRC-32 is zlib's.

Cost: `scan` makes one pass over the bytes.  After a bad frame it visits only occurrences of the magic.
"""

import struct
from enum import StrEnum
from typing import BinaryIO
from zlib import crc32

import msgspec

__all__ = ["HEADER_SIZE", "Ending", "Scan", "WalCorruptionError", "check_frame", "encode", "scan"]

VERSION = 1
MARK = b"KWL"
MAGIC = MARK + bytes([VERSION])
HEADER_SIZE = 20
MAX_RECORD = 0xFFFF_FFFF

_HEAD = struct.Struct("<4sIQ")
_CHECKSUM = struct.Struct("<I")
_HEADER = struct.Struct("<4sIQI")
_OFFSET = struct.Struct("<Q")


class WalCorruptionError(Exception):
    """The log has damage other than a torn tail.  The message names the file and the offset, and suggests a remedy."""


class Ending(StrEnum):
    """The way in which the valid part of a log ends."""

    CLEAN = "clean"
    TORN = "torn"
    CORRUPT = "corrupt"


class Scan(msgspec.Struct, frozen=True):
    """The result of scanning a log.

    Attributes:
        records: The valid records before the first bad frame.
        ending: Whether the log ends cleanly, is torn, or is corrupt.
        offset: The byte offset of the first bad frame, or the length of a clean log.
        reason: A description of the bad frame.
        missing: The number of unreadable records at `offset`, if valid ones follow.
    """

    records: tuple[bytes, ...]
    ending: Ending
    offset: int
    reason: str = ""
    missing: int = 0


def encode(record: bytes, sequence: int, offset: int) -> bytes:
    """Return the frame for a record.  `sequence` counts from 0, and `offset` is the byte position where the frame will be written.

    Raises:
        ValueError: The record is longer than 4 GiB, or a number is negative.
    """
    if len(record) > MAX_RECORD or sequence < 0 or offset < 0:
        raise ValueError(f"cannot frame {len(record)} bytes as record {sequence} at offset {offset}: out of range")
    head = _HEAD.pack(MAGIC, len(record), sequence)
    return head + _CHECKSUM.pack(_compute_checksum(head, record, offset)) + record


def scan(data: bytes) -> Scan:
    """Parse the bytes of a log and return its valid records and how it ends.  No input raises an exception.

    Cost: one pass.  After a bad frame, one visit to each occurrence of the magic.
    """
    data = bytes(data)
    records: list[bytes] = []
    offset, size, unpack, pack = 0, len(data), _HEADER.unpack_from, _OFFSET.pack
    while offset + HEADER_SIZE <= size:  # `_parse_frame_at` inlined, because a log may have a million records
        magic, length, sequence, checksum = unpack(data, offset)
        start = offset + HEADER_SIZE
        end = start + length
        if magic != MAGIC or sequence != len(records) or end > size:
            break
        record = data[start:end]
        if crc32(record, crc32(pack(offset), crc32(data[offset : offset + _HEAD.size]))) != checksum:
            break
        records.append(record)
        offset = end
    return Scan(tuple(records), Ending.CLEAN, offset) if offset == size else _classify_bad_frame(data, offset, records)


def check_frame(file: BinaryIO, sequence: int) -> tuple[int, int]:
    """Check the next frame of a file without holding it in memory.  Return the offset and the length of its record.

    Raises:
        ValueError: The frame is damaged or incomplete.
    """
    offset = file.tell()
    header = file.read(HEADER_SIZE).ljust(HEADER_SIZE, b"\0")
    magic, length, number, expected = _HEADER.unpack(header)
    checksum = _compute_checksum(header[: _HEAD.size], b"", offset)
    left = length
    while part := file.read(min(left, 2**20)):
        checksum = crc32(part, checksum)
        left -= len(part)
    if (magic, number, checksum, left) != (MAGIC, sequence, expected, 0):
        raise ValueError(f"record {sequence} at offset {offset} is damaged")
    return offset + HEADER_SIZE, length


def _compute_checksum(head: bytes, record: bytes | memoryview, offset: int) -> int:
    return crc32(record, crc32(_OFFSET.pack(offset), crc32(head)))


def _parse_frame_at(data: bytes, offset: int, first: int, last: int) -> bytes | None:
    """Return the record at `offset`, or None unless its frame is valid and has a sequence number from `first` to `last`."""
    start = offset + HEADER_SIZE
    if start > len(data):
        return None
    magic, length, sequence = _HEAD.unpack_from(data, offset)
    if magic != MAGIC or length > len(data) - start or not first <= sequence <= last:
        return None
    (checksum,) = _CHECKSUM.unpack_from(data, start - _CHECKSUM.size)
    body = memoryview(data)[start : start + length]
    if _compute_checksum(data[offset : offset + _HEAD.size], body, offset) != checksum:
        return None
    return bytes(body)


def _classify_bad_frame(data: bytes, offset: int, records: list[bytes]) -> Scan:
    """Classify the bad frame at `offset`.  The log is corrupt if a valid frame follows or a newer version wrote it, and torn otherwise."""
    version = data[offset + len(MARK) : offset + len(MAGIC)]
    if not records and data.startswith(MARK) and version and version[0] > VERSION:
        reason = f"written in version {version[0]} of the format, but this program reads version {VERSION}: use a newer Killpoint"
        return Scan((), Ending.CORRUPT, 0, reason)
    expected = len(records)
    farthest = expected + (len(data) - offset) // HEADER_SIZE
    at = data.find(MAGIC, offset + 1)
    while at != -1:
        if _parse_frame_at(data, at, expected, farthest) is not None:
            following: int = _HEAD.unpack_from(data, at)[2]
            several = following > expected + 1
            lost = f"records {expected} to {following - 1}" if several else f"record {expected}"
            reason = f"{lost} cannot be read, but a valid record follows {'them' if several else 'it'} at offset {at}"
            return Scan(tuple(records), Ending.CORRUPT, offset, reason, following - expected)
        at = data.find(MAGIC, at + 1)
    left = len(data) - offset
    return Scan(tuple(records), Ending.TORN, offset, f"the last {left} bytes are not a whole record, and none follows")
