"""Parse and format wall-clock times, which are held as seconds since the Unix epoch."""

import re
import time
from contextlib import suppress
from datetime import UTC, datetime

__all__ = ["format_utc_time", "now", "parse_duration", "parse_moment"]

_UNITS = {"s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
_DURATION = re.compile(r"(\d+(?:\.\d+)?)([smhd])")


def now() -> float:
    """Return this machine's current time in seconds since the Unix epoch."""
    return time.time()


def parse_duration(text: str) -> float:
    """Convert a duration such as `90s`, `15m`, `24h` or `3d` to seconds.

    Raises:
        ValueError: `text` is not a duration.
    """
    match = _DURATION.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not a duration: write 90s, 15m, 24h or 3d")
    return float(match[1]) * _UNITS[match[2]]


def parse_moment(text: str) -> float:
    """Convert an age (`2h` for two hours ago) or an ISO time (`2026-03-01T02:15Z`) to seconds since the epoch.

    Raises:
        ValueError: `text` is neither, or has no time zone.
    """
    with suppress(ValueError):
        return now() - parse_duration(text)
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise ValueError(f"{text!r} is not a time: write 2h for two hours ago, or 2026-03-01T02:15Z") from None
    if moment.tzinfo is None:
        raise ValueError(f"{text!r} has no time zone: append Z for UTC")
    return moment.timestamp()


def format_utc_time(moment: float) -> str:
    """Format a time as ISO 8601 in UTC, to the second."""
    return datetime.fromtimestamp(moment, UTC).isoformat(timespec="seconds").replace("+00:00", "Z")
