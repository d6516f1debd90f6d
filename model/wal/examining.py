"""Check all segments of a log against each other and against its end mark.  Nothing here changes a file."""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from .end_mark import EndMark, LogEnd
from .ordinary import read_file
from .reading import Segment, find_segments, judge
from .report import Damage, Report
from .segment import FIRST_FRAME, Ending, Survey, survey

__all__ = ["LogFindings", "check_segments", "read_log"]

ATTEMPTS = 5
"""Maximum number of times that `read_log` reads a log whose damage differs from one read to the next."""


class LogFindings(NamedTuple):
    """The result of checking a log: its report, the last segment's bytes and readable part, and whether appends can continue in that
    segment.
    """

    report: Report
    data: bytes
    last: Survey
    in_place: bool


def _survey_segment(data: bytes, segment: Segment, until: int | None) -> Survey:
    return survey(data, segment.first, segment.seed, until)


def check_segments(
    directory: Path,
    segments: Sequence[Segment],
    end: LogEnd | None,
    read: Callable[[Segment], bytes],
    survey_segment: Callable[[bytes, Segment, int | None], Survey] = _survey_segment,
) -> LogFindings:
    """Read each segment once, set its `size` and `stretches`, and report all damage.  `end` is the content of the log's mark, if any.

    Raises:
        DamageError: a newer version wrote a segment.
    """
    damaged: list[Damage] = []
    found: list[Damage] = []
    data, last = b"", Survey((), FIRST_FRAME, 1, 1, Ending.CLOSED, ())
    for segment in segments:
        data = read(segment)
        last = survey_segment(data, segment, segment.until)
        found = judge(segment, data, last)
        if end is not None and segment.until is None and segment.epoch == end.epoch and last.next < end.durable:
            last, found = _survey_to_mark(segment, data, survey_segment(data, segment, end.durable), found)
        segment.size, segment.stretches = len(data), last.stretches
        damaged += found
    torn = None
    if (last.ending is Ending.TORN or last.ghosts) and all(item.first != last.stop for item in found):
        torn = Damage(str(segments[-1].path), last.end, "a write never ended", last.stop, last.ghosts[-1].stop - 1 if last.ghosts else None)
    following = last.next
    missing = end is not None and end.epoch > (segments[-1].epoch if segments else 0)
    if end is not None and missing:
        name = Segment.with_standard_name(directory, end.epoch, end.first).path
        damaged.append(Damage(str(name), 0, f"the newest segment is missing{_describe_reach(following, end.durable)}", following))
    if end is not None and damaged and damaged[-1].first is not None and damaged[-1].last is None:
        # Skip the lost numbers, and at least one.  The gap keeps the loss visible if the recovery is interrupted.
        following = max(following, end.durable, damaged[-1].first + 1)
    records = sum(stretch.stop - stretch.first for segment in segments for stretch in segment.stretches)
    first, size = segments[0].first if segments else 1, sum(segment.size for segment in segments)
    closed = last.ending is Ending.CLOSED
    report = Report(len(segments), records, size, first, closed, torn, tuple(damaged), following, marked=end is not None)
    return LogFindings(report, data, last, bool(segments) and not (found or last.ghosts or missing))


def _survey_to_mark(segment: Segment, data: bytes, last: Survey, without_mark: list[Damage]) -> tuple[Survey, list[Damage]]:
    """Return the survey and the damage of a newest segment that ends earlier than the log's `EndMark` records.

    If the file was truncated, the number of lost records is reported as unknown, because the mark is only a lower bound.
    """
    found = judge(segment, data, last)
    if found and found[-1].first == last.stop and without_mark and without_mark[-1].first is not None and without_mark[-1].last is None:
        cut = found[-1]
        found[-1] = Damage(cut.file, cut.offset, cut.reason + _describe_reach(last.stop, last.next), cut.first)
    return last, found


def _describe_reach(first_lost: int, durable: int) -> str:
    return f", and the log had reached record {durable - 1}" if durable > first_lost else ""


def read_log(directory: Path, mark: EndMark, first: int = 0) -> tuple[Report, Iterator[tuple[int, bytes]]]:
    """Return the report on a log and its readable records from number `first` on.  Segments with only earlier records are skipped.

    Another process may be writing.  A segment that is read during a write can look damaged, so damage counts only if it is found twice.

    Raises:
        DamageError: a newer version wrote the log.
        OSError: it cannot be read.
    """
    before = None
    for attempt in range(1, ATTEMPTS + 1):
        try:
            report, records = _read_once(directory, mark, first)
        except FileNotFoundError:  # the writer has truncated the log
            if attempt == ATTEMPTS:
                raise
            continue
        if not report.damaged or report.damaged == before:
            break
        before = report.damaged
    return report, records


def _read_once(directory: Path, mark: EndMark, first: int) -> tuple[Report, Iterator[tuple[int, bytes]]]:
    end = mark.read()  # before the segments, so that they are at least as new
    segments = [segment for segment in find_segments(directory) if segment.until is None or segment.until > first]
    contents = {segment.path: read_file(segment.path) for segment in segments}
    report = check_segments(directory, segments, end, lambda segment: contents[segment.path]).report
    return report, (record for segment in segments for record in segment.records(contents.pop(segment.path), first))
