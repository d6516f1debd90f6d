"""Find, read and check the segments of a log.

Nothing here changes a file, so a log can be read while another process writes to it.
"""

import re
from collections.abc import Generator, Iterable
from itertools import pairwise
from pathlib import Path

import msgspec

from .ordinary import Directory
from .report import Damage, DamageError
from .segment import FIRST_FRAME, VERSION, Ending, Header, Stretch, Survey, compute_epoch_seed, read_stretch

__all__ = ["SPARE", "Segment", "find_segments", "judge", "parse_segment_names"]

SPARE = re.compile(r"[0-9]{10,20}\.spare")
_SEGMENT = re.compile(r"(\d{10,20})-(\d{20})\.kwl")


class Segment(msgspec.Struct):
    """One segment file of a log.

    `first` is the number of its first record.  `until` is the first record of the next segment, or None for the last segment.  `size`
    (bytes) and `stretches` (the readable parts) are set once the file has been read.
    """

    path: Path
    epoch: int
    first: int
    until: int | None = None
    size: int = 0
    stretches: tuple[Stretch, ...] = ()

    @classmethod
    def with_standard_name(cls, directory: Path, epoch: int, first: int) -> Segment:
        """Return the segment with this epoch and first record, under its standard file name in `directory`."""
        return cls(directory / f"{epoch:010d}-{first:020d}.kwl", epoch, first)

    @property
    def seed(self) -> int:
        """The initial value of the segment's checksums."""
        return compute_epoch_seed(self.epoch)

    def records[Data: (bytes, memoryview)](self, data: Data, start: int) -> Generator[tuple[int, Data]]:
        """Yield (number, record) for each readable record in `data`, from number `start` on.

        Raises:
            DamageError: A record that was readable earlier is now unreadable.
        """
        for stretch in self.stretches:
            stop = yield from read_stretch(data, stretch, self.seed, start)
            if stop != stretch.stop:
                raise DamageError(f"{self.path}: record {stop} cannot be read any longer: open the log again")


def find_segments(directory: Path) -> list[Segment]:
    """Return the segments of the log in `directory`, in order.  A missing directory has none.

    Raises:
        OSError: The directory cannot be read.
    """
    return parse_segment_names(directory, Directory(directory).names())


def parse_segment_names(directory: Path, names: Iterable[str]) -> list[Segment]:
    """Return the segments among these file names, in order, without reading any file."""
    found = sorted((int(match[1]), int(match[2]), match[0]) for match in map(_SEGMENT.fullmatch, names) if match)
    segments = [Segment(directory / name, epoch, first) for epoch, first, name in found]
    for segment, follower in pairwise(segments):
        segment.until = max(follower.first, segment.first)
    return segments


def judge(segment: Segment, data: bytes, found: Survey) -> list[Damage]:
    """Return the damage in a segment, given its bytes and their survey.  A torn write is not damage.

    Raises:
        DamageError: A newer version wrote the segment.
    """
    header = Header.decode(data)
    if header is not None and header.version > VERSION:
        written = f"{segment.path} was written in version {header.version} of the format"
        raise DamageError(f"{written}, but this program reads version {VERSION}: use a newer Killpoint")
    name = str(segment.path)
    damaged: list[Damage] = []
    stop, end = segment.first, FIRST_FRAME
    for stretch in found.stretches:
        if stretch.first > stop:
            damaged.append(Damage(name, end, f"record {stop} cannot be read, but others follow", stop, stretch.first - 1))
        stop, end = stretch.stop, stretch.end
    cut = len(data) < (FIRST_FRAME if header is None else header.size)
    if found.next > stop:
        reason = f"record {stop} cannot be read, though it was durable"
        if cut:
            reason = f"the file was cut to {len(data)} bytes"
        elif segment.until is not None and found.ending is not Ending.TORN:
            reason = f"it ends, but the next segment begins with record {found.next}"
        damaged.append(Damage(name, min(end, len(data)), reason, stop, found.next - 1))
    elif cut:
        missing = segment.until is None and found.ending is Ending.TORN
        damaged.append(Damage(name, len(data), f"the file was cut to {len(data)} bytes", stop if missing else None))
    elif header is None:
        damaged.append(Damage(name, 0, "the header cannot be read"))
    elif (header.epoch, header.first) != (segment.epoch, segment.first):
        damaged.append(Damage(name, 0, f"this is another segment: epoch {header.epoch}, from record {header.first} on"))
    return damaged
