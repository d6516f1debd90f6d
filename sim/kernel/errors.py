"""The errors of simulated system calls, and CPython's checks of their arguments."""

import os
from collections.abc import Iterable
from errno import EINVAL, EOPNOTSUPP
from math import isnan
from operator import index
from typing import Any, NoReturn

from ..engines.refused_calls import note_refusal

__all__ = ["INT_MAX", "MOST_BUFFERS", "check_buffers", "check_int", "check_seconds", "check_socket_timeout", "raise_errno", "refuse"]

INT_MAX = 2**31 - 1
_LONGEST_SECONDS = 2**63 / 1e9
"""CPython keeps a time as 64 bits of nanoseconds."""

MOST_BUFFERS = 1024
"""Linux's IOV_MAX."""


def raise_errno(error: int) -> NoReturn:
    """Raise the OSError that Linux gives for this errno."""
    raise OSError(error, os.strerror(error))


def refuse(feature: str, advice: str, error: int = EOPNOTSUPP) -> NoReturn:
    """Raise an OSError for a feature that Linux has and the simulator lacks."""
    raise note_refusal(OSError(error, f"a simulated host does not support {feature}; {advice}"), feature)


def check_int(value: Any) -> int:
    """Return an argument as a C int.

    Raises:
        TypeError: It is not an integer.
        OverflowError: It does not fit.
    """
    number = index(value)
    if number > INT_MAX:
        raise OverflowError("signed integer is greater than maximum")
    if number < -INT_MAX - 1:
        raise OverflowError("signed integer is less than minimum")
    return number


def check_seconds(value: Any, unit: float = 1.0) -> float:
    """Return a duration in seconds.  `value` counts units of `unit` seconds.

    Raises:
        TypeError: It is not a real number.
        ValueError: It is NaN.
        OverflowError: It is infinite, or more than 292 years.
    """
    if not hasattr(value, "__index__") and hasattr(value, "__float__"):
        value = float(value)
    if not isinstance(value, float):
        value = index(value)
    elif isnan(value):
        raise ValueError("Invalid value NaN (not a number)")
    if abs(value) >= _LONGEST_SECONDS / unit:
        raise OverflowError("timestamp out of range for platform time_t")
    return float(value / (1 / unit))


def check_socket_timeout(value: Any) -> float | None:
    """Return the argument of `settimeout` or `setdefaulttimeout` in seconds, or None for no limit."""
    if value is None:
        return None
    seconds = check_seconds(value)
    if seconds < 0:
        raise ValueError("Timeout value out of range")
    return seconds


def check_buffers(buffers: Iterable[Any]) -> list[Any]:
    """Return the buffers of `readv` or `writev` as a list, or raise EINVAL if there are too many."""
    listed = list(buffers)
    if len(listed) > MOST_BUFFERS:
        raise_errno(EINVAL)
    return listed
