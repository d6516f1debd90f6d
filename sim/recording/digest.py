"""A rolling hash of a run.  Two runs are identical if and only if their digests are equal.

Every event, payload, disk write, task choice and observation is added in order, as a flat tuple of numbers, strings and bytes.  Payloads
are first encoded with msgpack, with unordered collections sorted.  The tuples are hashed in fixed-size blocks.  They are serialized with
`marshal` version 2, which has no back references or interning and gives the same bytes on every supported Python.  That costs about 0.1
microseconds per field.

The hash after each block is kept.  Comparing these hashes locates the first block in which two runs differ.
"""

import marshal
from hashlib import blake2b

import msgspec

from ...properties.values.parts import identify

__all__ = ["BLOCK", "Digest", "Tag", "encode_detail"]

BLOCK = 256
"""Entries per block."""

_encoder = msgspec.msgpack.Encoder(order="deterministic", enc_hook=repr)


class Tag:
    """The first field of each kind of entry.  These are plain integers, because `marshal` refuses an enum."""

    SEND = 1
    DELIVER = 2
    DROP = 3
    WAKE = 4
    TASK_ORDER = 5
    DISK = 6
    INCIDENT = 7
    OBSERVE = 8
    KILLPOINT = 9
    INVOKE = 10
    FAULT = 11
    COMPLETE = 12
    TELL = 13
    PROCESS_DELAY = 14


class Digest:
    """Collects and hashes entries.  `note` adds an entry, and is a bound `list.append` for speed."""

    __slots__ = ("_hash", "blocks", "entries", "note", "size")

    def __init__(self) -> None:
        self._hash = blake2b(digest_size=16)
        self.entries: list[tuple[object, ...]] = []
        """Entries that are not hashed yet.  The world calls `flush` when they fill a block."""
        self.note = self.entries.append
        self.blocks: list[str] = []
        self.size = 0
        """The bytes of the hashed blocks."""

    @property
    def length(self) -> int:
        """The number of entries so far."""
        return len(self.blocks) * BLOCK + len(self.entries)

    def flush(self) -> None:
        """Hash all complete blocks of entries."""
        entries = self.entries
        while len(entries) >= BLOCK:
            block = marshal.dumps(entries[:BLOCK], 2)
            self._hash.update(block)
            self.size += len(block)
            del entries[:BLOCK]
            self.blocks.append(self._hash.hexdigest())

    def hexdigest(self) -> str:
        """Return the digest of all entries so far, without changing any state."""
        digest = self._hash.copy()
        for start in range(0, len(self.entries), BLOCK):
            digest.update(marshal.dumps(self.entries[start : start + BLOCK], 2))
        return digest.hexdigest()


def encode_detail(value: object) -> bytes:
    """Encode the detail of an incident as canonical bytes."""
    try:
        return _encoder.encode(value)
    except TypeError, ValueError, ArithmeticError:  # a long integer, or a set that cannot be sorted
        return identify(tuple(sorted(value.items())) if isinstance(value, dict) else value).encode(errors="backslashreplace")
