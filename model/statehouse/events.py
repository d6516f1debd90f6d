"""The encoding of the event log's records and archives.

Each log record is one transaction.  An archive has three records in the frames of `wal.framing`: an `ArchiveHead`, the transaction ids, and
the transactions.  All are MessagePack, and the last two are compressed.
"""

from collections.abc import Iterator, Sequence
from compression import zstd
from contextlib import suppress
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import BinaryIO

import msgspec

from ..wal.framing import Ending, check_frame, encode, scan
from .records import Agent, Operation, Transaction
from .storage import BATCH_BYTES

__all__ = [
    "Archive",
    "ArchiveHead",
    "LargeArchive",
    "check_format",
    "compress",
    "decode_operations",
    "decode_transactions",
    "decompress",
    "encode_archive",
    "pack",
]

VERSION = 1
ARCHIVE = "statehouse history"
_ZSTANDARD_HEADER = 18


class ArchiveHead(msgspec.Struct, frozen=True, array_like=True):
    """The first record of an archive.  It holds transactions `first` to `last`, which wrote to the records of `agents`."""

    format: str
    version: int
    first: int
    last: int
    agents: tuple[Agent, ...]


pack = msgspec.msgpack.Encoder().encode
_decode_transactions = msgspec.msgpack.Decoder(list[Transaction]).decode
_decode_transaction = msgspec.msgpack.Decoder(Transaction).decode
decode_operations = msgspec.msgpack.Decoder(tuple[Operation, ...]).decode
_decode_archive_head = msgspec.msgpack.Decoder(ArchiveHead).decode
_decode_ids = msgspec.msgpack.Decoder(list[str]).decode


def decode_transactions(records: Sequence[bytes | memoryview]) -> list[Transaction]:
    """Decode log records into transactions.  One call for all records takes half as long as one call each, but copies them.

    Raises:
        ValueError: A record cannot be decoded.  The message gives its position.
    """
    if sum(map(len, records)) <= 2 * BATCH_BYTES:  # a batch of small records ends just above `BATCH_BYTES`
        with suppress(ValueError):  # the loop below finds the record
            return _decode_transactions(b"".join((b"\xdd", len(records).to_bytes(4, "big"), *records)))  # a MessagePack array
    transactions = []
    for number, record in enumerate(records, 1):
        try:
            transactions.append(_decode_transaction(record))
        except ValueError as error:
            raise ValueError(f"record {number}: {error}") from None
    return transactions


def encode_archive(transactions: Sequence[Transaction]) -> bytes:
    """Encode consecutive transactions as an archive file."""
    agents = sorted({(item.namespace, item.agent_id) for transaction in transactions for item in transaction.operations})
    head = ArchiveHead(ARCHIVE, VERSION, transactions[0].commit_ts, transactions[-1].commit_ts, tuple(agents))
    ids = compress(pack([transaction.txn_id for transaction in transactions]))
    data = b""
    for number, record in enumerate((pack(head), ids, compress(pack(transactions)))):
        data += encode(record, number, len(data))
    return data


class Archive:
    """A parsed archive that must hold transactions `first` to `last`.

    Raises:
        ValueError: The data is damaged, or is not that archive.
    """

    def __init__(self, data: bytes, first: int, last: int) -> None:
        found = scan(data)
        if found.ending is not Ending.CLEAN or len(found.records) != 3:
            raise ValueError(found.reason or "it is incomplete")
        head, self._ids, self._transactions = found.records
        self._read_head(head, first, last)

    def _read_head(self, head: bytes, first: int, last: int) -> None:
        self.head = _decode_archive_head(head)
        check_format(self.head.format, self.head.version, ARCHIVE)
        if (self.head.first, self.head.last) != (first, last):
            raise ValueError(f"it has events {self.head.first} to {self.head.last}, but should have {first} to {last}")

    def ids(self) -> list[str]:
        """Return the transaction ids in order."""
        return _decode_ids(decompress(self._ids))

    def transactions(self) -> list[Transaction]:
        """Return the transactions in order."""
        return [transaction for batch in self.read_batches() for transaction in batch]

    def read_size(self) -> int:
        """Return the size in bytes of the decompressed transactions."""
        with self._open_transactions() as file:
            try:
                return zstd.get_frame_info(file.read(_ZSTANDARD_HEADER)).decompressed_size or 0
            except zstd.ZstdError as error:
                raise ValueError(f"it cannot be decompressed: {error}") from error

    def read_batches(self) -> Iterator[list[Transaction]]:
        """Yield the transactions in order, without decompressing much more than `BATCH_BYTES` at once."""
        with self._open_transactions() as file:
            if self.read_size() <= BATCH_BYTES:
                yield _decode_transactions(decompress(file.read()))
                return
            try:
                yield from self._split_array(iter(partial(zstd.ZstdFile(file).read, 2**20), b""))
            except (zstd.ZstdError, EOFError) as error:
                raise ValueError(f"it cannot be decompressed: {error}") from error

    def _open_transactions(self) -> BinaryIO:
        return BytesIO(self._transactions)

    def _split_array(self, parts: Iterator[bytes]) -> Iterator[list[Transaction]]:
        """Decode the array of transactions from its consecutive parts.

        msgspec has no incremental decoder.  So search for the number and the id with which the next transaction starts.  A match inside a
        transaction does no harm, because a truncated MessagePack value never decodes.
        """
        ids = self.ids()
        header_size = len(pack([None] * len(ids))) - len(ids)
        buffer = bytearray(next(parts, b"")[header_size:])
        batch: list[Transaction] = []
        for commit_ts, txn_id in enumerate(ids[1:], self.head.first + 1):
            opening = pack(Transaction(commit_ts, txn_id, ()))[:-1]
            searched = 0
            while (transaction := _pop_transaction(buffer, opening, searched)) is None:
                if batch:
                    yield batch
                    batch = []
                searched = max(len(buffer) - len(opening), 0)
                part = next(parts, None)
                if part is None:
                    raise ValueError(f"it lacks event {commit_ts}")
                buffer += part
            batch.append(transaction)
        yield [*batch, _decode_transaction(b"".join((buffer, *parts)))]


class LargeArchive(Archive):
    """An archive whose compressed transactions stay in its file."""

    def __init__(self, path: Path, first: int, last: int) -> None:
        self._path = path
        with path.open("rb") as file:
            places = [check_frame(file, sequence) for sequence in range(3)]
            if file.read(1):
                raise ValueError("it has bytes after its last record")
            records = []
            for offset, length in places[:2]:
                file.seek(offset)
                records.append(file.read(length))
        head, self._ids = records
        self._offset = places[2][0]
        self._read_head(head, first, last)

    def _open_transactions(self) -> BinaryIO:
        file = self._path.open("rb")
        file.seek(self._offset)
        return file


def _pop_transaction(buffer: bytearray, following: bytes, start: int) -> Transaction | None:
    """Remove and return the first transaction of `buffer`, if the bytes `following` come right after it and not before offset `start`."""
    while (end := buffer.find(following, start)) >= 0:
        try:
            with memoryview(buffer)[:end] as view:
                transaction = _decode_transaction(view)
        except msgspec.DecodeError:
            start = end + 1
        else:
            del buffer[:end]
            return transaction
    return None


def compress(data: bytes) -> bytes:
    """Return one Zstandard frame, which states the size of its content."""
    return zstd.compress(data, level=1)


def decompress(data: bytes) -> bytes:
    """Decompress one Zstandard frame, or raise ValueError."""
    try:
        return zstd.decompress(data)
    except zstd.ZstdError as error:
        raise ValueError(f"it cannot be decompressed: {error}") from error


def check_format(name: str, version: int, expected: str) -> None:
    """Check the format name and version of stored content.

    Raises:
        ValueError: The name is not `expected`, or the version is unsupported.
    """
    if name != expected:
        raise ValueError(f"its format is {name[:40]!r}, not {expected!r}")
    if version != VERSION:
        raise ValueError(f"it has version {version} of the format, but this program reads version {VERSION}: use a newer Killpoint")
