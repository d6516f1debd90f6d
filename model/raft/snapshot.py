"""Snapshots, which replace a prefix of the log with the state that it produces.

The encoding is the same on disk, on the network and in a backup::

    magic and version   4 bytes   b"KSN" and 1
    checksum            4 bytes   CRC-32 of the rest, little endian
    content             msgpack array of the fields

A snapshot includes the session table.  Otherwise a request retried after compaction would take effect twice.
"""

import struct
from zlib import crc32

import msgspec

from ...properties.history import Value
from .entries import decode_value, encode_value

__all__ = ["SessionRow", "Snapshot"]

VERSION = 1
MARK = b"KSN"
_CHECKSUM = struct.Struct("<I")
_BODY = len(MARK) + 1 + _CHECKSUM.size

type SessionRow = tuple[str, int, Value]
"""A client's name, a request number and the request's result."""


class _SnapshotContent(msgspec.Struct, frozen=True, array_like=True):
    index: int
    term: int
    chain: str
    members: tuple[str, ...]
    sessions: bytes
    data: bytes


class Snapshot(msgspec.Struct, frozen=True):
    """The replicated state after the entry at (`index`, `term`).

    Attributes:
        chain: The hash of the log up to that entry.
        members: The membership at that entry.
        sessions: The results of client requests in the order applied.  They must be plain values.
        data: The state machine's own serialized state.
    """

    index: int
    term: int
    chain: str
    members: tuple[str, ...]
    sessions: tuple[SessionRow, ...]
    data: bytes

    def encode(self) -> bytes:
        """Encode the snapshot.  Equal snapshots give equal bytes.

        Raises:
            TypeError: msgspec cannot encode the result of a client request.
        """
        sessions = encode_value(self.sessions)
        body = encode_value(_SnapshotContent(self.index, self.term, self.chain, self.members, sessions, self.data))
        return MARK + bytes([VERSION]) + _CHECKSUM.pack(crc32(body)) + body

    @classmethod
    def decode(cls, data: bytes) -> Snapshot:
        """Decode the output of `encode`.

        Raises:
            ValueError: `data` is damaged, has a newer version or is not a snapshot.
        """
        if not data.startswith(MARK) or len(data) < _BODY:
            raise ValueError(f"these {len(data)} bytes are not a snapshot: the header is missing or incomplete")
        if data[len(MARK)] != VERSION:
            found = data[len(MARK)]
            raise ValueError(
                f"the snapshot has version {found} of the format, but this program reads version {VERSION}: use a newer Killpoint"
            )
        body = memoryview(data)[_BODY:]
        if _CHECKSUM.unpack_from(data, _BODY - _CHECKSUM.size) != (crc32(body),):
            raise ValueError("the snapshot is damaged: its checksum does not match its content")
        try:
            content = _decode_content(body)
            sessions = tuple(_check_session_row(row) for row in _check_session_rows(decode_value(content.sessions)))
        except (ValueError, RecursionError) as error:
            raise ValueError(f"the snapshot has a valid checksum but invalid content: {error}") from error
        return cls(content.index, content.term, content.chain, content.members, sessions, content.data)


_decode_content = msgspec.msgpack.Decoder(_SnapshotContent).decode


def _check_session_rows(value: Value) -> tuple[Value, ...]:
    if not isinstance(value, tuple):
        raise ValueError("its session table is not a list of rows")  # noqa: TRY004  # bad data, not a wrong call
    return value


def _check_session_row(value: Value) -> SessionRow:
    match value:
        case (str(client), int(number), result):
            return client, number, result
    raise ValueError(f"its session table has the row {value!r}, which is not (client, number, result)")
