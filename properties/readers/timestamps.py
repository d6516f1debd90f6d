"""Whether the times of a file may be those of its order.

Recorders take times in several threads, so neighbours may be the wrong way round by a little, and the order of the file is right.  But
where the records of several clients were put one behind the other, all of the first seem to precede all of the second, and a verdict on
that order would be wrong.  What tells the two apart: an operation begins, in the file, behind the end of another, and yet its own end has
an earlier time than the other's beginning.  One clock that does not run backwards cannot say so, however late its threads are, since
the first of these times was taken after the second.

And where clients write both records when an operation returns, none of them overlap in the file, though by their times they do.
"""

from __future__ import annotations

from .columns import INFO, INVOKE, OTHER, Columns
from .errors import ReadError, word

__all__ = ["FIRST_YEAR", "OrderError", "close_intervals", "compare_with_order", "unit_of"]

TIMELESS = -1

LATE = 0.001
"""Seconds by which a record may be late where nothing else speaks against the order."""


EPOCHS = ((10**9, 1_000), (10**6, 100_000), (10**3, 1 << 62))
"""Units other than nanoseconds, in these: and how many of them may lie between events, on average."""

FIRST_YEAR, LAST_YEAR = 1_262_304_000, 4_102_444_800
"""Seconds since 1970 from 2010 to 2100."""


def unit_of(first: int, last: int, count: int) -> int:
    """What whole numbers without a unit count, in nanoseconds: the times of `count` events, from the first to the last.

    They are nanoseconds, unless all are dates of our time in seconds, milliseconds or microseconds since 1970.  As nanoseconds those would
    be a moment some seconds, minutes or days after the beginning of a test.  So seconds and milliseconds also have to be closer together
    than events are in nanoseconds.
    """
    for unit, widest in EPOCHS:
        each = 10**9 // unit
        if FIRST_YEAR * each <= first and last < LAST_YEAR * each and last - first < widest * count:
            return unit
    return 1


class OrderError(ReadError):
    """Order and times that cannot both be right: `later` begins behind the end of `earlier`, both numbers of operations."""

    def __init__(self, path: str, columns: Columns, earlier: int, later: int, times: tuple[float, float], *, alone: bool = False) -> None:
        self._alone = alone
        self.earlier = earlier
        self.later = later
        self._names = [f"{word(columns.functions[slot])} of process {word(columns.processes[slot])}" for slot in (earlier, later)]
        self._times = [f"{time / columns.unit:.6g} s" for time in times]
        super().__init__(self.told(None), path)

    def told(self, line: int | None) -> str:
        """What is wrong, and what to do; `line` is where the earlier operation begins."""
        (earlier, later), (began, ended) = self._names, self._times
        where = "" if line is None else f" (line {line})"
        if self._alone:
            return (
                f"in the file no operation begins before another has ended, but by its times the {later} began at {ended}, "
                f"and the {earlier}{where} ended only at {began}: if both records of an operation were written when it returned, "
                "sort all by time; leave the times out if the order is right"
            )
        return (
            f"in the file the {later} begins after the {earlier}{where} has ended, but by its times it ended at {ended}, before the other "
            f"began at {began}: both cannot be right; sort the records by time if one clock took them all, or leave the times out if the "
            "order is right"
        )


def compare_with_order(columns: Columns, path: str) -> None:
    """Look for times that contradict the order.  Cost: one pass.

    Raises:
        OrderError: there are some.
    """
    count = len(columns.functions)
    # Of those that have ended, the one that began last; -1 is none, whose time is the last in `began`.
    latest = -1
    began: list[float] = [TIMELESS] * (count + 1)
    before = [latest] * count
    busy, alone = 0, True
    last_end, last_ended, overlapping = float(TIMELESS), -1, None
    for kind, slot, time in zip(columns.kinds, columns.slots, columns.times, strict=True):
        if kind == INVOKE:
            began[slot] = time
            before[slot] = latest
            alone = alone and not busy
            busy += 1
            late = TIMELESS < time < last_end - LATE * columns.unit
            if late and overlapping is None and columns.processes[slot] != columns.processes[last_ended]:
                overlapping = last_ended, slot, (last_end, time)
        elif kind != OTHER:
            busy -= 1
            if kind != INFO and time > last_end:
                last_end, last_ended = time, slot
            if TIMELESS < time < began[before[slot]]:
                raise OrderError(path, columns, before[slot], slot, (began[before[slot]], time))
            if kind != INFO and began[slot] > began[latest]:
                latest = slot
    if alone and overlapping is not None:
        raise OrderError(path, columns, *overlapping, alone=True)


def close_intervals(columns: Columns) -> None:
    """Within each instant, invocations first and completions last, as far as their processes do nothing before or after.

    Where two processes both end something and begin anew, no order of events has all of it concurrent; then theirs is that of the file.
    """
    times = columns.times
    start, count = 0, len(times)
    while start < count:
        end, time = start + 1, times[start]
        while end < count and times[end] == time:
            end += 1
        if end - start > 1 and time != TIMELESS:
            events = [*zip(columns.kinds[start:end], columns.slots[start:end], strict=True)]
            processes = ["" if kind == OTHER else columns.processes[slot] for kind, slot in events]
            final = {process: place for place, process in enumerate(processes)}
            busy: set[str] = set()
            first: list[tuple[int, int]] = []
            between: list[tuple[int, int]] = []
            last: list[tuple[int, int]] = []
            for place, (event, process) in enumerate(zip(events, processes, strict=True)):
                begins = event[0] == INVOKE
                chosen = first if begins and process not in busy else last if not begins and final[process] == place else between
                chosen.append(event)
                busy.add(process)
            for place, (kind, slot) in enumerate(first + between + last, start):
                columns.kinds[place] = kind
                columns.slots[place] = slot
        start = end
