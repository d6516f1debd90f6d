"""Decide which pending changes survive a power loss.

Pending changes are cut into *units*: one change of names or of a mode, one truncation, or the part of a write that falls into one sector.
Under `ext4` the unit of appended data is a block.  A unit's *place* is its index in the order of issue.  A `keep` text chooses units:

==================  ==========================================================================================================
`none`, `all`       nothing that was pending; everything
`prefix:3`          the first three units
`subset:77`         a pseudo-random half of the units, chosen by the number
`units:0,2`         the units at these places
`zeros`             names and lengths, but no data.  Appended data read as zeros, except under `ext4`, where they are missing
`zeros:1`           the same, but only the last unit of data is lost
==================  ==========================================================================================================

The model then corrects the choice, so every `keep` gives a state that the model allows.  A change of names is lost if a change that it
needs is lost.  A write takes along the earlier writes to its sector and the file's earlier truncations.  Under `ext4` truncations are
ordered with the names, and an append takes along the file's earlier appends and all earlier names.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from ..noise import keyed_bytes
from .journal import JournalEntry, prerequisites
from .models import EXT4
from .nodes import BLOCK, SECTOR, Directory, Inode, Node, Write, walk
from .sparse import Content, put

__all__ = ["APPEND", "DATA", "LENGTH", "NAME", "Dropped", "Pending", "Unit", "parse_keep"]

NAME, LENGTH, DATA, APPEND = "name", "length", "data", "append"
"""The kinds of unit.  `NAME` includes changes of a mode.  Only `ext4` distinguishes `APPEND` from `DATA`."""

_KEEP = re.compile(r"none|all|zeros|(zeros|prefix|subset):[0-9]{1,18}|units:([0-9]{1,18}(,[0-9]{1,18})*)?")


def parse_keep(keep: str) -> tuple[str, tuple[int, ...]]:
    """Split `subset:77` into its word and numbers.

    Raises:
        ValueError: it is none of the forms in the module docstring.
    """
    if not _KEEP.fullmatch(keep):
        forms = "none, all, zeros, zeros:N, prefix:N, subset:N or units:N,N,..."
        raise ValueError(f"{keep[:60]!r} is not a valid `keep`; use {forms}")
    word, _, rest = keep.partition(":")
    return word, tuple(int(item) for item in rest.split(",") if item)


class Unit(NamedTuple):
    """The smallest thing that a power loss keeps or drops.  `data` is empty unless the kind is `DATA` or `APPEND`."""

    number: int
    offset: int
    kind: str
    node: Node
    source: JournalEntry | Write
    data: bytes = b""

    @property
    def sectors(self) -> range:
        """The numbers of the sectors that its data touch."""
        return range(self.offset // SECTOR, (self.offset + len(self.data) - 1) // SECTOR + 1)


class Dropped(NamedTuple):
    """An operation that a power loss undid, wholly or in part.

    Attributes:
        operation: `write`, `truncate`, a `JournalEntry.operation`, or `reboot` for an entry of a temporary folder.
        path: The path without a leading slash, as programs saw it last.  A rename has `old -> new`.
        boundary: The ordinal of the host's disk operation, which is `boundary` in the detail of its trace event.  It is 0 for `reboot`.
        size: The bytes that a write wrote and had not synced.
        lost: How many of those bytes were lost.
    """

    operation: str
    path: str
    boundary: int
    size: int = 0
    lost: int = 0


class Pending:
    """The units of a disk at one moment, and the states that keeping some of them gives.  Nothing here changes the disk.

    Attributes:
        nodes: Every node that has a name now, or can have one after a power loss.
        units: All units, by place.
        files: The places of the units of each file with pending content.
        journal: The places of the units that survive by the rules for names.
        needs: For each place in `journal`, the places that it directly needs.
    """

    def __init__(self, root: Directory, changes: Sequence[JournalEntry], nodes: Iterable[Node], persistence: str) -> None:
        self.root = root
        self.nodes = list(nodes)
        self.ext4 = persistence == EXT4
        units = [Unit(change.number, 0, NAME, change.node, change) for change in changes]
        for node in self.nodes:
            if isinstance(node, Inode):
                for write in node.pending:
                    units += _cut(node, write)
        self.units = sorted(units, key=lambda unit: unit[:2])
        self.files: dict[Inode, list[int]] = {}
        for place, unit in enumerate(self.units):
            if unit.kind != NAME and isinstance(unit.node, Inode):
                self.files.setdefault(unit.node, []).append(place)
        self.journal = self.of_kind(NAME, LENGTH) if self.ext4 else self.of_kind(NAME)
        needs = [[index - 1] if index else [] for index in range(len(self.journal))] if self.ext4 else prerequisites(changes)
        self.needs = {place: [self.journal[index] for index in indices] for place, indices in zip(self.journal, needs, strict=True)}

    def of_kind(self, *kinds: str) -> list[int]:
        """Return the places of the units of these kinds."""
        return [place for place, unit in enumerate(self.units) if unit.kind in kinds]

    def changes(self, places: Iterable[int]) -> list[JournalEntry]:
        """Return the changes of names and modes among these places, oldest first."""
        return [source for place in sorted(places) if isinstance(source := self.units[place].source, JournalEntry)]

    def select(self, keep: str) -> set[int]:
        """Return the places of the units that survive a power loss with `keep`."""
        kept = self._choose(keep)
        for place in self.journal:
            if not kept.issuperset(self.needs[place]):
                kept.discard(place)
        return self.complete(kept, range(len(self.units)))

    def _choose(self, keep: str) -> set[int]:
        word, numbers = parse_keep(keep)
        places = range(len(self.units))
        if word == "none":
            return set()
        if word == "all":
            return set(places)
        if word == "zeros":
            data = self.of_kind(DATA, APPEND)
            return set(places).difference(data[max(len(data) - numbers[0], 0) :] if numbers else data)
        if word == "prefix":
            return set(places[: numbers[0]])
        if word == "units":
            return {place for place in numbers if place in places}
        coins = keyed_bytes(numbers[0], "power-loss")
        return {place for place in places if coins[place // 8 % 32] >> place % 8 & 1}

    def complete(self, kept: set[int], places: Sequence[int]) -> set[int]:
        """Add to `kept` each unit of `places` that must survive if the kept units do.  Return `kept`."""
        written: set[Node] = set()
        appended: set[Node] = set()
        flushed: set[Node] = set()
        sectors: set[tuple[Node, int]] = set()
        committed = False
        for place in reversed(places):
            unit = self.units[place]
            node, kind = unit.node, unit.kind
            touched = [(node, sector) for sector in unit.sectors] if unit.data else []
            if unit.data:
                needed = node in flushed or (kind == APPEND and node in appended) or not sectors.isdisjoint(touched)
            else:
                needed = committed or (kind == LENGTH and node in written)
            if needed or place in kept:
                kept.add(place)
                sectors.update(touched)
                committed = committed or (self.ext4 and kind != DATA)
                if kind == APPEND:
                    appended.add(node)
                if not isinstance(unit.source, JournalEntry):
                    written.add(node)
                elif unit.source.flushes:
                    flushed.add(node)
        return kept

    def tree(self, kept: Iterable[int], *, rebooted: bool = True) -> tuple[list[tuple[str, Node]], Mapping[Node, int]]:
        """Return the (path, node) pairs that exist if the units at the indices `kept` survive, and the modes that those units set."""
        tables: dict[Directory, dict[str, Node]] = {}
        modes: dict[Node, int] = {}

        def table(directory: Directory) -> dict[str, Node]:
            if directory not in tables:
                tables[directory] = dict(directory.durable)
            return tables[directory]

        for change in self.changes(kept):
            change.apply(table)
            if change.mode is not None:
                modes[change.node] = change.mode
        return list(walk(self.root, lambda directory: tables.get(directory, directory.durable), rebooted=rebooted)), modes

    def content(self, inode: Inode, kept: set[int], keep: str = "") -> Content:
        """Return the content of a file if these units survive.  Without any change, that is `inode.durable_data` itself."""
        places = [place for place in self.files.get(inode, ()) if place in kept]
        padded = keep.startswith("zeros") and not self.ext4
        if not places and not (padded and len(inode.data) != len(inode.durable_data)):
            return inode.durable_data
        image = inode.durable_data.copy()
        for place in places:
            unit = self.units[place]
            if unit.kind == LENGTH:
                image = put(image, unit.offset, None)
            elif unit.kind == APPEND or not self.ext4:
                image = put(image, unit.offset, unit.data)
            elif unit.offset < len(image):  # on ext4 only the journal changes a length
                image = put(image, unit.offset, unit.data[: len(image) - unit.offset])
        if padded:
            image = put(image, len(inode.data), None)
        return image

    def dropped(self, kept: set[int]) -> list[Dropped]:
        """Return the operations that are undone if only these units survive, oldest first."""
        before = self.tree(kept, rebooted=False)[0]
        paths = {node: path for path, node in (*before, *walk(self.root))}
        found: dict[int, Dropped] = {}
        for place, unit in enumerate(self.units):
            source, lost = unit.source, place not in kept
            if unit.data:
                known = found.get(unit.number) or Dropped("write", paths.get(unit.node, ""), source.boundary)
                found[unit.number] = known._replace(size=known.size + len(unit.data), lost=known.lost + lost * len(unit.data))
            elif lost and isinstance(source, Write):
                found[unit.number] = Dropped("truncate", paths.get(unit.node, ""), source.boundary)
            elif lost and isinstance(source, JournalEntry) and source.operation != "close":
                names = " -> ".join(directory.path(name) for directory, name in source.entries)
                found[unit.number] = Dropped(source.operation, names or paths.get(unit.node, ""), source.boundary)
        left = dict(self.tree(kept)[0])
        emptied = [Dropped("reboot", path, 0) for path, _ in before if path not in left]
        return [*(each for each in found.values() if each.lost or not each.size), *sorted(emptied)]


def _cut(inode: Inode, write: Write) -> Iterator[Unit]:
    if write.data is None:
        yield Unit(write.number, write.offset, LENGTH, inode, write)
        return
    kind, size = (APPEND, BLOCK) if write.appends else (DATA, SECTOR)
    position = 0
    while position < len(write.data):
        step = size - (write.offset + position) % size
        yield Unit(write.number, write.offset + position, kind, inode, write, write.data[position : position + step])
        position += step
