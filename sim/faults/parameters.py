"""Check the numeric parameters of faults.  Each function raises a ValueError that names the parameter."""

from math import inf

__all__ = ["check_interval", "check_not_negative", "check_positive"]


def check_positive(name: str, value: float) -> None:
    """Require a finite number above 0."""
    if not 0.0 < value < inf:
        raise ValueError(f"{name} is {value!r}: it must be above 0, and finite")


def check_not_negative(name: str, value: float) -> None:
    """Require a finite number of at least 0."""
    if not 0.0 <= value < inf:
        raise ValueError(f"{name} is {value!r}: it must be finite and not negative")


def check_interval(name: str, seconds: float) -> None:
    """Require a finite time of at least a millisecond between the steps of a fault."""
    if not 0.001 <= seconds < inf:
        raise ValueError(f"{name} is {seconds!r}: it must be at least 0.001, and finite")
