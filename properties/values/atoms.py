"""The values without parts that JSON cannot hold.  A file has each as a tag and a string, such as `{"$bytes": "00ff"}`."""

from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from functools import partial
from ipaddress import IPv4Address, IPv6Address
from pathlib import PosixPath, PurePosixPath
from typing import Any, NamedTuple
from uuid import UUID
lazy from zoneinfo import ZoneInfo

from msgspec import UNSET, UnsetType

__all__ = ["ATOMS", "PARSERS"]

_MOST_DIGITS = 1000
"""The limit for decimal integers, whose parsing takes quadratic time.  Longer integers are hexadecimal."""

_DECIMAL_LIMIT = 10 ** (_MOST_DIGITS - 1)
_LONGEST_RATIO = 100_000


class Atom(NamedTuple):
    """The tag of a type, and its conversions to and from a string."""

    tag: str
    format: Callable[[Any], str]
    parse: Callable[[str], object]


def _format_integer(number: int) -> str:
    return str(number) if abs(number) < _DECIMAL_LIMIT else hex(number)


def _parse_integer(text: str) -> int:
    if text.startswith(("0x", "-0x")):
        return int(text, 16)
    if len(text) > _MOST_DIGITS:
        raise ValueError(f"an integer has more than {_MOST_DIGITS} digits")
    return int(text)


def _parse_float(text: str) -> float:
    if text not in ("inf", "-inf", "nan"):
        raise ValueError("$float must be inf, -inf or nan")
    return float(text)


def _format_ratio(ratio: Fraction) -> str:
    return f"{_format_integer(ratio.numerator)}/{_format_integer(ratio.denominator)}".removesuffix("/1")


def _parse_ratio(text: str) -> Fraction:
    if len(text) > _LONGEST_RATIO:  # reducing a fraction takes quadratic time
        raise ValueError(f"a ratio has more than {_LONGEST_RATIO:,} digits")
    numerator, slash, denominator = text.partition("/")
    if not slash:
        return Fraction(_parse_integer(numerator))
    if not _parse_integer(denominator):
        raise ValueError("a ratio's denominator cannot be 0")
    return Fraction(_parse_integer(numerator), _parse_integer(denominator))


def _format_moment(moment: datetime | time) -> str:
    """Return ISO 8601 text.  A mark for a repeated hour and the name of the zone follow if they are needed."""
    fold = " fold" if moment.fold else ""
    zone: Any = moment.tzinfo
    if zone is None:
        return moment.isoformat() + fold
    if type(zone).__module__.startswith("zoneinfo") and zone.key:
        return f"{moment.replace(tzinfo=None).isoformat()}{fold} in {zone.key}"
    offset = zone.utcoffset(None)
    if offset is None:
        raise ValueError("its time zone must be a fixed offset or a named ZoneInfo")
    name = zone.tzname(None)
    if name in (None, timezone(offset).tzname(None)):
        return moment.isoformat() + fold
    return f"{moment.isoformat()}{fold} in {name}"


def _parse_moment(kind: type[datetime | time], text: str) -> datetime | time:
    text, has_zone, name = text.partition(" in ")
    moment = kind.fromisoformat(text.removesuffix(" fold")).replace(fold=int(text.endswith(" fold")))
    if not has_zone:
        return moment
    offset = moment.utcoffset()
    if offset is not None:
        return moment.replace(tzinfo=timezone(offset, name))
    return moment.replace(tzinfo=ZoneInfo(name))


def _format_duration(duration: timedelta) -> str:
    return f"{duration // timedelta(microseconds=1)} us"


def _parse_duration(text: str) -> timedelta:
    return timedelta(microseconds=_parse_integer(text.removesuffix(" us")))


def _parse_decimal(text: str) -> Decimal:
    number = Decimal(text)
    if number.is_snan():
        raise ValueError("a signalling NaN can be neither compared nor hashed")
    return number


def _parse_unset(text: str) -> UnsetType:
    if text:
        raise ValueError("$unset must be an empty string")
    return UNSET


def _escape_text(text: str) -> str:
    return text.encode("unicode_escape").decode()


def _unescape_text(text: str) -> str:
    return text.encode("ascii").decode("unicode_escape")


ATOMS: dict[type, Atom] = {
    str: Atom("$str", _escape_text, _unescape_text),
    bytes: Atom("$bytes", bytes.hex, bytes.fromhex),
    int: Atom("$int", _format_integer, _parse_integer),
    float: Atom("$float", repr, _parse_float),
    Fraction: Atom("$ratio", _format_ratio, _parse_ratio),
    complex: Atom("$complex", repr, complex),
    Decimal: Atom("$decimal", str, _parse_decimal),
    UUID: Atom("$uuid", str, UUID),
    datetime: Atom("$datetime", _format_moment, partial(_parse_moment, datetime)),
    date: Atom("$date", date.isoformat, date.fromisoformat),
    time: Atom("$time", _format_moment, partial(_parse_moment, time)),
    timedelta: Atom("$duration", _format_duration, _parse_duration),
    PosixPath: Atom("$path", str, PosixPath),
    PurePosixPath: Atom("$purepath", str, PurePosixPath),
    IPv4Address: Atom("$ipv4", str, IPv4Address),
    IPv6Address: Atom("$ipv6", str, IPv6Address),
    UnsetType: Atom("$unset", lambda _: "", _parse_unset),
}

PARSERS = {atom.tag: atom.parse for atom in ATOMS.values()}
