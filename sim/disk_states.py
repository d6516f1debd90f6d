"""Enumerate the states in which a power loss can leave a disk.

A crash sweep knows the disk model only through `crash_states`.  Each state comes with the `keep` text that makes `DiskImage.power_loss`
produce it, so a failure can be saved as a schedule.  The rules here must match that method; a test compares the two by brute force.

- Pending directory operations survive as a prefix.
- Files are independent of each other.  Of one file, a prefix of the truncations survives.  Of the writes before the first lost
  truncation, a prefix survives in each sector.
- In the `zeros` states, all names and lengths survive with a prefix of the data.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from hashlib import blake2b
from itertools import chain, product
from math import prod
from random import Random
from typing import NamedTuple, TypeAlias

from .disk import SECTOR, DiskImage, Inode, _apply, _put, _sectors

__all__ = ["COUNTLESS", "CrashStates", "crash_states", "digest_after", "digest_files"]

COUNTLESS = 10**15
"""Counts of states stop growing here."""

RECENT_FILES = 3
"""How many of the most recently changed files are damaged one at a time in a sample."""

LONGEST_LIST = 1024
"""The most units that an optional sample may list in its `keep`.  Longer lists would fill the memory and the saved schedule."""


class CrashStates(NamedTuple):
    """States of one disk after a power loss.

    `keeps` maps the digest of each state to its `keep`.  If it is `complete`, it holds all `total` states.  Otherwise it is a sample, and
    `total` is an upper bound: it counts equal files that are reached through different names or truncations more than once.
    """

    keeps: Mapping[bytes, str]
    total: int
    complete: bool


def crash_states(disk: DiskImage, limit: int, samples: int = 0, seed: int = 0) -> CrashStates:
    """Return every distinct state that a power loss could leave now, or a sample if there are more than `limit`.

    A sample always has the classic states: nothing or everything kept, rename before data, length before data, and a torn tail.  If
    `samples` is not 0, it also has variations of those, and that many pseudo-random states, which `seed` chooses.
    Cost: linear in the pending units and the size of the disk, for each state that is returned.
    """
    pending = _Pending(disk)
    if not pending.units:
        return CrashStates({pending.digest(disk._names, {}): "none"}, 1, complete=True)
    keeps = _all_states(pending, limit)
    if keeps is not None:
        return CrashStates(keeps, len(keeps), complete=True)
    keeps = {}
    further = chain(_varied_keeps(pending), _random_keeps(pending, samples, Random(seed))) if samples else ()
    for keep in dict.fromkeys(chain(_classic_keeps(pending), further)):
        keeps.setdefault(digest_after(disk, keep), keep)
    return CrashStates(keeps, _upper_bound(pending), complete=False)


def digest_files(files: Mapping[str, bytes | bytearray]) -> bytes:
    """Return the digest of a state, given the content of each file by name."""
    return _combine({path: _hash(content) for path, content in files.items()})


def digest_after(disk: DiskImage, keep: str) -> bytes:
    """Return the digest of the state after a power loss with `keep`, without changing the disk.  Cost: a copy of the disk."""
    copies: dict[Inode, Inode] = {}
    for inode in disk._inodes():
        copy = copies[inode] = Inode(inode.number)
        copy.cached, copy.durable, copy.pending = inode.cached, bytearray(inode.durable), list(inode.pending)  # `cached` is only read
    lost = DiskImage()
    lost._durable_names = {path: copies[inode] for path, inode in disk._durable_names.items()}
    lost._changes = [
        (number, {path: inode and copies[inode] for path, inode in bindings.items()}, folders)
        for number, bindings, folders in disk._changes
    ]
    lost.power_loss(keep)
    return digest_files(lost.durable())


def _hash(content: bytes | bytearray) -> bytes:
    return blake2b(content, digest_size=16).digest()


def _combine(hashes: Mapping[str, bytes]) -> bytes:
    return _hash(b"".join(f"{path!r}".encode() + hashes[path] for path in sorted(hashes)))


class _Pending:
    """The pending units of a disk.  A unit's *place* is its index in the order of issue, as `keep` counts."""

    def __init__(self, disk: DiskImage) -> None:
        self.disk = disk
        self.units = disk._units()
        self.places = {(number, offset): place for place, (number, offset, _) in enumerate(self.units)}
        self.files = [inode for inode in disk._inodes() if inode.pending]
        self._durable: dict[Inode, bytes] = {}

    def of_kind(self, *kinds: str) -> list[int]:
        """Return the places of the units of these kinds: `name`, `length` or `data`."""
        return [place for place, (_, _, kind) in enumerate(self.units) if kind in kinds]

    def of_file(self, inode: Inode) -> Iterator[tuple[int, int, bytes | None]]:
        """Yield the units of a file as (place, offset, data).  The data of a truncation is None."""
        for number, offset, data in inode.pending:
            for start, piece in _sectors(offset, data):
                yield self.places[number, start], start, piece

    def digest(self, names: Mapping[str, Inode], hashes: Mapping[Inode, bytes]) -> bytes:
        """Return the digest of a state.  Files that are not in `hashes` have their durable content."""
        for inode in names.values():
            if inode not in hashes and inode not in self._durable:
                self._durable[inode] = _hash(inode.durable)
        return _combine({path: hashes.get(inode) or self._durable[inode] for path, inode in names.items()})


def _keep(places: Sequence[int]) -> str:
    return f"units:{','.join(map(str, sorted(places)))}" if places else "none"


# -- all states ---------------------------------------------------------------------------------------


def _all_states(pending: _Pending, limit: int) -> dict[bytes, str] | None:
    """Return the `keep` of each distinct state, or None if there are more than `limit`."""
    contents: dict[Inode, dict[bytes, list[int]]] = {}
    for inode in pending.files:
        found = contents[inode] = {}
        for stage in _stages(pending, inode):
            if stage.count() > limit:
                return None
            for content, places in stage.contents():
                found.setdefault(_hash(content), places)
            if len(found) > limit:
                return None
    keeps: dict[bytes, str] = {}
    for digest, keep in chain(_unit_states(pending, contents), _zero_states(pending)):
        keeps.setdefault(digest, keep)
        if len(keeps) > limit:
            return None
    if len(keeps) > 1 and keeps[everything := digest_after(pending.disk, "all")] != "none":
        keeps[everything] = "all"
    return keeps


def _unit_states(pending: _Pending, contents: Mapping[Inode, Mapping[bytes, list[int]]]) -> Iterator[tuple[bytes, str]]:
    """Combine each prefix of the directory operations with each content of each file that has a name then."""
    names, named = dict(pending.disk._durable_names), pending.of_kind("name")
    for length in range(len(named) + 1):
        if length:
            _apply(names, pending.disk._changes[length - 1][1])
        files = [inode for inode in dict.fromkeys(names.values()) if inode in contents]
        for hashes in product(*(contents[inode] for inode in files)):
            chosen = dict(zip(files, hashes, strict=True))
            places = chain(named[:length], *(contents[inode][found] for inode, found in chosen.items()))
            yield pending.digest(names, chosen), _keep(list(places))


def _zero_states(pending: _Pending) -> Iterator[tuple[bytes, str]]:
    """Yield the states in which every file has its final length, with more and more of the data."""
    names, visible = pending.disk._names, set(pending.disk._names.values())
    images: dict[Inode, bytearray] = {}
    writes: dict[int, tuple[Inode, int, bytes]] = {}
    for inode in (inode for inode in pending.files if inode in visible):
        end = len(inode.cached)  # a later truncation removes everything beyond it
        for place, offset, data in reversed(list(pending.of_file(inode))):
            if data is None:
                end = min(end, offset)
            elif offset < end:
                writes[place] = inode, offset, data[: end - offset]
        images[inode] = inode.durable[:end].ljust(len(inode.cached), b"\0")
    hashes = {inode: _hash(image) for inode, image in images.items()}
    yield pending.digest(names, hashes), "zeros"
    for lost, place in reversed(list(enumerate(reversed(pending.of_kind("data"))))):
        if place in writes:
            inode, offset, piece = writes[place]
            if images[inode][offset : offset + len(piece)] != piece:
                _put(images[inode], offset, piece)
                hashes[inode] = _hash(images[inode])
                yield pending.digest(names, hashes), f"zeros:{lost}"


_Version: TypeAlias = tuple[bytes, int]
"""One sector after some writes: its bytes, padded with zeros, and the length to which they extend the file (0 if they do not)."""

_UNWRITTEN = -1
"""The place of a sector's version that keeps no write."""


class _Stage:
    """The contents that one file can have when a given prefix of its truncations survives.

    `versions` maps each sector that was written to its distinct versions, and each version to the place of the last write that it keeps.
    """

    def __init__(self, durable: bytearray) -> None:
        self.base = bytearray(durable)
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
        _put(self.base, length, None)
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

    def contents(self) -> Iterator[tuple[bytearray, list[int]]]:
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

    def _build(self, choice: Sequence[tuple[int, bytes, int]], length: int) -> tuple[bytearray, list[int]]:
        content = bytearray(self.base)
        for sector, data, _ in choice:
            _put(content, sector * SECTOR, data)
        _put(content, length, None)
        return content, [*self.truncations, *(last for _, _, last in choice if last != _UNWRITTEN)]


def _stages(pending: _Pending, inode: Inode) -> Iterator[_Stage]:
    """Yield a file's stage before each truncation and at the end.  It is one object, which changes between the yields."""
    stage = _Stage(inode.durable)
    for place, offset, piece in pending.of_file(inode):
        if piece is None:
            yield stage
            stage.truncate(place, offset)
        else:
            stage.write(place, offset, piece)
    yield stage


# -- above the limit ----------------------------------------------------------------------------------


def _upper_bound(pending: _Pending) -> int:
    """Return a number that is at least that of the states, or `COUNTLESS`."""
    counts = {inode: sum(stage.count() for stage in _stages(pending, inode)) for inode in pending.files}
    names = dict(pending.disk._durable_names)
    total = combinations = prod(counts.get(inode, 1) for inode in names.values())
    for _, bindings, _ in pending.disk._changes:
        combinations //= prod(counts.get(names[path], 1) for path in bindings if path in names)
        combinations *= prod(counts.get(inode, 1) for inode in bindings.values() if inode is not None)
        _apply(names, bindings)
        total += combinations
        if total >= COUNTLESS:
            break
    return min(total + len(pending.of_kind("data")), COUNTLESS)  # at most one `zeros` state for each unit of data


def _classic_keeps(pending: _Pending) -> Iterator[str]:
    """Yield the states in which known crash bugs show."""
    yield from ("none", "all")
    yield _keep(pending.of_kind("name"))  # rename before data
    yield "zeros"  # length before data
    if data := pending.of_kind("data"):
        yield f"prefix:{data[-1]}"  # torn tail


def _varied_keeps(pending: _Pending) -> Iterator[str]:
    """Yield variations of the classic states."""
    count, metadata = len(pending.units), pending.of_kind("name", "length")
    yield "zeros:1"  # the tail is zeros
    optional = [metadata, pending.of_kind("length", "data")]  # truncation before data, data before names
    for inode in _recent_files(pending):
        own = [place for place, _, piece in pending.of_file(inode) if piece is not None]
        optional.append([*metadata, *own])  # only this file has its data
        losses = set(own), set(own[-1:]), set(own[:1])  # only this file is without data, is torn, or has a hole
        optional += [[place for place in range(count) if place not in lost] for lost in losses]
    yield from (_keep(places) for places in optional if len(places) <= LONGEST_LIST)


def _recent_files(pending: _Pending) -> list[Inode]:
    """Return the files with pending data that were last written or renamed."""
    changed = {inode: inode.pending[-1][0] for inode in pending.files}
    for number, bindings, _ in pending.disk._changes:
        for inode in bindings.values():
            if inode is not None and inode in changed:
                changed[inode] = max(changed[inode], number)
    return sorted(changed, key=changed.__getitem__, reverse=True)[:RECENT_FILES]


def _random_keeps(pending: _Pending, samples: int, random: Random) -> Iterator[str]:
    """Yield a random subset of the units and a random prefix in turn."""
    names, others = pending.of_kind("name"), pending.of_kind("length", "data")
    for sample in range(samples):
        if sample % 2:
            yield f"prefix:{random.randrange(len(pending.units))}"
        elif len(pending.units) > LONGEST_LIST:
            yield f"subset:{random.randrange(2**32)}"
        else:  # `subset` would lose nearly all directory operations, since the first lost one takes the later ones with it
            share = random.random()
            yield _keep([*names[: random.randint(0, len(names))], *(place for place in others if random.random() < share)])
