"""Convert the times that users copy from a listing to virtual seconds."""

import re
from math import isfinite

__all__ = ["HALF_A_MICROSECOND", "end_of", "parse_time"]

HALF_A_MICROSECOND = 4.9e-7
"""Slightly less than half, so that a sum with it still rounds down."""


def end_of(time: float) -> float:
    """Return the latest virtual time that listings, which round to microseconds, still show as `time`."""
    return time + HALF_A_MICROSECOND


def parse_time(text: str | float) -> float:
    """Convert a time such as `0.35`, `"0.35 s"` or `"350 ms"` to virtual seconds.

    Raises:
        ValueError: The time is malformed, negative or not finite.
    """
    if isinstance(text, int | float) and not isinstance(text, bool):
        if not (isfinite(text) and text >= 0):
            raise ValueError(f"{text} is not a time: virtual time begins at 0")
        return float(text)
    match = re.fullmatch(r"\s*(\d+(?:\.\d*)?|\.\d+)\s*(s|ms|us)?\s*", text) if isinstance(text, str) else None
    if match is None:
        raise ValueError(f"{text!r} is not a time: write 3.2s, 350ms or a number of seconds")
    return float(match[1]) * {"s": 1.0, "ms": 1e-3, "us": 1e-6}[match[2] or "s"]
