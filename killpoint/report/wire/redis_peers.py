"""Decode the two streams that only Redis servers use: the replication stream, and the bus of Redis Cluster."""

import struct
from collections.abc import Sequence
from typing import NamedTuple

from .exchanges import Decoder, Exchange, Stream
from .resp import parse_value

__all__ = ["BusDecoder", "ReplicationReader"]

_BUS_HEADER = struct.Struct("!4sI4xH")
_BUS_TYPES = (
    *("PING", "PONG", "MEET", "FAIL", "PUBLISH", "FAILOVER_AUTH_REQUEST", "FAILOVER_AUTH_ACK"),
    *("UPDATE", "MFSTART", "MODULE", "PUBLISHSHARD"),
)
_ROUTINE = ("PING", "PONG", "PUBLISH", "PUBLISHSHARD", "MODULE")
_LIGHT_HEADER = 0x8000
"""Valkey's flag in the type of a message."""


class Part(NamedTuple):
    """The next `size` bytes of a replication stream.  `words` holds a replicated command."""

    size: int
    name: str
    words: Sequence[bytes] = ()


class ReplicationReader:
    """A reader of the data that follows the reply to PSYNC: perhaps a snapshot, and then commands.

    A snapshot has either a length or an end mark.  It is read piece by piece, because it can be of any size.
    """

    def __init__(self) -> None:
        self._remaining = 0
        self._end_mark = b""
        self._tail = b""

    def read(self, buffer: bytearray) -> Part | None:
        """Return the part at the start of `buffer`, or None if it is incomplete.  The caller must remove the part.

        Raises:
            ValueError: The data is malformed.
        """
        if self._remaining or self._end_mark:
            return Part(self._read_snapshot(buffer), "snapshot")
        if buffer[:1] == b"\n":
            return Part(1, "keepalive")
        if buffer[:1] == b"$":
            return self._read_header(buffer)
        parsed = parse_value(buffer)
        if parsed is None:
            return None
        return Part(parsed[1], "replication", [item.data for item in parsed[0].items])

    def _read_header(self, buffer: bytearray) -> Part | None:
        end = buffer.find(b"\r\n")
        if end < 0:
            return None
        header = bytes(buffer[1:end])
        if header.startswith(b"EOF:"):
            self._end_mark = header.removeprefix(b"EOF:")
        elif header.isdigit():
            self._remaining = int(header)
        return Part(end + 2, "snapshot")

    def _read_snapshot(self, buffer: bytearray) -> int:
        if self._remaining:
            size = min(self._remaining, len(buffer))
            self._remaining -= size
            return size
        data = self._tail + bytes(buffer)
        place = data.find(self._end_mark)
        if place < 0:
            self._tail = data[-len(self._end_mark) :]
            return len(buffer)
        size = place + len(self._end_mark) - len(self._tail)
        self._end_mark = self._tail = b""
        return size


class BusDecoder(Decoder):
    """A decoder of one connection of Redis Cluster's bus.  It reads only the type of each message."""

    def _read_request(self) -> bool:
        return self._read_message(self.requests)

    def _read_reply(self) -> bool:
        return self._read_message(self.replies)

    def _read_message(self, stream: Stream) -> bool:
        if len(stream.buffer) < _BUS_HEADER.size:
            return False
        signature, size, number = _BUS_HEADER.unpack_from(stream.buffer)
        if signature != b"RCmb" or size < _BUS_HEADER.size:
            raise ValueError("not a message of the bus")
        if len(stream.buffer) < size:
            return False
        number &= ~_LIGHT_HEADER
        name = _BUS_TYPES[number] if number < len(_BUS_TYPES) else "message"
        text = f"cluster {name}"
        exchange = Exchange(text, text, "request" if stream is self.requests else "push", result=text, internal=True)
        exchange.setup = name in _ROUTINE
        stream.consume(size, self.add(exchange))
        return True
