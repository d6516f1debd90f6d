"""The framing and value encoding of service connections.

A frame is a 4-byte big-endian length followed by that many bytes.  A value is msgpack: None, booleans, numbers, strings, bytes and tuples
of them.  Decoding never runs code.  Members may also exchange structs through a `Dialect`, as msgpack extension type 1.

A frame's length is checked before its body is awaited, so an unauthenticated peer cannot claim gigabytes.  The limits are `GREETING`,
`REQUEST` and `LONGEST`.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Protocol

import msgspec

from ...properties.history import Value

__all__ = ["GREETING", "LONGEST", "REQUEST", "Dialect", "Frames", "WireError", "decode", "encode", "frame"]

GREETING = 4096
"""The maximum frame size in bytes for a listener's handshake messages."""

REQUEST = 1 << 21
"""The maximum size of a client request in bytes (2 MiB)."""

LONGEST = 1 << 28
"""The maximum size of an answer, or of a message between members, in bytes (256 MiB)."""

MAX_DEPTH = 32
"""The maximum nesting depth of tuples."""

_STRUCTS = 1
_length = Struct(">I")


class WireError(ValueError):
    """Received bytes are not a valid frame or value, or a value cannot be encoded."""


class Dialect(Protocol):
    """A codec for the structs that members exchange in addition to plain values."""

    def can_encode(self, body: Value) -> bool:
        """Return True if `encode` supports `body`."""
        ...

    def encode(self, body: Value) -> bytes:
        """Encode a struct."""
        ...

    def decode(self, data: bytes) -> Value:
        """Decode a struct.  Raise `ValueError` if `data` is invalid."""
        ...


_pack = msgspec.msgpack.Encoder().encode


def encode(value: Value, dialect: Dialect | None = None) -> bytes:
    """Encode a value as msgpack.

    Raises:
        WireError: The value contains an unsupported type.
    """
    try:
        if dialect is not None and dialect.can_encode(value):
            return _pack(msgspec.msgpack.Ext(_STRUCTS, dialect.encode(value)))
        return _pack(value)
    except (TypeError, OverflowError, msgspec.MsgspecError) as error:
        raise WireError(f"this cannot be sent to another process: {error}") from error


def decode(data: bytes, dialect: Dialect | None = None) -> Value:
    """Decode a value, converting arrays to tuples.

    Raises:
        WireError: `data` is not a valid value.
    """
    try:
        value = msgspec.msgpack.decode(data)
        if type(value) is msgspec.msgpack.Ext and value.code == _STRUCTS and dialect is not None:
            return dialect.decode(bytes(value.data))
        return _freeze_value(value, MAX_DEPTH)
    except WireError:
        raise
    except (ValueError, RecursionError, msgspec.MsgspecError) as error:
        raise WireError(f"not a value: {error}") from error


def _freeze_value(value: Value, depth: int) -> Value:
    if type(value) is list:
        if not depth:
            raise WireError(f"not a value: arrays are nested more than {MAX_DEPTH} deep")
        return tuple([_freeze_value(item, depth - 1) if type(item) not in _SCALARS else item for item in value])
    if value is None or type(value) in _SCALARS:
        return value
    raise WireError(f"not a value: it holds a {type(value).__name__}")


_SCALARS = frozenset({bool, int, float, str, bytes, type(None)})


def frame(body: bytes) -> bytes:
    """Prefix `body` with its length.

    Raises:
        WireError: `body` is longer than `LONGEST`.
    """
    if len(body) > LONGEST:
        raise WireError(f"a message of {len(body):,} bytes exceeds the frame limit of {LONGEST:,} bytes")
    return _length.pack(len(body)) + body


class Frames:
    """An incremental decoder that splits a byte stream into frames of at most `limit` bytes.  The limit may change between frames."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self._bytes = bytearray()

    def feed(self, data: bytes | bytearray) -> None:
        """Add received bytes to the buffer."""
        self._bytes += data

    def pop_frame(self) -> bytes | None:
        """Remove and return the next complete frame, or None if more bytes are needed.

        Raises:
            WireError: The frame's length exceeds `limit`.
        """
        if len(self._bytes) < _length.size:
            return None
        (length,) = _length.unpack_from(self._bytes)
        if length > self.limit:
            raise WireError(f"a frame of {length:,} bytes was announced, but only {self.limit:,} are allowed here")
        end = _length.size + length
        if len(self._bytes) < end:
            return None
        body = bytes(memoryview(self._bytes)[_length.size : end])
        del self._bytes[:end]
        return body

    def __iter__(self) -> Iterator[bytes]:
        """Iterate over the complete frames in the buffer, removing them."""
        return iter(self.pop_frame, None)
