"""Logs with planted bugs, shared by the systems that use `SegmentedLog`."""

from contextlib import suppress

from .end_mark import LogEnd
from .reading import Segment
from .segment import FIRST_FRAME, Ending, Survey
from .segmented import SegmentedLog

__all__ = ["EndsEarly", "IgnoresFsyncErrors", "IgnoresMark", "SkipsSpareSync"]


class IgnoresFsyncErrors(SegmentedLog):
    """A buggy log that ignores a failed fsync and relies on the next one."""

    def sync(self) -> None:
        """Sync, and treat the records as durable even if fsync fails."""
        with suppress(OSError):
            self._files.sync(self._segments[-1].path.name)
        self._durable = self._next


class EndsEarly(SegmentedLog):
    """A buggy log that treats its first unreadable record as its end."""

    def survey(self, data: bytes, segment: Segment, until: int | None) -> Survey:
        """Report everything after the first unreadable record as a torn write."""
        found = super().survey(data, segment, until)
        if sum(stretch.stop - stretch.first for stretch in found.stretches) == found.next - segment.first:
            return found
        whole = tuple(stretch for stretch in found.stretches[:1] if stretch.first == segment.first)
        end, stop = (whole[0].end, whole[0].stop) if whole else (FIRST_FRAME, segment.first)
        return Survey(whole, end, stop, stop, Ending.TORN, ())


class IgnoresMark(SegmentedLog):
    """A buggy log that writes its end mark but never checks itself against the mark."""

    def read_mark(self) -> LogEnd | None:
        """Return the end of an empty log, so that the check against the mark always passes."""
        return LogEnd()


class SkipsSpareSync(SegmentedLog):
    """A buggy log that does not sync the directory after it renames old segments for reuse."""

    def settle_spares(self) -> None:
        """Skip the directory sync.  The start of the next segment syncs the directory anyway."""
