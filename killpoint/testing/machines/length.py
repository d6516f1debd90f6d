"""Decide when the search of a machine has run enough schedules.

A default search has a minimum of schedules and a minimum of work.  Neither depends on a clock, so a busy computer reaches the same
schedules later.  Work leaves out the system's own computations, though, and a web application would need minutes for it.  So only a cheap
system gets more than the usual time.  Real time decides which system is cheap, so the summary reports any work that was left out.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

__all__ = ["Length"]

_CHEAP = 1 / 4
"""The part of the minimum of work that a cheap system does within each period of the usual time.

On an idle core, small protocols do more than half of it, and HTTP services less than a fifth.
"""


@dataclass(frozen=True)
class Length:
    """The length of a search.  `Length(n, n)` is exactly `n` schedules.

    Attributes:
        least: The minimum of schedules.
        most: The maximum of schedules.  It also ends a search that is short of its work.
        work: The minimum of work.
        seconds: The usual real time.  A search uses all of it, also beyond both minimums.
        limit: The seconds of real time after which it stops short of either minimum.
    """

    least: int
    most: int
    work: float = inf
    seconds: float = inf
    limit: float = inf

    def measure_completion(self, schedules: int, work: int) -> float:
        """Return the larger of a search's parts of `work` and of `most`.  It is at least 1 once the search owes no more."""
        return max(work / self.work, schedules / self.most)

    def is_enough(self, schedules: int, work: int, seconds: float) -> bool:
        """Return True if a search may stop after these schedules, this work and these seconds of real time."""
        if schedules >= self.most:
            return True
        if seconds >= self.limit:
            return schedules > 0
        if schedules < self.least or seconds < self.seconds:
            return False
        completion = self.measure_completion(schedules, work)
        is_cheap = completion * self.seconds >= _CHEAP * seconds
        return completion >= 1 or not is_cheap
