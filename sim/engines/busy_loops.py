"""Decide how much time passes while a thread repeats calls that return at once."""

from math import inf
from typing import NamedTuple

__all__ = ["CLOCK_READING", "EMPTY_READ", "FAILED_SEND", "WOULD_BLOCK", "BusyLoop", "Repeat"]

_STEP = 0.001
_GROWTH = 1 / 16
_LONGEST_STEP = 0.1
_ROUNDING = 1e-7
"""In seconds.  A smaller change of the clock is not a wait."""


class Repeat(NamedTuple):
    """A kind of call.  The first `free` calls at one instant take no time, and then every `per_step` calls take a step."""

    name: str
    free: int
    per_step: int


EMPTY_READ = Repeat("empty read", 2000, 50)
WOULD_BLOCK = Repeat("would block", 2000, 50)
FAILED_SEND = Repeat("failed send", 2000, 50)
CLOCK_READING = Repeat("clock reading", 20_000, 200)
"""Useful work reads the clock too, so a reading takes only about as long as a few lines of Python."""


class BusyLoop:
    """The calls that one thread, or trio's event loop, has repeated since it last waited by itself.

    Attributes:
        seconds: The time that the calls have taken.
    """

    __slots__ = ("_counts", "_instant", "_wall_readings", "seconds")

    def __init__(self) -> None:
        self._counts: dict[str, int] = {}
        self._instant = -inf
        self._wall_readings = 0
        self.seconds = 0.0

    def count(self, kind: Repeat, now: float, wall_readings: int) -> bool:
        """Count a call.  Return True if a step is due."""
        if abs(now - self._instant) > _ROUNDING:
            self.seconds = 0.0
            self.resume(now, wall_readings)
        count = self._counts[kind.name] = self._counts.get(kind.name, 0) + 1
        return count >= (kind.per_step if self.seconds else kind.free)

    def has_read_clock(self, wall_readings: int) -> bool:
        """Return True if the program has read a clock since the last step."""
        return CLOCK_READING.name in self._counts or wall_readings != self._wall_readings

    def take_step(self, *, grows: bool) -> float:
        """Return the seconds of the next step.  Growing steps reach a distant deadline with few calls."""
        step = min(max(_STEP, self.seconds * _GROWTH), _LONGEST_STEP) if grows else _STEP
        self.seconds += step
        return step

    def resume(self, now: float, wall_readings: int) -> None:
        """Begin to count the calls of the next step."""
        self._counts.clear()
        self._instant, self._wall_readings = now, wall_readings
