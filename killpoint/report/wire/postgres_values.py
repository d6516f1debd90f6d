"""Format PostgreSQL's text and binary values as SQL literals."""

import re
import struct
from array import array
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta
from decimal import Decimal
from uuid import UUID

from ...properties._secrets.masking import mask_bytes
from .text import abbreviate, format_bytes

__all__ = ["format_value"]

_BOOL, _BYTEA = 16, 17
_TEXT_TYPES = frozenset({18, 19, 25, 1042, 1043})
_ARRAY_TYPES = frozenset({199, 1000, 1001, 1003, 1005, 1007, 1009, 1015, 1016, 1021, 1022, 1028, 1115, 1182, 1185, 1231, 2951, 3807})
_NUMBER = re.compile(r"-?(?:0|[1-9]\d*)(?:\.\d+)?(?:e[+-]?\d+)?")
_EPOCH = datetime(2000, 1, 1)  # noqa: DTZ001  # the origin of timestamps with and without a time zone
_SHOWN_ITEMS = 8
_NEGATIVE = 0x4000


def format_value(data: bytes | None, oid: int, *, binary: bool) -> str:
    """Return a short literal for a value of the type `oid`, which is 0 if it is unknown."""
    if data is None:
        return "NULL"
    if binary:
        return _format_binary(data, oid)
    text = format_bytes(data)
    if oid == _BOOL:
        return {"t": "true", "f": "false"}.get(text, text)
    if oid not in _TEXT_TYPES and _NUMBER.fullmatch(text):
        return text
    return _quote(text)


def _quote(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def _format_binary(data: bytes, oid: int) -> str:
    with suppress(ValueError, ArithmeticError, struct.error):  # infinite dates and malformed values are shown as bytes
        if oid in _ARRAY_TYPES:
            return _format_array(data)
        if oid in _BINARY_FORMATS:
            return _BINARY_FORMATS[oid](data)
    if oid == _BYTEA or b"\0" in data:
        return _quote(abbreviate(f"\\x{mask_bytes(data)[:64].hex()}", 40))
    return _quote(format_bytes(data))


def _format_array(data: bytes) -> str:
    """Format the first items of an array, whatever its dimensions."""
    dimensions, _, oid = struct.unpack_from("!IiI", data)
    if oid in _ARRAY_TYPES:
        raise ValueError("the items of an array are not arrays")
    offset = 12 + 8 * dimensions
    items: list[str] = []
    while offset < len(data) and len(items) < _SHOWN_ITEMS:
        (size,) = struct.unpack_from("!i", data, offset)
        offset += 4
        items.append("NULL" if size < 0 else _format_binary(data[offset : offset + size], oid))
        offset += max(size, 0)
    if offset < len(data):
        items.append("\u2026")
    return f"ARRAY[{', '.join(items)}]"


def _format_numeric(data: bytes) -> str:
    count, weight, sign, scale = struct.unpack_from("!HhHH", data)
    if sign not in (0, _NEGATIVE):
        return {0xD000: "'Infinity'", 0xF000: "'-Infinity'"}.get(sign, "'NaN'")
    digits = "".join(f"{digit:04}" for digit in struct.unpack_from(f"!{count}H", data, 8))
    number = Decimal(f"{'-' if sign else ''}0{digits}e{4 * (weight + 1 - count)}")
    return abbreviate(f"{number:.{scale}f}", 40)


def _format_integer(data: bytes) -> str:
    if len(data) not in (2, 4, 8):
        raise ValueError("an integer has 2, 4 or 8 bytes")
    return str(int.from_bytes(data, signed=True))


def _format_real(data: bytes) -> str:
    """Format a 32-bit float with the fewest digits that identify it.  Nine always do."""
    (number,) = struct.unpack("!f", data)
    for digits in (6, 7, 8):
        text = f"{number:.{digits}g}"
        if array("f", [float(text)])[0] == number:
            return text
    return f"{number:.9g}"


def _read_timestamp(data: bytes) -> datetime:
    return _EPOCH + timedelta(microseconds=struct.unpack("!q", data)[0])


def _format_interval(data: bytes) -> str:
    microseconds, days, months = struct.unpack("!qii", data)
    amounts = {"months": months, "days": days, "seconds": Decimal(microseconds) / 10**6}
    return _quote(" ".join(f"{amount} {unit}" for unit, amount in amounts.items() if amount) or "0 seconds")


_BINARY_FORMATS: dict[int, Callable[[bytes], str]] = {
    _BOOL: lambda data: "true" if any(data) else "false",
    20: _format_integer,
    21: _format_integer,
    23: _format_integer,
    26: lambda data: str(struct.unpack("!I", data)[0]),  # oid
    28: lambda data: str(struct.unpack("!I", data)[0]),  # xid
    700: _format_real,
    701: lambda data: repr(struct.unpack("!d", data)[0]),
    1082: lambda data: f"'{(_EPOCH + timedelta(days=struct.unpack('!i', data)[0])).date()}'",
    1083: lambda data: f"'{_read_timestamp(data).time()}'",
    1114: lambda data: f"'{_read_timestamp(data)}'",
    1184: lambda data: f"'{_read_timestamp(data)}+00'",
    1186: _format_interval,
    1700: _format_numeric,
    2950: lambda data: f"'{UUID(bytes=data)}'",
    3802: lambda data: _quote(format_bytes(data[1:])),  # jsonb starts with a version
}
