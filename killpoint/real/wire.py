"""The framing between the processes of a real run.

A frame is a 4-byte big-endian length followed by a pickle, so enums and frozen structs keep their types as in the simulator.  Unpickling
can run code, so a TCP connection must first present the run's secret, which only the supervisor's children receive.  A frame truncated by a
kill is dropped.
"""

import pickle
from collections.abc import Iterator
from socket import socket
from struct import Struct
from typing import Any

__all__ = ["LONGEST", "SECRET_SIZE", "FrameError", "PickleFrameDecoder", "frame", "receive"]

LONGEST = 1 << 28
"""The maximum frame size in bytes."""

SECRET_SIZE = 32
"""The size of the run's secret in bytes."""

_length = Struct(">I")


class FrameError(TypeError):
    """A value cannot be encoded as a frame, or a frame is too long."""


def frame(value: object) -> bytes:
    """Encode `value` as a frame.

    Raises:
        FrameError: The value cannot be pickled or is too large.
    """
    try:
        body = pickle.dumps(value, protocol=5)
    except Exception as error:
        hint = f"{error}: define its class at the top of a module"
        raise FrameError(f"cannot send this between the hosts of a real run: {hint}") from error
    if len(body) > LONGEST:
        raise FrameError(f"a frame of {len(body):,} bytes is longer than {LONGEST:,}")
    return _length.pack(len(body)) + body


class PickleFrameDecoder:
    """An incremental decoder that splits a byte stream into frames."""

    def __init__(self) -> None:
        self._bytes = bytearray()

    def feed(self, data: bytes | bytearray) -> Iterator[Any]:
        """Add `data` to the buffer and yield the value of each complete frame.

        Raises:
            FrameError: A frame's length exceeds `LONGEST`.
        """
        self._bytes += data
        while len(self._bytes) >= _length.size:
            (length,) = _length.unpack_from(self._bytes)
            if length > LONGEST:
                raise FrameError(f"a frame claims to have {length:,} bytes, but the limit is {LONGEST:,}")
            end = _length.size + length
            if len(self._bytes) < end:
                return
            body = bytes(memoryview(self._bytes)[_length.size : end])
            del self._bytes[:end]
            yield pickle.loads(body)  # noqa: S301  # the peer is authenticated


def receive(source: socket) -> Any:
    """Read one frame from a blocking socket and return its value.

    Raises:
        EOFError: The peer closed the connection.
    """
    (length,) = _length.unpack(_read_exactly(source, _length.size))
    return pickle.loads(_read_exactly(source, length))  # noqa: S301  # sent by the supervisor


def _read_exactly(source: socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        piece = source.recv(size - len(data))
        if not piece:
            raise EOFError("the supervisor closed the connection")
        data += piece
    return data
