"""Stop a nemesis that draws by running once it has used its part of a search's time.

The limits on work leave out the system's own computations, so a server that copies a growing table can take minutes for one run.  A stopped
nemesis only takes no further action.  Its run ends and is judged as usual, and the result is an ordinary shorter schedule.

This is the only way in which a clock changes a schedule, and only a search with a time limit has it.  Such a search draws a number again
after a deferral, and after a failure in a worker.  It must then get the same schedule, so it remembers where each run has stopped.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from math import inf

from .time_limits import TimeLimit

__all__ = ["Cutoff", "Shortener", "start_cutoff"]

_PART = 1 / 2
"""The part of a search's remaining time that one run may take.  The rest is for its ending, a repetition, and other schedules."""

LEAST_SECONDS = 5.0
"""The time that a run gets even at the end of a search.  Ordinary runs take less, so they are never shortened."""


class Cutoff:
    """The end of one live run: when `limit` is reached, or else after the work `stop`.

    Attributes:
        stop: The work after which the run has stopped or will stop, or infinity.
        is_reached: Whether the run takes no further action.
    """

    def __init__(self, limit: TimeLimit | None, stop: float = inf) -> None:
        self._limit = limit
        self._work = -1
        self.stop = stop
        self.is_reached = False

    def check(self, work: int) -> bool:
        """Return True if a run that has done this work must stop.  Call this between events."""
        if self.is_reached or work == self._work:  # a repetition knows only the work, so only the first check at each amount may stop
            return self.is_reached
        self._work = work
        if self._limit is not None and self._limit.is_reached():
            self.stop = work
        self.is_reached = work >= self.stop
        return self.is_reached


class Shortener:
    """The cutoffs of one search in one process.

    Attributes:
        limit: The search's limit.  If it is infinite, nothing is shortened.
        stops: The `Cutoff.stop` of each live run, by the number of its schedule.
    """

    def __init__(self, limit: TimeLimit) -> None:
        self.limit = limit
        self.stops: dict[int, tuple[float, ...]] = {}
        self._known: tuple[float, ...] = ()
        self._cutoffs: list[Cutoff] = []
        self._reported = 0

    @contextmanager
    def draw(self, number: int) -> Iterator[None]:
        """Give a cutoff to each live run that begins inside the block."""
        if self.limit.seconds == inf:
            yield
            return
        self._known, self._cutoffs, self._reported = self.stops.get(number, ()), [], 0
        token = _drawing.set(self)
        try:
            yield
        finally:
            _drawing.reset(token)
            stops = tuple(cutoff.stop for cutoff in self._cutoffs)
            self.stops[number] = stops + self._known[len(stops) :]

    def start(self) -> Cutoff:
        """Return the cutoff of the next live run."""
        place = len(self._cutoffs)
        if place < len(self._known):
            cutoff = Cutoff(None, self._known[place])
        else:
            cutoff = Cutoff(self.limit.start_another(max(_PART * self.limit.left, LEAST_SECONDS)))
        self._cutoffs.append(cutoff)
        return cutoff

    def take_shortened(self) -> bool:
        """Return True if a run of the latest block was shortened since the last call."""
        fresh, self._reported = self._cutoffs[self._reported :], len(self._cutoffs)
        return any(cutoff.is_reached for cutoff in fresh)


_drawing: ContextVar[Shortener | None] = ContextVar("drawing", default=None)


def start_cutoff() -> Cutoff | None:
    """Return the cutoff of a live run that begins now, or None outside a search with a time limit.  A measurement must not ask for one."""
    shortener = _drawing.get()
    return None if shortener is None else shortener.start()
