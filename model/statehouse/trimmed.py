"""The file that replaces the archives that retention has removed.

Its name, `history/LAST.trimmed`, gives the last removed transaction.  Its content is the ids of the newest removed transactions, so that a
retried commit is still recognized after a restart.  Damage to the content therefore costs only those ids.

The content is one frame of `wal.framing`, with a MessagePack `_Content`.  The ids are compressed in runs, so that a trim encodes only the
newest run again.
"""

from collections.abc import Iterator, Sequence

import msgspec

from ..wal.framing import Ending, encode, scan
from .events import check_format, compress, decompress, pack

__all__ = ["TrimmedIds"]

FORMAT = "statehouse trimmed"
VERSION = 1

RUN = 2000
"""A run with fewer ids than this takes the next ids too."""


class _Run(msgspec.Struct, frozen=True, array_like=True):
    first: int
    last: int
    ids: bytes


class _Content(msgspec.Struct, frozen=True, array_like=True):
    format: str
    version: int
    runs: list[_Run]


_decode_content = msgspec.msgpack.Decoder(_Content).decode
_decode_ids = msgspec.msgpack.Decoder(list[str]).decode


class TrimmedIds:
    """The ids of removed transactions, in order."""

    def __init__(self, runs: Sequence[_Run] = ()) -> None:
        self._runs = list(runs)

    @classmethod
    def decode(cls, data: bytes) -> TrimmedIds:
        """Parse the content of the file.

        Raises:
            ValueError: The data is damaged, or has another format.
        """
        found = scan(data)
        if found.ending is not Ending.CLEAN or len(found.records) != 1:
            raise ValueError(found.reason or "it is incomplete")
        content = _decode_content(found.records[0])
        check_format(content.format, content.version, FORMAT)
        return cls(content.runs)

    def encode(self) -> bytes:
        """Return the content of the file."""
        return encode(pack(_Content(FORMAT, VERSION, self._runs)), 0, 0)

    def add(self, first: int, ids: Sequence[str]) -> None:
        """Append the ids of consecutive transactions from number `first` on."""
        if self._runs:
            newest = self._runs[-1]
            if newest.last + 1 == first and first - newest.first < RUN:
                self._runs.pop()
                first, ids = newest.first, [*_decode_ids(decompress(newest.ids)), *ids]
        compressed = compress(pack(ids))
        self._runs.append(_Run(first, first + len(ids) - 1, compressed))

    def forget_through(self, commit_ts: int) -> None:
        """Drop the runs that end at or before `commit_ts`."""
        self._runs = [run for run in self._runs if run.last > commit_ts]

    def __iter__(self) -> Iterator[tuple[str, int]]:
        """Yield (id, `commit_ts`) of each transaction."""
        for run in self._runs:
            yield from zip(_decode_ids(decompress(run.ids)), range(run.first, run.last + 1), strict=True)
