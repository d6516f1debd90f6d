"""Enumerate the contents that a power loss can leave in one file.

Under `posix` a file is independent of everything else.  A prefix of its truncations survives.  Of the writes before the first lost
truncation, a prefix survives in each sector.  Under `ext4` the journal decides which truncations survive, the appends survive as a prefix,
and only overwrites are independent.  These rules must match `Pending.select`; a test compares the two by brute force.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import product
from math import prod

from .nodes import SECTOR, Inode
from .power_loss import APPEND, DATA, LENGTH, Pending
from .sparse import Content, put

__all__ = ["COUNTLESS", "TooManyError", "content_bound", "ext4_contents", "posix_contents"]

COUNTLESS = 10**15
"""Counts of states stop growing here."""

type Outcome = tuple[Content, list[int]]
"""The bytes of a file, and the places of the units that a `keep` must list to get them."""


class TooManyError(Exception):
    """There are more states than the limit."""


def posix_contents(pending: Pending, inode: Inode, limit: int) -> Iterator[Outcome]:
    """Yield every content of a file, some of them more than once.

    Raises:
        TooManyError: there are more than `limit` distinct ones.
    """
    for stage in _stages(pending, inode):
        if stage.count() > limit:
            raise TooManyError
        yield from stage.contents()


def ext4_contents(pending: Pending, inode: Inode, committed: int, flushed: int, limit: int) -> Iterator[Outcome]:
    """Yield every content of a file, some of them more than once.

    The journal survives up to the place `committed`, and it orders the file's writes before the place `flushed`.  Both are exclusive.

    Raises:
        TooManyError: there are more than `limit` distinct ones.
    """
    units = pending.units
    places = pending.files[inode]
    end = next((place for place in places if place >= committed and units[place].kind == LENGTH), len(units))
    places = [place for place in places if place < end]
    truncations = [place for place in places if units[place].kind == LENGTH]
    forced = {*truncations, *(place for place in places if place < flushed)}
    appends = [place for place in places if flushed <= place < committed and units[place].kind == APPEND]
    last, length = (truncations[-1], 0) if truncations else (-1, len(inode.durable_data))
    if sum(place > last and units[place].offset >= length for place in appends) > limit:  # each of these gives another length
        raise TooManyError
    for count in range(len(appends) + 1):
        chosen = appends[max(count - 1, 0) : count]
        kept = pending.complete(forced.union(chosen), places)
        base = pending.content(inode, kept)
        versions = _overwrites(pending, inode, places, kept, base)
        if prod(map(len, versions.values())) > limit:
            raise TooManyError
        for choice in product(*(each.items() for each in versions.values())):
            content = base.copy()
            for sector, (data, _) in zip(versions, choice, strict=True):
                content = put(content, sector * SECTOR, data)
            yield content, [*chosen, *(place for _, place in choice if place != _UNWRITTEN)]


def _overwrites(pending: Pending, inode: Inode, places: Sequence[int], kept: set[int], base: Content) -> dict[int, dict[bytes, int]]:
    """Return the distinct versions of each sector that overwrites can add to `base`, with the place of the last write that each keeps."""
    length, blocked = len(inode.durable_data), set[int]()
    writes: list[tuple[int, int, bytes]] = []
    for place in places:
        unit = pending.units[place]
        if unit.kind == LENGTH:
            length = unit.offset
            writes = [(earlier, offset, data[: length - offset]) for earlier, offset, data in writes if offset < length]
        elif unit.kind == APPEND and place in kept:
            length = max(length, unit.offset + len(unit.data))
        elif unit.kind == APPEND:
            blocked.update(unit.sectors)  # a later write to one of these would take this append along
        elif place not in kept and unit.offset < length and unit.offset // SECTOR not in blocked:
            writes.append((place, unit.offset, unit.data[: length - unit.offset]))
    latest: dict[int, Content] = {}
    versions: dict[int, dict[bytes, int]] = {}
    for place, offset, data in writes:
        sector, start = divmod(offset, SECTOR)
        if sector not in latest:
            latest[sector] = bytearray(base[sector * SECTOR : (sector + 1) * SECTOR])
            versions[sector] = {bytes(latest[sector]): _UNWRITTEN}
        latest[sector] = put(latest[sector], start, data)
        versions[sector].setdefault(bytes(latest[sector]), place)
    return versions


def content_bound(pending: Pending, inode: Inode) -> int:
    """Return an upper bound on the number of a file's distinct contents, or `COUNTLESS`."""
    if not pending.ext4:
        return min(sum(stage.count() for stage in _stages(pending, inode)), COUNTLESS)
    units = [pending.units[place] for place in pending.files[inode]]
    kinds = Counter(unit.kind for unit in units)
    bound = (kinds[LENGTH] + 1) * (kinds[APPEND] + 1)
    for writes in Counter(unit.offset // SECTOR for unit in units if unit.kind == DATA).values():
        bound = min(bound * (writes + 1), COUNTLESS)
    return bound


type _Version = tuple[bytes, int]
"""One sector after some writes: its bytes, padded with zeros, and the length to which they extend the file (0 if they do not)."""

_UNWRITTEN = -1
"""The place of a sector's version that keeps no write."""


class _Stage:
    """The contents that one file can have when a given prefix of its truncations survives.

    `versions` maps each sector that was written to its distinct versions, and each version to the place of the last write that it keeps.
    """

    def __init__(self, durable: Content) -> None:
        self.base = durable.copy()
        self.truncations: list[int] = []
        self.versions: dict[int, dict[_Version, int]] = {}
        self._latest: dict[int, _Version] = {}

    def write(self, place: int, offset: int, piece: bytes) -> None:
        """Add the version that keeps this write to one sector, and the earlier writes to that sector."""
        sector, start = divmod(offset, SECTOR)
        if sector not in self.versions:
            self._latest[sector] = bytes(self.base[sector * SECTOR : (sector + 1) * SECTOR]).ljust(SECTOR, b"\0"), 0
            self.versions[sector] = {self._latest[sector]: _UNWRITTEN}
        data, length = self._latest[sector]
        end = offset + len(piece)
        self._latest[sector] = data[:start] + piece + data[start + len(piece) :], max(length, end if end > len(self.base) else 0)
        self.versions[sector].setdefault(self._latest[sector], place)

    def truncate(self, place: int, length: int) -> None:
        """Become the next stage, in which this truncation survives too."""
        self.base = put(self.base, length, None)
        self.truncations.append(place)
        earlier, self.versions = self.versions, {}
        for sector, versions in earlier.items():
            left = length - sector * SECTOR
            if left > 0:
                self._latest[sector] = self._latest[sector][0][:left].ljust(SECTOR, b"\0"), 0
                self.versions[sector] = {}
                for (data, _), last in versions.items():
                    self.versions[sector].setdefault((data[:left].ljust(SECTOR, b"\0"), 0), last)

    def count(self) -> int:
        """Return the number of distinct contents, or `COUNTLESS`.  It follows `contents` without building them."""
        unextended, extended, before = 1, 0, 1
        for _, versions in sorted(self.versions.items()):
            inside = sum(not length for _, length in versions)
            unextended = min(unextended * inside, COUNTLESS)
            extended += before * (len(versions) - inside)
            before = min(before * len({data for data, _ in versions}), COUNTLESS)
        return min(unextended + extended, COUNTLESS)

    def contents(self) -> Iterator[Outcome]:
        """Yield each distinct content once, with the places of the units to keep.

        Contents are grouped by length.  The last sector that extends the file sets the length, so only the bytes of earlier sectors matter.
        """
        sectors = sorted(self.versions.items())
        inside = [[(sector, data, last) for (data, length), last in versions.items() if not length] for sector, versions in sectors]
        for choice in product(*inside):
            yield self._build(choice, len(self.base))
        before: list[list[tuple[int, bytes, int]]] = []
        for sector, versions in sectors:
            for (data, length), last in versions.items():
                for choice in product(*before) if length else ():
                    yield self._build((*choice, (sector, data, last)), length)
            distinct = {data: last for (data, _), last in reversed(versions.items())}
            before.append([(sector, data, last) for data, last in distinct.items()])

    def _build(self, choice: Sequence[tuple[int, bytes, int]], length: int) -> Outcome:
        content = self.base.copy()
        for sector, data, _ in choice:
            content = put(content, sector * SECTOR, data)
        content = put(content, length, None)
        return content, [*self.truncations, *(last for _, _, last in choice if last != _UNWRITTEN)]


def _stages(pending: Pending, inode: Inode) -> Iterator[_Stage]:
    """Yield a file's stage before each truncation and at the end.  It is one object, which changes between the yields."""
    stage = _Stage(inode.durable_data)
    for place in pending.files[inode]:
        unit = pending.units[place]
        if unit.kind == LENGTH:
            yield stage
            stage.truncate(place, unit.offset)
        else:
            stage.write(place, unit.offset, unit.data)
    yield stage
