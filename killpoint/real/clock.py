"""The wall clock of a real host, which a fault can skew.

A process cannot have its own system clock, so Python's wall-clock functions are patched, as they are for simulated hosts.  Child processes
and C libraries still see the true time.  The monotonic clock is unchanged.  Nothing is patched until a fault sets an offset.
"""

import time
from collections.abc import Callable
from typing import Any

from ..sim.interpose.process.times import rebind, wall_clock

__all__ = ["RealMachineClock", "WallClock"]


class WallClock:
    """The wall clock of the current process, which is `offset` seconds ahead of the true time."""

    def __init__(self) -> None:
        self.offset = 0.0
        self._true = time.time
        self._replaced = False

    def set_offset(self, offset: float) -> None:
        """Set the offset in seconds.  The first nonzero offset patches the time functions."""
        self.offset = offset
        if offset and not self._replaced:
            self._replaced = True
            here = _CurrentMachine(self)
            replaced = wall_clock(lambda: here)
            self._true = replaced[0].real  # type: ignore[union-attr]  # the first is `time.time`
            for function in replaced:
                function.replace()
            rebind(lambda: here)
            self._kept = replaced

    def read_distinct(self) -> float:
        """Return `wall()`.  Real time passes between two readings by itself."""
        return self.wall()

    def wall(self) -> float:
        """Return the skewed time in seconds since the Unix epoch."""
        return float(self._true()) + self.offset

    def nanoseconds(self, _clock: str, seconds: float) -> int:
        """Convert a clock reading from seconds to nanoseconds."""
        return round(seconds * 1_000_000_000)

    def other(self, real: Callable[[int], Any], clock: int, _units: int = 1, *, processor: bool = False) -> Any:  # noqa: ARG002
        """Read any other operating-system clock, without skew."""
        return real(clock)


class _CurrentMachine:
    """A stand-in for the current machine, from which the patched functions get the clock."""

    def __init__(self, clock: WallClock) -> None:
        self.clock = clock


class RealMachineClock:
    """The supervisor's view of a host's clock.  Setting `offset` calls `changed`."""

    wall_readings = 0
    """Always 0, because the supervisor cannot see inside a process."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._offset = 0.0
        self._changed = changed

    @property
    def offset(self) -> float:
        """The number of seconds by which the clock is ahead."""
        return self._offset

    @offset.setter
    def offset(self, seconds: float) -> None:
        self._offset = seconds
        self._changed()
