"""A segmented write-ahead log for programs that use ordinary files.

The directory holds:

- `EPOCH-FIRST.kwl`: a segment (see `segment`), named after its epoch and its first record.
- `EPOCH.spare`: a truncated segment, kept for reuse because its blocks are already allocated.
- `new.partial`: a new segment that was not yet renamed into place.

Appends go to the last segment.  The next segment starts only when the last one is full and durable.  After any crash, each segment
therefore shows where its predecessor ends.  Only an `EndMark` can show that the last segment is missing.

Recovery also starts a new segment to drop records that were never durable, if some of them are readable and others are not.  It never
modifies damaged data, so it can be killed at any point and run again.

After a disk error, the state of everything written since the last `sync` is unknown, and another fsync proves nothing.  The log then
rejects all writes until it is reopened or rolled back.  Reopening rewrites those records.  `roll_back` drops them by starting a new
segment.  A lack of space for a new segment does not count as such an error.

Each rule is a small method, so that a planted bug can override it.

All methods block, and must be called from one thread at a time.  The caller must keep other processes from opening the same log.
"""

import errno
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from .end_mark import EndMark, LogEnd
from .examining import LogFindings, check_segments
from .ordinary import Directory
from .reading import SPARE, Segment, parse_segment_names
from .report import DamageError, Report
from .segment import FIRST_FRAME, FRAME_SIZE, Ending, Header, Stretch, Survey, closing_mark, encode_frames, frames_size, survey

__all__ = ["Progress", "SegmentedLog"]

Progress = Callable[[int, int], None]
"""A progress callback that receives the bytes read and the total bytes."""

LARGEST = 2**31
"""Maximum size in bytes of a segment, and of the records in one append."""

SPARES = 4
"""Maximum number of segments that are kept for reuse."""

_PAGE = 4096


class SegmentedLog:
    """A log of records that are numbered from 1.  Create one with `open`."""

    def __init__(self, directory: Path, segment_size: int) -> None:
        self.directory = directory
        self.report = Report()
        self._files = Directory(directory)
        self._segment_size = segment_size
        self._segments: list[Segment] = []
        self._spares: list[str] = []
        self._open = False
        self._end = 0
        self._next = 1
        self._durable = 1
        self._marked = True
        self._failure = ""
        self._mark: EndMark | None = None
        self._marked_epoch = 0
        self._recovered = b""  # the content of the last segment, while `accept` runs

    @classmethod
    def open(
        cls,
        directory: Path,
        *,
        segment_size: int = 1 << 20,
        strict: bool = False,
        progress: Progress | None = None,
        accept: Callable[[Self], None] | None = None,
        mark: EndMark | None = None,
    ) -> Self:
        """Open or create the log in `directory`, and make its records durable.

        Cost: reads everything once, and holds one segment in memory at a time.  A segment exceeds `segment_size` only if one append did.

        Args:
            directory: The directory of the log.
            segment_size: The size of a segment in bytes.
            strict: Reject a damaged log and leave it unchanged.  By default, damage is skipped and listed in `report`.
            progress: Called with the bytes read and the total bytes.
            accept: Called with the log after reading it and before any change.  It may raise to reject the log.
            mark: An end mark.  A log that ends before its mark is damaged.  The log updates and closes the mark.

        Raises:
            DamageError: The log is damaged and `strict` is set, or a newer version wrote it.
            OSError: The log cannot be read or written.
            ValueError: `segment_size` is out of range.
        """
        if not _PAGE // 8 <= segment_size <= LARGEST:
            raise ValueError(f"segment_size must be {_PAGE // 8} to {LARGEST} bytes, not {segment_size}")
        log = cls(Path(directory), segment_size)
        log._mark = mark
        try:
            log._recover(strict, progress, accept)
        except BaseException:
            log._close_files()
            raise
        return log

    # ---- recovery

    def _recover(self, strict: bool, progress: Progress | None, accept: Callable[[Self], None] | None) -> None:
        names = self._files.names()
        self._segments = parse_segment_names(self.directory, names)
        end = self.read_mark()
        self._marked_epoch = 0 if end is None else end.epoch
        findings = self._check_segments(end, progress)
        self.report, damaged = findings.report, findings.report.damaged
        if strict and damaged:
            more = f" ({len(damaged) - 1} more places are damaged)" if len(damaged) > 1 else ""
            advice = "restore it from a copy, or open it without `strict` to keep the readable records"
            raise DamageError(f"{damaged[0]}{more}; {advice}", damaged)
        self._next = self._durable = self.report.next
        if findings.in_place and findings.last.ending is Ending.CLOSED:
            findings = findings._replace(data=b"")  # nothing will be rewritten, so free the memory
        if accept is not None:
            self._recovered = findings.data
            accept(self)
            self._recovered = b""
        self._spares = sorted(name for name in names if SPARE.fullmatch(name))
        if self._segments:
            self._resume_appending(findings.data, findings.last, findings.in_place)
            return
        while self._spares:  # epochs may start over, which would make the spares' old frames valid again
            self._files.remove(self._spares.pop())
        self._start_segment(self._next)

    def read_mark(self) -> LogEnd | None:
        """Return the end that the log must reach, or None if it has no mark."""
        return None if self._mark is None else self._mark.read()

    def _check_segments(self, end: LogEnd | None, progress: Progress | None) -> LogFindings:
        """Read and check all segments."""
        total = sum(self._files.size(segment.path.name) for segment in self._segments)
        done = 0

        def read_segment(segment: Segment) -> bytes:
            nonlocal done
            data = self._files.read(segment.path.name)
            done += len(data)
            if progress is not None:
                progress(done, max(total, done))
            return data

        return check_segments(self.directory, self._segments, end, read_segment, self.survey)

    def survey(self, data: bytes, segment: Segment, until: int | None) -> Survey:
        """Return the readable parts of a segment."""
        return survey(data, segment.first, segment.seed, until)

    def _resume_appending(self, data: bytes, found: Survey, in_place: bool) -> None:
        """Make the last segment's readable records durable, and resume appending.  Start a new segment unless `in_place` is set."""
        segment = self._segments[-1]
        name = segment.path.name
        self._open, self._end = True, found.end
        if found.ending is not Ending.CLOSED or not in_place:
            # Rewrite the records before syncing.  After a process kill they may be only in the page cache, and a failed fsync during an
            # earlier start may have marked their pages clean.
            for stretch in found.stretches:
                self._files.write(name, memoryview(data)[stretch.offset : stretch.end], stretch.offset)
            if in_place:
                self._files.write(name, bytes(FRAME_SIZE), self._end)
            self._files.sync(name)
        self._files.sync_names()  # must precede any reuse of a spare
        if in_place:
            self._marked = found.ending is Ending.CLOSED
            segment.stretches = segment.stretches or (Stretch(self._end, self._end, self._next, self._next),)
            self._save_mark(segment, self._durable)
        else:
            self._start_segment(self._next)

    # ---- writing

    @property
    def next_sequence(self) -> int:
        """The number that the next record gets."""
        return self._next

    @property
    def first_sequence(self) -> int:
        """The number of the oldest record that the log may have."""
        return self._segments[0].first if self._segments else self._next

    @property
    def failed(self) -> bool:
        """True after a disk error.  Writes are rejected until `roll_back`."""
        return bool(self._failure)

    def append(self, records: Sequence[bytes]) -> int:
        """Append records and return the number of the last one.  They are durable after `sync`.

        Cost: one write.  A full segment adds three fsyncs, and a fourth if the log has a mark.

        Raises:
            OSError: If there is no space for a new segment, nothing was appended and the log stays usable.  After any other error, reopen
                the log or call `roll_back`.
            ValueError: The records exceed 2 GiB in total.
        """
        self._require_usable()
        if not records:
            return self._next - 1
        size = frames_size(records)
        if size > LARGEST:
            raise ValueError(f"{size} bytes cannot be appended at once: the limit is {LARGEST}")
        if self._end + size + FRAME_SIZE > self._segments[-1].size:
            self.sync()
            self._start_segment(self._next, size)
        segment = self._segments[-1]
        frames = encode_frames(records, self._next, self._durable, self._end, segment.seed)
        try:
            self._files.write(segment.path.name, frames, self._end)
        except BaseException as error:  # an interrupt also leaves the file in an unknown state
            self._mark_failed(error)
            raise
        self._end += len(frames) - FRAME_SIZE
        self._next += len(records)
        self._marked = False
        last = segment.stretches[-1]
        segment.stretches = (*segment.stretches[:-1], last._replace(end=self._end, stop=self._next))
        return self._next - 1

    def sync(self) -> None:
        """Make all appended records durable with one fsync.  Do nothing if they already are.

        Raises:
            OSError: The fsync failed.  Reopen the log to learn which records survived.
        """
        self._require_usable()
        if self._durable == self._next:
            return
        try:
            self._files.sync(self._segments[-1].path.name)
        except OSError as error:
            self._mark_failed(error)
            raise
        self._durable = self._next
        if self._mark is not None:
            self._mark.update(LogEnd(self._segments[-1].epoch, self._segments[-1].first, self._durable))

    def sync_mark(self) -> None:
        """Make the end mark's latest update durable.  Ignore errors, because an earlier end is still a valid lower bound."""
        if self._mark is not None:
            self._mark.sync()

    def _save_mark(self, newest: Segment, durable: int) -> None:
        """Record the newest segment in the end mark.  Call this once its name is durable, before acknowledging any of its records."""
        if self._mark is not None:
            self._mark.save_if_room(LogEnd(newest.epoch, newest.first, durable))

    def roll_back(self) -> None:
        """Drop the records appended since the last successful `sync`, and make the log usable again after a disk error.

        Cost: two more fsyncs than an append to a full segment.

        Raises:
            OSError: The rollback failed, so the records may reappear when the log is reopened.  The call can be retried.
        """
        last = self._segments[-1]
        last.stretches = tuple(item._replace(stop=min(item.stop, self._durable)) for item in last.stretches if item.first <= self._durable)
        self._failure = ""
        try:
            self._files.sync_names()  # if an earlier directory sync failed, a power loss could turn a spare back into a segment
            self._start_segment(self._durable)
        except OSError as error:
            self._mark_failed(error)
            raise

    def _start_segment(self, first: int, room: int = 0) -> None:
        """Start a new segment at record `first`, with space for at least `room` bytes of frames.  Earlier records must be durable."""
        epoch = max(self._segments[-1].epoch if self._segments else 0, self._marked_epoch) + 1
        size, needed = self._segment_size, FIRST_FRAME + room + FRAME_SIZE
        if size < needed:
            size = -(-needed // _PAGE) * _PAGE
        header = Header(epoch, first, size)
        segment = Segment.with_standard_name(self.directory, epoch, first)
        prepared = self._prepare_file(header)
        try:
            self._files.rename(prepared, segment.path.name)
            self._files.sync_names()
            self._save_mark(segment, first)
        except OSError as error:  # the new segment may exist, and recovery would ignore further writes to the previous one
            self._files.close_file(prepared)
            self._files.close_file(segment.path.name)
            self._mark_failed(error)
            raise
        self._close_segment()
        self._open, self._end = True, FIRST_FRAME
        self._next = self._durable = first
        self._marked = False
        segment.size, segment.stretches = size, (Stretch(FIRST_FRAME, FIRST_FRAME, first, first),)
        if self._segments:
            self._segments[-1].until = first
        self._segments.append(segment)

    def _prepare_file(self, header: Header) -> str:
        """Prepare a synced file with this header and no records, and return its temporary name.  Reuse a spare if possible."""
        start = header.encode() + bytes(FRAME_SIZE)
        name, files = "new.partial", self._files
        try:
            if self._has_spare(header.size):
                name = self._spares.pop()
                files.write(name, start, 0)
            else:
                files.create_file(name, start.ljust(header.size, b"\0"))
            files.sync(name)
        except OSError:
            with suppress(OSError):
                files.remove(name)
            raise
        return name

    def _has_spare(self, size: int) -> bool:
        """Return whether the last spare, an old segment file kept for reuse, has this size.  Forget spares that were deleted."""
        while self._spares:
            try:
                return self._files.size(self._spares[-1]) == size
            except FileNotFoundError:
                self._spares.pop()
        return False

    def truncate_before(self, sequence: int) -> None:
        """Drop the segments that hold only records below `sequence`.  A snapshot that covers those records must be durable first.

        If the log ends before `sequence`, it continues at `sequence`.  That keeps the numbering right when the log was lost and the
        snapshot was not.

        Raises:
            OSError: Some old segments may remain.
        """
        self._require_usable()
        if sequence > self._next:
            self.sync()
            self._start_segment(sequence)
        old = 0
        while old + 1 < len(self._segments) and self._segments[old + 1].first <= sequence:
            old += 1
        for segment in self._segments[:old]:  # oldest first, with a sync after each, so that a power loss leaves no gap
            if len(self._spares) < SPARES and segment.size == self._segment_size:
                self._files.rename(segment.path.name, f"{segment.epoch:010d}.spare")
                self._spares.append(f"{segment.epoch:010d}.spare")
            else:
                self._files.remove(segment.path.name)
            del self._segments[0]
            try:
                self.settle_spares()
            except OSError as error:
                self._mark_failed(error)
                raise

    def settle_spares(self) -> None:
        """Sync the directory after old segments were renamed for reuse.

        Otherwise a power loss could give a reused file its old name back, with the wrong content.
        """
        self._files.sync_names()

    def close(self) -> None:
        """Sync the log, write the closing mark, and close the files.

        The mark lets recovery distinguish later damage to the last records from a torn write.

        Raises:
            OSError: Some records may not be durable.  The log is closed anyway.
        """
        try:
            if self._open and not self._marked:
                self.sync()
                segment = self._segments[-1]
                self._files.write(segment.path.name, closing_mark(self._next, self._end, segment.seed), self._end)
                self._files.sync(segment.path.name)
                self.sync_mark()
        finally:
            self._close_files()

    def _close_files(self) -> None:
        self._close_segment()
        if self._mark is not None:
            self._mark.close()

    def _close_segment(self) -> None:
        if self._open:
            self._files.close_file(self._segments[-1].path.name)
            self._open = False

    def _mark_failed(self, error: BaseException) -> None:
        self._failure = (isinstance(error, OSError) and error.strerror) or type(error).__name__
        self._close_segment()

    def _require_usable(self) -> None:
        if self._failure:
            raise OSError(errno.EIO, f"an earlier write failed ({self._failure}): open the log again", str(self.directory))
        if not self._open:
            raise ValueError(f"the log in {self.directory} is closed")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    # ---- reading

    def records(self, first: int | None = None) -> Iterator[tuple[int, bytes]]:
        """Yield (number, record) from number `first` on, including unsynced records and skipping damaged ones.

        Records that are truncated during the iteration are skipped.  Records that are appended during it may be skipped.

        Cost: reads each segment once, one at a time.

        Raises:
            DamageError: A record that was readable earlier is now unreadable.
            OSError: A segment cannot be read.
        """
        return self._read_records(first or 0, views=False)

    def view_records(self, first: int | None = None) -> Iterator[tuple[int, bytes | memoryview]]:
        """Yield records like `records`, but as views if their segment exceeds `segment_size`.  A view keeps its segment in memory."""
        return self._read_records(first or 0, views=True)

    def _read_records(self, start: int, *, views: bool) -> Iterator[tuple[int, Any]]:
        for segment in list(self._segments):
            if segment.epoch >= self._segments[0].epoch and segment.stretches and segment.stretches[-1].stop > start:
                wrap: Callable[[bytes], Any] = memoryview if views and segment.size > self._segment_size else bytes
                yield from segment.records(wrap(self._read_segment(segment)), start)

    def _read_segment(self, segment: Segment) -> bytes:
        data = self._files.read(segment.path.name)
        return self._recovered if data == self._recovered else data  # keep only one of two equal copies
