"""A write-ahead log in segments, for programs that use ordinary files.

==================================  ==================================================================================================
`EPOCH-FIRST.kwl`                   a segment (`segment`), by its epoch and its first record
`EPOCH.spare`                       one whose records were truncated, to be used again: its blocks are there already
`new.partial`                       one that a crash kept from getting its name
==================================  ==================================================================================================

Only the last segment is written to.  It gets a successor when it is full and durable.  So whatever a crash leaves, the successor says where
its predecessor ends.  The last segment has no successor, so only an `EndMark` can show that it is missing.

That is also how recovery drops records that were never durable, where some of them can be read and others cannot: it begins a new segment
in their place.  It never changes what it found damaged, so it may be killed at any point and run again.

After an error of the disk nothing can be said of what was written since the last `sync`, and asking the kernel again proves nothing.  So
the log refuses everything until it is opened anew, which writes those records again, or until `roll_back` has dropped them, which begins a
new segment in their place.  A disk that is full is no such error.

Each rule is a small method: planted bugs override one.

All methods block, and are called by one thread at a time; that no second process opens the same log is its user's business.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Self

from .end_mark import End, EndMark
from .examining import Findings, examine
from .ordinary import Directory
from .reading import Segment, segments_among
from .report import DamageError, Report
from .segment import FIRST_FRAME, FRAME_SIZE, Ending, Header, Stretch, Survey, closing_mark, encode_frames, frames_size, survey

__all__ = ["Progress", "SegmentedLog"]

Progress = Callable[[int, int], None]
"""Is told how many bytes were read, and how many there are."""

LARGEST = 2**31
"""Bytes of a segment, and of the records that are appended at once."""

SPARES = 4
"""Segments that are kept to be used again."""

_PAGE = 4096


class SegmentedLog:
    """Records with sequence numbers, from 1 on.  Make one with `open`."""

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
        """Read the log in a directory, which is made if it is not there, and make durable what was read.

        What is damaged is left out and reported, in `report`.  With `strict` it is refused instead, and nothing is changed.  `accept` may
        refuse it for reasons of its own: it is called when the log can be read, and nothing is changed if it raises.

        With a `mark`, a log that ends before the mark is damaged.  The log keeps the mark up to date, and closes it.

        Cost: reads everything once.  Memory is that of the largest segment, which is `segment_size` (bytes), or what was appended at once.

        Raises:
            DamageError: it is damaged, and `strict`; or a newer version has written it.
            OSError: it cannot be read or written.
            ValueError: no segment can have that size.
        """
        if not _PAGE // 8 <= segment_size <= LARGEST:
            raise ValueError(f"a segment has {_PAGE // 8} to {LARGEST} bytes, not {segment_size}")
        log = cls(Path(directory), segment_size)
        log._mark = mark
        try:
            log._recover(strict, progress, accept)
        except BaseException:
            log._release_all()
            raise
        return log

    # ---- recovery

    def _recover(self, strict: bool, progress: Progress | None, accept: Callable[[Self], None] | None) -> None:
        names = self._files.names()
        self._segments = segments_among(self.directory, names)
        end = self.read_mark()
        self._marked_epoch = 0 if end is None else end.epoch
        findings = self._look(end, progress)
        self.report, damaged = findings.report, findings.report.damaged
        if strict and damaged:
            more = f" ({len(damaged) - 1} more places are damaged)" if len(damaged) > 1 else ""
            advice = "restore it from a copy, or open it without `strict` to go on with what is left"
            raise DamageError(f"{damaged[0]}{more}; {advice}", damaged)
        self._next = self._durable = self.report.next
        if accept is not None:
            accept(self)
        self._spares = sorted(name for name in names if name.endswith(".spare"))
        if self._segments:
            self._go_on(findings.data, findings.last, findings.in_place)
            return
        while self._spares:  # epochs may begin anew, and theirs must not come back
            self._files.remove(self._spares.pop())
        self._begin(self._next)

    def read_mark(self) -> End | None:
        """Return the end that the log must reach, or None if it has no mark."""
        return None if self._mark is None else self._mark.read()

    def _look(self, end: End | None, progress: Progress | None) -> Findings:
        """Read all segments."""
        total = sum(self._files.size(segment.path.name) for segment in self._segments)
        done = 0

        def read(segment: Segment) -> bytes:
            nonlocal done
            data = self._files.read(segment.path.name)
            done += len(data)
            if progress is not None:
                progress(done, max(total, done))
            return data

        return examine(self.directory, self._segments, end, read, self.survey)

    def survey(self, data: bytes, segment: Segment, until: int | None) -> Survey:
        """What can be read of a segment."""
        return survey(data, segment.first, segment.seed, until)

    def _go_on(self, data: bytes, found: Survey, in_place: bool) -> None:
        """Make durable what was read of the last segment, and go on in it, or behind it if more than its end is unreadable."""
        segment = self._segments[-1]
        name = segment.path.name
        self._open, self._end = True, found.end
        if found.ending is not Ending.CLOSED or not in_place:
            # After a process kill the last records may be in the page cache only, and an fsync that failed in an earlier start has left its
            # pages marked as clean: so they are written again.
            for stretch in found.stretches:
                self._files.write(name, data[stretch.offset : stretch.end], stretch.offset)
            if in_place:
                self._files.write(name, bytes(FRAME_SIZE), self._end)
            self._files.sync(name)
        self._files.sync_names()  # before a spare gets another content
        if in_place:
            self._marked = found.ending is Ending.CLOSED
            segment.stretches = segment.stretches or (Stretch(self._end, self._end, self._next, self._next),)
            self._save_mark(segment, self._durable)
        else:
            self._begin(self._next)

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
        """True after an error of the disk: everything is refused until `roll_back`."""
        return bool(self._failure)

    def append(self, records: Sequence[bytes]) -> int:
        """Write records behind the others; they are durable after `sync`.  Returns the number of the last.

        Cost: one write; a segment that is full costs three fsyncs, and a fourth for a mark.

        Raises:
            OSError: if there is no room for another segment, none of them is in the log, and it goes on.  After any other error it must be
                opened again.
            ValueError: they have more than 2 GiB together.
        """
        self._check()
        if not records:
            return self._next - 1
        size = frames_size(records)
        if size > LARGEST:
            raise ValueError(f"{size} bytes cannot be appended at once: the limit is {LARGEST}")
        if self._end + size + FRAME_SIZE > self._segments[-1].size:
            self.sync()
            self._begin(self._next, size)
        segment = self._segments[-1]
        frames = encode_frames(records, self._next, self._durable, self._end, segment.seed)
        try:
            self._files.write(segment.path.name, frames, self._end)
        except BaseException as error:  # an interrupt, too, leaves nobody knows what
            self._fail(error)
            raise
        self._end += len(frames) - FRAME_SIZE
        self._next += len(records)
        self._marked = False
        last = segment.stretches[-1]
        segment.stretches = (*segment.stretches[:-1], last._replace(end=self._end, stop=self._next))
        return self._next - 1

    def sync(self) -> None:
        """Make everything durable that was appended, with one fsync; none if there is nothing.

        Raises:
            OSError: whether it is shows when the log is opened again.
        """
        self._check()
        if self._durable == self._next:
            return
        try:
            self._files.sync(self._segments[-1].path.name)
        except OSError as error:
            self._fail(error)
            raise
        self._durable = self._next
        if self._mark is not None:
            self._mark.update(End(self._segments[-1].epoch, self._segments[-1].first, self._durable))

    def sync_mark(self) -> None:
        """Make the mark's latest update durable.  An error is ignored, because an earlier end is still true."""
        if self._mark is not None:
            self._mark.sync()

    def _save_mark(self, newest: Segment, durable: int) -> None:
        """Record the newest segment, once its name is durable and before any record in it is acknowledged."""
        if self._mark is not None:
            self._mark.save_if_room(End(newest.epoch, newest.first, durable))

    def roll_back(self) -> None:
        """Drop what was appended since the last `sync` that succeeded, and go on, also after an error of the disk.

        Cost: two fsyncs more than for a segment that is full.

        Raises:
            OSError: the records may be there when the log is opened again.  This can be tried again.
        """
        last = self._segments[-1]
        last.stretches = tuple(item._replace(stop=min(item.stop, self._durable)) for item in last.stretches if item.first <= self._durable)
        self._failure = ""
        try:
            self._files.sync_names()  # what is spare may be part of the log after a power loss, if that has failed before
            self._begin(self._durable)
        except OSError as error:
            self._fail(error)
            raise

    def _begin(self, first: int, room: int = 0) -> None:
        """Go on in a new segment, which begins with this record and has room for so many bytes.  What is before it is durable."""
        epoch = max(self._segments[-1].epoch if self._segments else 0, self._marked_epoch) + 1
        size, needed = self._segment_size, FIRST_FRAME + room + FRAME_SIZE
        if size < needed:
            size = -(-needed // _PAGE) * _PAGE
        header = Header(epoch, first, size)
        segment = Segment.named(self.directory, epoch, first)
        prepared = self._prepared(header)
        try:
            self._files.rename(prepared, segment.path.name)
            self._files.sync_names()
            self._save_mark(segment, first)
        except OSError as error:  # the name may be there, and what is written to the segment before it would not count
            self._files.release(prepared)
            self._files.release(segment.path.name)
            self._fail(error)
            raise
        self._release()
        self._open, self._end = True, FIRST_FRAME
        self._next = self._durable = first
        self._marked = False
        segment.size, segment.stretches = size, (Stretch(FIRST_FRAME, FIRST_FRAME, first, first),)
        if self._segments:
            self._segments[-1].until = first
        self._segments.append(segment)

    def _prepared(self, header: Header) -> str:
        """The name of a file with this header and no records, durable but for that name: a spare one, or a new one full of zeros."""
        start = header.encode() + bytes(FRAME_SIZE)
        name, files = "new.partial", self._files
        try:
            if self._has_spare(header.size):
                name = self._spares.pop()
                files.write(name, start, 0)
            else:
                files.make(name, start.ljust(header.size, b"\0"))
            files.sync(name)
        except OSError:
            with suppress(OSError):
                files.remove(name)
            raise
        return name

    def _has_spare(self, size: int) -> bool:
        """Return whether the last spare has this size.  Forget spares that were deleted."""
        while self._spares:
            try:
                return self._files.size(self._spares[-1]) == size
            except FileNotFoundError:
                self._spares.pop()
        return False

    def truncate_before(self, sequence: int) -> None:
        """Remove what is older than this record, as far as whole segments are.  A snapshot that has it all must be durable.

        If the log ends before that record it goes on with it: so numbers stay right where the log was lost and the snapshot was not.

        Raises:
            OSError: the log may begin earlier.
        """
        self._check()
        if sequence > self._next:
            self.sync()
            self._begin(sequence)
        old = 0
        while old + 1 < len(self._segments) and self._segments[old + 1].first <= sequence:
            old += 1
        for segment in self._segments[:old]:  # the oldest first, each durable before the next: a power loss leaves no hole
            if len(self._spares) < SPARES and segment.size == self._segment_size:
                self._files.rename(segment.path.name, f"{segment.epoch:010d}.spare")
                self._spares.append(f"{segment.epoch:010d}.spare")
            else:
                self._files.remove(segment.path.name)
            del self._segments[0]
            try:
                self.settle_spares()
            except OSError as error:
                self._fail(error)
                raise

    def settle_spares(self) -> None:
        """Make durable which segments are spare now: else they may be part of the log after a power loss, and have another content."""
        self._files.sync_names()

    def close(self) -> None:
        """Make everything durable, and say in the log that this was its end: if that is damaged later, it looks like no torn write.

        Raises:
            OSError: it may not be durable.  The log is closed nevertheless.
        """
        try:
            if self._open and not self._marked:
                self.sync()
                segment = self._segments[-1]
                self._files.write(segment.path.name, closing_mark(self._next, self._end, segment.seed), self._end)
                self._files.sync(segment.path.name)
                self.sync_mark()
        finally:
            self._release_all()

    def _release_all(self) -> None:
        self._release()
        if self._mark is not None:
            self._mark.close()

    def _release(self) -> None:
        if self._open:
            self._files.release(self._segments[-1].path.name)
            self._open = False

    def _fail(self, error: BaseException) -> None:
        self._failure = (isinstance(error, OSError) and error.strerror) or type(error).__name__
        self._release()

    def _check(self) -> None:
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
        """All records from this number on, with their numbers; those that are not yet durable, too.  What is damaged is left out.

        What is truncated meanwhile is left out, too, and what is appended meanwhile may be.

        Cost: reads one segment after the other, each once.

        Raises:
            DamageError: a record cannot be read any longer.
            OSError: a segment cannot be read.
        """
        start = first or 0
        for segment in list(self._segments):
            if segment.epoch >= self._segments[0].epoch and segment.stretches and segment.stretches[-1].stop > start:
                yield from segment.records(self._files.read(segment.path.name), start)
