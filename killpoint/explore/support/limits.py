"""Decide when a piece of work must stop, and keep the reason.

A command, a search and a worker each enter their own `Limits`.  An interrupt of any of them stops everything inside it.  The time of a
search concerns only the innermost, so a block with new `Limits` can repeat a failure after that time is up.
"""

from dataclasses import dataclass
from enum import Enum, auto
from math import inf
from typing import Self

from .time_limits import TimeLimit

__all__ = ["ENDLESS", "Length", "Limits", "Reason", "cut_check_if_due", "has_cut_check", "is_interrupted"]

ENDLESS = 2**62
"""A number of schedules that no search reaches.  Unlike infinity, it works in `range`."""


class Reason(Enum):
    """Why a search has ended."""

    COMPLETE = auto()
    USUAL_TIME = auto()
    OUT_OF_TIME = auto()
    FUTILE = auto()
    INTERRUPTED = auto()
    FAILED = auto()
    NOT_REPEATED = auto()


@dataclass(frozen=True)
class Length:
    """The length of a search.  `Length(n, n)` is exactly `n` schedules.  `time_limits.py` says which seconds count.

    Attributes:
        least: The minimum of schedules.
        most: The maximum of schedules.
        seconds: The usual time.  A search uses all of it, also beyond the minimum.
        limit: The seconds after which it stops short of the minimum.  Its first schedule always runs.
    """

    least: int = ENDLESS
    most: int = ENDLESS
    seconds: float = inf
    limit: float = inf

    def find_reason(self, schedules: int, seconds: float) -> Reason | None:
        """Return the reason to stop after these schedules and these seconds, or None."""
        if schedules >= self.most:
            return Reason.COMPLETE
        if seconds >= self.limit:
            return Reason.OUT_OF_TIME if schedules else None
        if schedules >= self.least and seconds >= self.seconds:
            return Reason.USUAL_TIME
        return None


class Limits:
    """The limits of the work inside a `with` block.

    Attributes:
        length: The length of the search, if the work is one.
        time: Its clock, which ends at `length.limit`.
        done: The schedules that it has finished or deferred.
        reason: Why it has stopped, or None.
        has_cut_check: Whether these limits or an interrupt have left a check undecided.
    """

    def __init__(self, length: Length | None = None, time: TimeLimit | None = None) -> None:
        self.length = length or Length()
        self.time = time or TimeLimit(self.length.limit)
        self.done = 0
        self.reason: Reason | None = None
        self.has_cut_check = False

    def __enter__(self) -> Self:
        _entered.append(self)
        return self

    def __exit__(self, *_: object) -> None:
        _entered.remove(self)

    def interrupt(self) -> None:
        """Ask the work to stop.  A signal handler may call this."""
        self.reason = Reason.INTERRUPTED

    def find_reason(self, begun: int = 0) -> Reason | None:
        """Return the reason to begin no further schedule, or None.  `begun` counts those that workers have."""
        if is_interrupted():
            return Reason.INTERRUPTED
        return self.reason or self.length.find_reason(self.done + begun, self.time.spent)


_entered: list[Limits] = []


def is_interrupted() -> bool:
    """Return True if the running work has received Ctrl-C or SIGTERM.  Any thread may call this."""
    return any(limits.reason is Reason.INTERRUPTED for limits in _entered)


def cut_check_if_due() -> bool:
    """Return True if the running check must end undecided, and note that.  Only an interrupt cuts a search's first schedule."""
    if not _entered:
        return False
    limits = _entered[-1]
    is_due = is_interrupted() or (limits.done > 0 and limits.time.is_reached())
    limits.has_cut_check |= is_due
    return is_due


def has_cut_check() -> bool:
    """Return True if a check was left undecided, so that a replay of the run could give other verdicts."""
    return bool(_entered) and _entered[-1].has_cut_check
