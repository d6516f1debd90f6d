"""The gRPC layer on top of HTTP/2: status trailers, deadlines and message framing."""

import re
from collections.abc import Mapping
from enum import IntEnum
from urllib.parse import unquote_to_bytes

__all__ = ["MESSAGE_LIMIT", "RESPONSE_LIMIT", "RpcError", "Status"]
__all__ += ["build_trailers", "describe_http_response", "frame", "is_foreign_response"]
__all__ += ["read_message", "read_status", "read_timeout"]

RESPONSE_LIMIT = 4 * 2**20
"""Bytes of the largest message that gRPC clients accept by default.  The public Statehouse client cannot raise this limit."""

MESSAGE_LIMIT = 4_000_000
"""Maximum size in bytes of a request message.  A value written with one request should fit into one response."""


class Status(IntEnum):
    """The gRPC status codes."""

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
    """A call ended with a status other than OK.  `fields` holds additional trailers."""

    def __init__(self, status: Status, message: str, fields: Mapping[str, str] = frozendict()) -> None:
        super().__init__(message)
        self.status = status
        self.message = message
        self.fields = fields


# -- status and message -------------------------------------------------------------------------------

_LONGEST = 4000
"""Maximum size in bytes of a status message.  Other clients reject trailers above 8 KiB."""

_UNSAFE = re.compile(rb"[^ -$&-~]")


def build_trailers(error: RpcError) -> list[tuple[bytes, bytes]]:
    """Return the trailers that end a call with `error`.  The message is percent-encoded, because trailers are ASCII."""
    text = error.message
    while len(message := _UNSAFE.sub(lambda found: b"%%%02X" % found.group()[0], text.encode("utf-8", "replace"))) > _LONGEST:
        text = f"{text[: len(text) // 2]}..."
    own = [(name.encode("ascii"), value.encode("ascii")) for name, value in error.fields.items()]
    return [(b"grpc-status", b"%d" % error.status), (b"grpc-message", message), *own]


_HTTP_STATUSES = {
    b"400": Status.INTERNAL,
    b"401": Status.UNAUTHENTICATED,
    b"403": Status.PERMISSION_DENIED,
    b"404": Status.UNIMPLEMENTED,
    b"429": Status.UNAVAILABLE,
    b"502": Status.UNAVAILABLE,
    b"503": Status.UNAVAILABLE,
    b"504": Status.UNAVAILABLE,
}
"""The status of a response that has only an HTTP status, from gRPC's `http-grpc-status-mapping.md`.  Any other is UNKNOWN."""


def read_status(fields: Mapping[bytes, bytes]) -> RpcError | None:
    """Return the error in a call's trailers, or None if the status is OK."""
    code = fields.get(b"grpc-status", b"")
    if code == b"0":
        return None
    if not code:
        return describe_http_response(fields)
    status = Status(int(code)) if code.isdigit() and int(code) in Status._value2member_map_ else Status.UNKNOWN
    message = unquote_to_bytes(fields.get(b"grpc-message", b"")).decode("utf-8", "replace")
    return RpcError(status, message, {name.decode("latin-1"): value.decode("latin-1") for name, value in fields.items()})


def describe_http_response(fields: Mapping[bytes, bytes]) -> RpcError:
    """Return the error for a response that is not gRPC's, such as the error page of a proxy."""
    code = fields.get(b":status", b"?")
    message = f"the response has no gRPC status, only HTTP status {code.decode('latin-1')}"
    return RpcError(_HTTP_STATUSES.get(code, Status.UNKNOWN), message)


def is_foreign_response(fields: Mapping[bytes, bytes]) -> bool:
    """Return whether the headers of a response announce a body that is not gRPC messages.  An interim response has no body."""
    code = fields.get(b":status", b"")
    if code.startswith(b"1"):
        return False
    return code != b"200" or not fields.get(b"content-type", b"").startswith(b"application/grpc")


# -- deadlines ----------------------------------------------------------------------------------------

_UNITS = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}


def read_timeout(field: bytes) -> float | None:
    """Parse a `grpc-timeout` header into seconds.  Return None if it is empty.

    Raises:
        RpcError: The header is malformed.
    """
    if not field:
        return None
    digits, unit = field[:-1], field[-1:]
    if unit not in _UNITS or not digits.isdigit() or len(digits) > 8:
        raise RpcError(Status.INTERNAL, f"grpc-timeout is {field!r}, but must be up to 8 digits and one of H, M, S, m, u, n")
    return int(digits) * _UNITS[unit]


# -- messages -----------------------------------------------------------------------------------------


def frame(message: bytes) -> bytes:
    """Prefix a message with the flag for "not compressed" and its length."""
    return b"\0" + len(message).to_bytes(4, "big") + message


def read_message(body: bytes | bytearray, limit: int, *, start: int = 0) -> tuple[bytes, int] | None:
    """Return the message at offset `start` and its end offset, or None if it is incomplete.

    Raises:
        RpcError: The five-byte prefix shows that the message is compressed or exceeds `limit`.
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
