"""Give EDN's built-in tagged values one spelling each, so that equal values compare equal."""

import re
from datetime import datetime, timedelta
from typing import Any

__all__ = ["apply_tag"]

_INSTANT = re.compile(
    r"(\d{4})(?:-(\d\d)(?:-(\d\d)(?:T(\d\d)(?::(\d\d)(?::(\d\d)(?:\.(\d+))?)?)?)?)?)?(?:Z|([-+])(\d\d):(\d\d))?", re.ASCII
)
"""A time of RFC 3339.  Clojure lets its trailing parts be left out."""


def apply_tag(tag: str, value: Any) -> Any:
    """Return the value of a tagged form.  Other tags than `#uuid`, `#inst` and the namespace of a map change nothing."""
    if tag == "#uuid" and isinstance(value, str):
        return value.lower()
    if tag == "#inst" and isinstance(value, str):
        return _format_instant(value)
    if tag.startswith("#:") and isinstance(value, dict):
        return {_qualify_key(key, tag[2:]): item for key, item in value.items()}
    return value


def _format_instant(text: str) -> str:
    """Return the time in UTC, with three decimals or as many as it needs.  Return any other text unchanged."""
    found = _INSTANT.fullmatch(text)
    if found is None:
        return text
    year, month, day, hour, minute, second, decimals, sign, offset_hours, offset_minutes = found.groups()
    offset = timedelta(hours=int(offset_hours or 0), minutes=int(offset_minutes or 0))
    try:
        local = datetime(int(year), int(month or 1), int(day or 1), int(hour or 0), int(minute or 0), int(second or 0))  # noqa: DTZ001
        moment = local + offset if sign == "-" else local - offset
    except ValueError, OverflowError:
        return text
    return f"{moment.isoformat()}.{(decimals or '').rstrip('0'):0<3}-00:00"


def _qualify_key(key: object, namespace: str) -> object:
    if not isinstance(key, str):
        return key
    return key.removeprefix("_/") if "/" in key else f"{namespace}/{key}"
