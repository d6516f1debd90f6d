"""The `Apply` request, which commits a whole transaction in one call under an id that the client chooses.

Only Killpoint's client uses this request, so it need not be protobuf.  It is MessagePack, with values as JSON text in their stored form.
That takes a tenth of the time.

Other clients read the values through the public messages, in which numbers are doubles and nesting is limited.  A quick check accepts
values that are clearly within those limits.  All other values are checked in full.
"""

import re
from collections.abc import Sequence
from typing import Any

import msgspec

from .grpc_status import RESPONSE_LIMIT
from .messages import Operation, ReplayEvent, encode
from .records import MAX_DEPTH, decode_value
from .transactions import TooLarge, check_number
from .values import MOST, MalformedError, UnparsableError, round_trip_value

__all__ = ["PATH", "Change", "check_readable", "decode_apply", "encode_apply", "encode_text"]

PATH = "/killpoint.statehouse.v1.Transactions/Apply"

type Change = tuple[str, str, str, bytes | None]
"""A record's namespace, agent id and key, and its new value as JSON text or None for a delete."""

_encode_text = msgspec.json.Encoder().encode
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(tuple[str, list[Change]]).decode

_LONG_NUMBER = re.compile(rb"(?<![\d.])\d{16}")
"""Matches numbers of 16 or more digits.  A double represents every shorter integer exactly."""

_WHOLE = 10**15

_SURELY_READABLE = RESPONSE_LIMIT - 32 * MOST
"""Request size in bytes up to which every value fits into a response.  Protobuf adds less than 32 bytes to each value in an object."""

_FLAT = 30
"""A nesting depth of objects and lists that is always allowed."""


def encode_text(value: dict[str, Any]) -> bytes:
    """Encode a value as JSON text.

    Raises:
        MalformedError: The value is not a JSON object that the public messages can hold.
    """
    try:
        text = _encode_text(value)
        if decode_value(text) == value and not _is_doubtful(value, text):
            return text
    except TypeError, ValueError, OverflowError, RecursionError:
        pass  # `round_trip_value` below raises the precise error
    return _encode_text(round_trip_value(value))


def _is_doubtful(value: dict[str, Any], text: bytes) -> bool:
    for inner in value.values():
        if type(inner) is not str and (type(inner) is not int or not -_WHOLE < inner < _WHOLE):
            break
    else:
        return len(value) > MOST
    return _count_containers(text) > _FLAT or text.count(b",") >= MOST or _LONG_NUMBER.search(text) is not None


def _count_containers(text: bytes) -> int:
    """Return an upper bound on the number of objects and lists in JSON text."""
    return text.count(b"{") + text.count(b"[")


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
    """Encode an `Apply` request.

    Raises:
        MalformedError: A name cannot be encoded as UTF-8.
    """
    try:
        return _encode((txn_id, changes))
    except UnicodeEncodeError as error:
        raise MalformedError(f"{error.object!r:.60} is not a string that UTF-8 can encode") from None


def decode_apply(data: bytes) -> tuple[str, list[Change]]:
    """Decode an `Apply` request into its transaction id and its changes.

    Raises:
        MalformedError: The request is invalid, or a value is not a JSON object that the public messages can hold.
        TooLarge: There are too many changes, or one is too large for a response.
    """
    try:
        txn_id, changes = _decode(data)
        check_number(txn_id, len(changes))
        for place, change in enumerate(changes):
            text = change[3]
            if text is not None:
                value = decode_value(text)
                if _is_doubtful(value, text):
                    round_trip_value(value)
                check_readable(txn_id, change[2], value, len(data))
                if len(text) > 2 * MAX_DEPTH and _count_containers(text) > MAX_DEPTH:
                    # A repeated name hides its first member from the checks, and that member may be too deep for a later read.
                    changes[place] = (*change[:3], _encode_text(value))
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise UnparsableError(f"the request is not a valid transaction: {error}") from None
    if not txn_id:
        raise MalformedError("the request is not a valid transaction: it has no id")
    return txn_id, changes
