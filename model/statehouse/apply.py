"""The request `Apply`: a whole transaction at once, under an id that the client has chosen.

It belongs to a service beside the public one, which only our own client knows.  So it need not be a message of Protocol Buffers: it is
MessagePack, and its values are JSON text, as they are stored.  That takes a tenth of the time.

A value must be one that the public messages can hold as well, since others read it with them: numbers are doubles, and there is a limit to
how deeply objects are nested.  Text in which neither is in question is recognised as such, everything else is looked at.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, TypeAlias

import msgspec

from .grpc_status import RESPONSE_LIMIT
from .messages import Operation, ReplayEvent, encode
from .records import decode_value
from .transactions import TooLarge, check_number
from .values import MOST, MalformedError, as_read

__all__ = ["PATH", "Change", "check_readable", "decode_apply", "encode_apply", "encode_text"]

PATH = "/killpoint.statehouse.v1.Transactions/Apply"

Change: TypeAlias = tuple[str, str, str, bytes | None]
"""Namespace, agent id and key of a record, and its new value as JSON text; None for a delete."""

_encode_text = msgspec.json.Encoder().encode
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(tuple[str, list[Change]]).decode

_LONG_NUMBER = re.compile(rb"(?<![\d.])\d{16}")
"""A double holds all whole numbers of 15 digits."""

_WHOLE = 10**15

_SURELY_READABLE = RESPONSE_LIMIT - 32 * MOST
"""Bytes of a request whose values fit into a response in any case.  Protobuf adds less than 32 bytes to each value in an object."""

_FLAT = 30
"""Objects and lists that may lie within each other in any case."""


def encode_text(value: dict[str, Any]) -> bytes:
    """The JSON text of a value.

    Raises:
        MalformedError: it is no JSON object that others can read.
    """
    try:
        text = _encode_text(value)
        if decode_value(text) == value and not _is_doubtful(value, text):
            return text
    except (TypeError, ValueError, OverflowError, RecursionError):
        pass  # what is wrong is told below
    return _encode_text(as_read(value))


def _is_doubtful(value: dict[str, Any], text: bytes) -> bool:
    for inner in value.values():
        if type(inner) is not str and (type(inner) is not int or not -_WHOLE < inner < _WHOLE):
            break
    else:
        return len(value) > MOST
    return text.count(b"{") + text.count(b"[") > _FLAT or text.count(b",") >= MOST or _LONG_NUMBER.search(text) is not None


def check_readable(txn_id: str, key: str, value: dict[str, Any], request_size: int) -> None:
    """Refuse a write that the public client could not read back.

    A value can be larger in a response than in its request of `request_size` bytes.  For example, `1` takes eleven bytes in protobuf.

    Raises:
        TooLarge: a replay event with this write alone would exceed the client's limit.
    """
    if request_size > _SURELY_READABLE:
        largest = 2**64 - 1
        size = len(encode(ReplayEvent(txn_id, largest, [Operation(key, value, largest)]))) + 3  # for the field `continued`
        if size > RESPONSE_LIMIT:
            reason = f"the record {key!r:.60} would take {size} bytes in a response, and clients accept {RESPONSE_LIMIT}"
            raise TooLarge(f"{reason}: use several records")


def encode_apply(txn_id: str, changes: Sequence[Change]) -> bytes:
    """The request for these changes.

    Raises:
        MalformedError: a name is no text that UTF-8 can hold.
    """
    try:
        return _encode((txn_id, changes))
    except UnicodeEncodeError as error:
        raise MalformedError(f"{error.object!r:.60} is no text that UTF-8 can hold") from None


def decode_apply(data: bytes) -> tuple[str, list[Change]]:
    """The id and the changes in a request.

    Raises:
        MalformedError: it is none, or a value is no JSON object that others can read.
        TooLarge: there are too many changes, or one is too large for a response.
    """
    try:
        txn_id, changes = _decode(data)
        check_number(txn_id, len(changes))
        for change in changes:
            text = change[3]
            if text is not None:
                value = decode_value(text)
                if _is_doubtful(value, text):
                    as_read(value)
                check_readable(txn_id, change[2], value, len(data))
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise MalformedError(f"the request is no transaction: {error}") from None
    if not txn_id:
        raise MalformedError("the request is no transaction: it has no id")
    return txn_id, changes
