"""Infer the unit of timestamps, and check that they are consistent with the order of the records.

Threads take timestamps independently, so slightly inverted neighbours are normal and the file's order is trusted.  Two recording mistakes
would give a wrong verdict, and are rejected:

- The logs of several clients were concatenated.  Then an operation follows another in the file, although it ended before the other began.
  No delay of a thread explains this under one monotonic clock.
- Both records of each operation were written when it returned.  Then no operations overlap in the file, although their timestamps do.
"""

from .columns import INFO, INVOKE, OTHER, Columns
from .errors import ReadError, word

__all__ = ["FIRST_YEAR", "OrderError", "close_intervals", "compare_with_order", "is_unit_ambiguous", "unit_of"]

TIMELESS = -1

LATE = 0.001
"""The overlap in seconds that is tolerated between operations that are sequential in the file."""


EPOCHS = ((10**9, 1_000), (10**6, 100_000), (10**3, 1 << 62))
"""Candidate units: (nanoseconds per unit, the largest plausible average gap between events in that unit)."""

FIRST_YEAR, LAST_YEAR = 1_262_304_000, 4_102_444_800
"""The years 2010 and 2100, in seconds since 1970."""


def unit_of(first: int, last: int, count: int) -> int:
    """Infer the unit of `count` integer timestamps from `first` to `last`.  Return the nanoseconds per unit, 1 by default.

    Another unit is chosen if it makes all timestamps Unix times between 2010 and 2100.  Such numbers could also be nanoseconds since the
    start of a test, so seconds and milliseconds must also be closer together than nanosecond timestamps would be.
    """
    for unit, widest in EPOCHS:
        if _are_unix_times(first, last, unit) and last - first < widest * count:
            return unit
    return 1


def is_unit_ambiguous(first: int, last: int) -> bool:
    """Return True if integer timestamps from `first` to `last` could be nanoseconds, and also Unix times in another unit."""
    return any(_are_unix_times(first, last, unit) for unit, _ in EPOCHS)


def _are_unix_times(first: int, last: int, unit: int) -> bool:
    each = 10**9 // unit
    return FIRST_YEAR * each <= first and last < LAST_YEAR * each


class OrderError(ReadError):
    """The timestamps of two operations contradict their order in the file.  `earlier` and `later` are their positions."""

    def __init__(self, path: str, columns: Columns, earlier: int, later: int, times: tuple[float, float], *, alone: bool = False) -> None:
        self._alone = alone
        self.earlier = earlier
        self.later = later
        self._names = [f"{word(columns.functions[slot])} of process {word(columns.processes[slot])}" for slot in (earlier, later)]
        self._times = [f"{time / columns.unit:.6g} s" for time in times]
        super().__init__(self.format_message(None), path)

    def format_message(self, line: int | None) -> str:
        """Return the message, mentioning the `line` of the earlier operation if it is known."""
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
    """Check the timestamps against the order of the records.  Cost: one pass.

    Raises:
        OrderError: They contradict each other.
    """
    count = len(columns.functions)
    # The completed operation that began last.  -1 means none, and indexes the extra `TIMELESS` entry of `began`.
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
    """Reorder events with equal timestamps so that they overlap: invocations first and completions last, keeping each process's order.

    If two processes each complete an operation and invoke another in one instant, those events keep the file's order.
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
