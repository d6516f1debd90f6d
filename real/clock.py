"""The wall clock of a real host, which a fault may set wrong.

No process can have a system clock of its own, so the functions by which Python tells the date are replaced in it, as they are for
simulated hosts; other processes, and C libraries that ask the operating system themselves, have the right time.  The monotonic clock is
never touched.  Until a fault strikes nothing is replaced.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from ..sim.interpose.times import rebind, wall_clock

__all__ = ["MachineClock", "WallClock"]


class WallClock:
    """The clock of the process that this runs in; `offset` is how many seconds it is ahead."""

    def __init__(self) -> None:
        self.offset = 0.0
        self._true = time.time
        self._replaced = False

    def set(self, offset: float) -> None:
        """Let it be so many seconds ahead from now on."""
        self.offset = offset
        if offset and not self._replaced:
            self._replaced = True
            here = _Here(self)
            replaced = wall_clock(lambda: here)
            self._true = replaced[0].real  # type: ignore[union-attr]  # the first is `time.time`
            for function in replaced:
                function.replace()
            rebind(lambda: here)
            self._kept = replaced

    def wall(self) -> float:
        """Seconds since 1970."""
        return float(self._true()) + self.offset

    def nanoseconds(self, _clock: str, seconds: float) -> int:
        """Convert a reading of a clock."""
        return round(seconds * 1_000_000_000)

    def other(self, real: Callable[[int], Any], clock: int, _units: int = 1, *, processor: bool = False) -> Any:  # noqa: ARG002
        """What any other clock of the operating system says."""
        return real(clock)


class _Here:
    """What the replaced functions ask for: a machine with a clock."""

    def __init__(self, clock: WallClock) -> None:
        self.clock = clock


class MachineClock:
    """The clock of a host as its supervisor sees it: `changed` is called whenever its offset is."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._offset = 0.0
        self._changed = changed

    @property
    def offset(self) -> float:
        """How many seconds it is ahead."""
        return self._offset

    @offset.setter
    def offset(self, seconds: float) -> None:
        self._offset = seconds
        self._changed()
