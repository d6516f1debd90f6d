"""Decide when the search of a machine has run enough schedules.  `explore/support/time_limits.py` says which seconds count."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

__all__ = ["Length"]


@dataclass(frozen=True)
class Length:
    """The length of a search.  `Length(n, n)` is exactly `n` schedules.

    Attributes:
        least: The minimum of schedules.
        most: The maximum of schedules.
        seconds: The usual time.  A search uses all of it, also beyond the minimum.
        limit: The seconds after which it stops short of the minimum.
    """

    least: int
    most: int
    seconds: float = inf
    limit: float = inf

    def is_enough(self, schedules: int, seconds: float) -> bool:
        """Return True if a search may stop after these schedules and these seconds."""
        if schedules >= self.most:
            return True
        if seconds >= self.limit:
            return schedules > 0
        return schedules >= self.least and seconds >= self.seconds
