"""What gRPC adds to HTTP/2: a status with a message at the end of each call, deadlines, and frames around messages."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import IntEnum
from types import MappingProxyType
from urllib.parse import unquote_to_bytes

__all__ = ["MESSAGE_LIMIT", "RESPONSE_LIMIT", "RpcError", "Status"]
__all__ += ["frame", "read_message", "read_status", "read_timeout", "timeout_field", "trailers_of"]

RESPONSE_LIMIT = 4 * 2**20
"""Bytes of the largest message that gRPC clients accept by default.  The public Statehouse client cannot raise this limit."""

MESSAGE_LIMIT = 4_000_000
"""Bytes of a request's message.  A value that was written with one request should fit into one response."""


class Status(IntEnum):
    """The codes with which a call can end."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


class RpcError(Exception):
    """A call that ended with another status than OK.  `fields` are what its trailers say besides."""

    def __init__(self, status: Status, message: str, fields: Mapping[str, str] = MappingProxyType({})) -> None:
        super().__init__(message)
        self.status = status
        self.message = message
        self.fields = fields


# -- status and message -------------------------------------------------------------------------------

_LONGEST = 4000
"""Bytes of a status message: other clients refuse trailers of more than 8 KiB."""

_UNSAFE = re.compile(rb"[^ -$&-~]")


def trailers_of(error: RpcError) -> list[tuple[bytes, bytes]]:
    """The fields that end a call with an error; the message is percent-encoded, since fields are ASCII."""
    text = error.message
    while len(message := _UNSAFE.sub(lambda found: b"%%%02X" % found.group()[0], text.encode("utf-8", "replace"))) > _LONGEST:
        text = f"{text[: len(text) // 2]}..."
    own = [(name.encode("ascii"), value.encode("ascii")) for name, value in error.fields.items()]
    return [(b"grpc-status", b"%d" % error.status), (b"grpc-message", message), *own]


def read_status(fields: Mapping[bytes, bytes]) -> RpcError | None:
    """The error that a call's last fields tell of; None if it went well."""
    code = fields.get(b"grpc-status", b"")
    if code == b"0":
        return None
    status = Status(int(code)) if code.isdigit() and int(code) in Status._value2member_map_ else Status.UNKNOWN
    message = unquote_to_bytes(fields.get(b"grpc-message", b"")).decode("utf-8", "replace")
    if not code:
        message = f"the answer has no status of gRPC, but HTTP status {fields.get(b':status', b'?').decode('latin-1')}"
    return RpcError(status, message, {name.decode("latin-1"): value.decode("latin-1") for name, value in fields.items()})


# -- deadlines ----------------------------------------------------------------------------------------

_UNITS = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}


def read_timeout(field: bytes) -> float | None:
    """Seconds that a `grpc-timeout` gives.

    Raises:
        RpcError: it is none.
    """
    if not field:
        return None
    digits, unit = field[:-1], field[-1:]
    if unit not in _UNITS or not digits.isdigit() or len(digits) > 8:
        raise RpcError(Status.INVALID_ARGUMENT, f"grpc-timeout is {field!r}, which is no time: up to 8 digits and one of HMSmun")
    return int(digits) * _UNITS[unit]


def timeout_field(seconds: float) -> bytes:
    """A time as `grpc-timeout`, in milliseconds where they fit."""
    milliseconds = max(int(seconds * 1000), 1)
    return b"%dm" % milliseconds if milliseconds < 10**8 else b"%dS" % min(milliseconds // 1000, 10**8 - 1)


# -- messages -----------------------------------------------------------------------------------------


def frame(message: bytes) -> bytes:
    """A message as it lies in the stream: not compressed, its length, and itself."""
    return b"\0" + len(message).to_bytes(4, "big") + message


def read_message(body: bytes | bytearray, limit: int, *, start: int = 0) -> tuple[bytes, int] | None:
    """The message that begins at `start`, and where it ends; None if it is not there as a whole yet.

    Raises:
        RpcError: it is too long, which its first five bytes tell, or compressed.
    """
    if len(body) < start + 5:
        return None
    if body[start]:
        reason = "the message is compressed: only grpc-encoding identity is understood here"
        raise RpcError(Status.UNIMPLEMENTED, reason, {"grpc-accept-encoding": "identity"})
    size = int.from_bytes(body[start + 1 : start + 5], "big")
    if size > limit:
        raise RpcError(Status.RESOURCE_EXHAUSTED, f"the message has {size} bytes, and {limit} are allowed")
    end = start + 5 + size
    return (bytes(body[start + 5 : end]), end) if len(body) >= end else None
