"""Read `events.wal`, the single-file event log of earlier versions, so that it can be converted to segments.

The first record is a `Head`.  Each later record holds the transactions of one group commit.  The file grows in blocks of zeros, which
distinguishes three endings:

- Zeros after the last frame are the normal end.
- A broken frame in a file of whole blocks is a torn write.  It was never acknowledged, and is dropped.
- A length that is not a multiple of the block size means that the file was truncated.  That is harmless if only zeros are missing.  It is
  damage if frames may be missing.
"""

from collections.abc import Sequence
from itertools import chain
from pathlib import Path

import msgspec

from ..wal.framing import Ending, scan
from ..wal.ordinary import read_file
from .events import check_format
from .records import Transaction
from .storage import DamageError, check_order

__all__ = ["ADVICE", "BLOCK", "OldLog"]

ADVICE = "restore the directory from a copy, or move it away to begin anew"

BLOCK = 256 * 1024
"""Bytes by which the file grows."""


class Head(msgspec.Struct, frozen=True, array_like=True):
    """The first record.  Transactions up to `base` are in archives.  `synced` is False if the log was written without fsync."""

    format: str
    version: int
    base: int
    synced: bool


_decode_head = msgspec.msgpack.Decoder(Head).decode
_decode_batch = msgspec.msgpack.Decoder(list[Transaction]).decode


class OldLog(msgspec.Struct, frozen=True):
    """The content of an old log: the transactions after `base`.  `repair` describes a dropped torn write, or is empty."""

    base: int
    transactions: Sequence[Transaction]
    repair: str

    @classmethod
    def read(cls, path: Path) -> OldLog:
        """Read an old log without changing it.

        Raises:
            DamageError: Transactions may be missing.
            OSError: The file cannot be read.
        """
        data = read_file(path)
        found = scan(data)
        if found.ending is Ending.CORRUPT:
            raise DamageError(f"{path} is damaged at offset {found.offset}: {found.reason}; {ADVICE}")
        rest = len(data[found.offset :].rstrip(b"\0"))
        try:
            head = _decode_head(found.records[0]) if found.records else Head("", 0, 0, synced=True)
            if head.synced and (not data or (len(data) % BLOCK and (rest or found.offset == len(data)))):
                raise DamageError(f"{path} was cut to {len(data)} bytes: what followed record {len(found.records)} is missing; {ADVICE}")
            check_format(head.format, head.version, "statehouse events")
            transactions = list(chain.from_iterable(map(_decode_batch, found.records[1:])))
            check_order(transactions, head.base + 1)
        except ValueError as error:
            raise DamageError(f"{path} has valid checksums but invalid content: {error}; {ADVICE}") from error
        return cls(head.base, transactions, f"{path}: dropped the {rest} bytes of a write that never ended" if rest else "")
