"""Planted bugs of a log, for the systems that are built on one."""

from __future__ import annotations

from contextlib import suppress

from .end_mark import End
from .reading import Segment
from .segment import FIRST_FRAME, Ending, Survey
from .segmented import SegmentedLog

__all__ = ["EndsEarly", "IgnoresMark", "Patient", "Unsettled"]


class Patient(SegmentedLog):
    """Leaves an fsync that fails to the next one."""

    def sync(self) -> None:
        """What the disk says the first time is not believed."""
        with suppress(OSError):
            self._files.sync(self._segments[-1].path.name)
        self._durable = self._next


class EndsEarly(SegmentedLog):
    """A log ends where it cannot be read."""

    def survey(self, data: bytes, segment: Segment, until: int | None) -> Survey:
        """Whatever follows is the remains of a torn write."""
        found = super().survey(data, segment, until)
        if sum(stretch.stop - stretch.first for stretch in found.stretches) == found.next - segment.first:
            return found
        whole = tuple(stretch for stretch in found.stretches[:1] if stretch.first == segment.first)
        end, stop = (whole[0].end, whole[0].stop) if whole else (FIRST_FRAME, segment.first)
        return Survey(whole, end, stop, stop, Ending.TORN, ())


class IgnoresMark(SegmentedLog):
    """Writes its end mark, and does not compare the log with it."""

    def read_mark(self) -> End | None:
        """Return an end that every log reaches."""
        return End()


class Unsettled(SegmentedLog):
    """Leaves the new names of spare segments to whoever syncs the directory next."""

    def settle_spares(self) -> None:
        """The next segment will do that."""
