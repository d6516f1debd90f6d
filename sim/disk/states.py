"""Enumerate the states in which a power loss can leave a disk.

A crash sweep knows the disk model only through `crash_states`.  Each state comes with the `keep` text that makes `DiskImage.power_loss`
produce it, so a failure can be saved as a schedule.  The rules here must match that method; a test compares the two by brute force.

A state is a tree of names, with the kind, mode and content of each node and the hard links between files.  Each possible set of surviving
names is combined with each content of each file that is then visible (`sim/fs/contents.py`).  In the `zeros` states, all names and lengths
survive with a prefix of the data.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice, product
from math import prod
from random import Random
from typing import NamedTuple

from ..fs.contents import COUNTLESS, TooManyError, content_bound, ext4_contents, posix_contents
from ..fs.journal import JournalEntry
from ..fs.nodes import Directory, Inode, Node, Symlink, walk
from ..fs.power_loss import APPEND, DATA, LENGTH, NAME, Pending
from ..fs.sparse import Content, hash_content, put
from . import DiskImage

__all__ = ["COUNTLESS", "CrashStates", "crash_states", "digest_after", "digest_now"]

RECENT = 3
"""How many of the latest files, and of the latest changes of names, are damaged one at a time in a sample."""

LONGEST_LIST = 1024
"""The most units that an optional sample may list in its `keep`.  Longer lists would fill the memory and the saved schedule."""

REPEATS = 2000
"""How many choices of names may lead only to known states before the enumeration gives up and takes a sample."""

_SUMMED = 64
"""Up to this many choices of names, the bound on the states is a sum over them, which is tighter than a product."""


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
    states = _States(disk)
    pending = states.pending
    try:
        keeps = _all_states(states, limit)
    except TooManyError:
        keeps = {}
        further = chain(_varied_keeps(pending), _random_keeps(pending, samples, Random(seed))) if samples else ()
        for keep in dict.fromkeys(chain(_classic_keeps(pending), further)):
            keeps.setdefault(states.after(keep), keep)
        return CrashStates(keeps, _upper_bound(pending), complete=False)
    return CrashStates(keeps, len(keeps), complete=True)


def digest_after(disk: DiskImage, keep: str) -> bytes:
    """Return the digest of the state after a power loss with `keep`, without changing the disk."""
    return _States(disk).after(keep)


def digest_now(disk: DiskImage) -> bytes:
    """Return the digest of the state that programs see, which is the state after a kill."""
    tree = list(walk((disk.copy() if disk.stores() else disk).root))
    hashes = {node: hash_content(node.data) for _, node in tree if isinstance(node, Inode)}
    return _combine(tree, {node: node.mode for _, node in tree}, hashes)


def _combine(tree: Iterable[tuple[str, Node]], modes: Mapping[Node, int], hashes: Mapping[Inode, bytes]) -> bytes:
    first: dict[Node, str] = {}
    rows = []
    for path, node in sorted(tree, key=lambda entry: entry[0]):
        if not isinstance(node, Directory) or (node.explicit and not node.system):
            content = hashes[node] if isinstance(node, Inode) else node.target if isinstance(node, Symlink) else None
            rows.append((path, first.setdefault(node, path), modes.get(node, node.durable_mode), content))
    return hash_content(repr(rows).encode())


class _States:
    """Computes digests of states of one disk, and hashes each unchanged file only once."""

    def __init__(self, disk: DiskImage) -> None:
        self.pending = (disk.copy() if disk.stores() else disk).unsynced()
        self._durable: dict[Inode, bytes] = {}

    def digest(self, tree: Sequence[tuple[str, Node]], modes: Mapping[Node, int], hashes: Mapping[Inode, bytes]) -> bytes:
        """Return the digest of a state.  Files that are not in `hashes` have their durable content."""
        for _, node in tree:
            if isinstance(node, Inode) and node not in hashes and node not in self._durable:
                self._durable[node] = hash_content(node.durable_data)
        return _combine(tree, modes, {**self._durable, **hashes})

    def after(self, keep: str) -> bytes:
        """Return the digest of the disk after a power loss.  `keep` selects the unsynced changes that survive, as in `PowerLoss.keep`."""
        kept = self.pending.select(keep)
        tree, modes = self.pending.tree(kept)
        contents = {inode: self.pending.content(inode, kept, keep) for inode in _files(tree)}
        return self.digest(
            tree, modes, {inode: hash_content(content) for inode, content in contents.items() if content is not inode.durable_data}
        )


def _files(tree: Iterable[tuple[str, Node]]) -> list[Inode]:
    return list(dict.fromkeys(node for _, node in tree if isinstance(node, Inode)))


def _keep(places: Sequence[int]) -> str:
    return f"units:{','.join(map(str, sorted(places)))}" if places else "none"


# -- all states ---------------------------------------------------------------------------------------


def _all_states(states: _States, limit: int) -> dict[bytes, str]:
    """Return the `keep` of each distinct state.

    Raises:
        TooManyError: there are more than `limit`.
    """
    pending = states.pending
    if not pending.units:
        return {states.after("none"): "none"}
    keeps: dict[bytes, str] = {}

    def add(found: Iterable[tuple[bytes, str]]) -> bool:
        known = len(keeps)
        for digest, keep in found:
            keeps.setdefault(digest, keep)
            if len(keeps) > limit:
                raise TooManyError
        return len(keeps) > known

    contents, repeats = _Contents(pending, limit), 0
    for names in _journal_choices(pending):
        repeats += not add(_unit_states(states, names, contents))
        if repeats > REPEATS:
            raise TooManyError
    if not pending.ext4:
        add(_zero_states(states))
    if len(keeps) > 1 and keeps[everything := states.after("all")] != "none":
        keeps[everything] = "all"
    return keeps


def _journal_choices(pending: Pending) -> Iterator[list[int]]:
    """Yield the sets of journal units that can survive together, the empty set first.

    Sets that differ only inside directories that no path can reach are yielded once.
    """
    journal, needs = pending.journal, pending.needs
    if pending.ext4:
        yield from (journal[:length] for length in range(len(journal) + 1))
        return
    changes = dict(zip(journal, pending.changes(journal), strict=True))
    reachable = _reachable(pending, changes.values())
    births = {change.node: place for place, change in changes.items() if change.operation == "mkdir"}
    kept: set[int] = set()

    def matters(place: int) -> bool:
        change = changes[place]
        existing = [slot for slot in change.slots if slot[0] in reachable and (slot[0] not in births or births[slot[0]] in kept)]
        return any(not name or reachable[owner] or change.node.permanent for owner, name in existing)

    start = 0
    while True:  # count upwards; a change that does not matter is kept whenever it can be, because a later change may need it
        for place in journal[start:]:
            kept.discard(place)
            if kept.issuperset(needs[place]) and not matters(place):
                kept.add(place)
        listed: set[int] = set()
        for place in sorted(kept, reverse=True):
            if place in listed or matters(place):
                listed.update((place, *needs[place]))
        yield sorted(listed)
        free = (index for index in reversed(range(len(journal))) if journal[index] not in kept and kept.issuperset(needs[journal[index]]))
        start = next(free, -1) + 1
        if not start:
            return
        kept.add(journal[start - 1])


def _reachable(pending: Pending, changes: Iterable[JournalEntry]) -> dict[Node, bool]:
    """Map each node that some state has a path to, to whether its entries can survive the reboot there."""
    added: dict[Directory, list[Node]] = {}
    for change in changes:
        for (directory, _), node in change.entries.items():
            if node is not None:
                added.setdefault(directory, []).append(node)
    found: dict[Node, bool] = {}
    expanded: set[tuple[Node, bool]] = set()  # a renamed directory can be reached both inside and outside a temporary one
    stack: list[tuple[Node, bool]] = [(pending.root, True)]
    while stack:
        node, lasting = stack.pop()
        if isinstance(node, Directory):
            children = [*node.durable.values(), *added.get(node, ())]
            lasting = (lasting or node.holds_code) and not node.temporary
            if (node, lasting) not in expanded:
                expanded.add((node, lasting))
                stack += [(child, lasting) for child in (*(each for each in children if lasting or each.permanent), *node.implied.values())]
            lasting = lasting or any(child.permanent for child in children)
        found[node] = lasting or found.get(node, False)
    return found


class _Contents:
    """Caches the distinct contents of each file with pending units."""

    def __init__(self, pending: Pending, limit: int) -> None:
        self._pending = pending
        self._limit = limit
        self._known: dict[tuple[Inode, int, int], dict[bytes, list[int]]] = {}

    def of(self, inode: Inode, names: Sequence[int]) -> dict[bytes, list[int]]:
        """Map the hash of each content that the file can have together with these journal units to the places of its units."""
        pending, committed, flushed = self._pending, 0, 0
        if pending.ext4:
            committed = pending.journal[len(names)] if len(names) < len(pending.journal) else len(pending.units)
            sources = ((place, pending.units[place].source) for place in reversed(names))
            flushed = next((place for place, each in sources if isinstance(each, JournalEntry) and each.flushes and each.node is inode), 0)
        key = inode, bisect_left(pending.files[inode], committed), flushed
        if key not in self._known:
            limit = self._limit
            found = self._known[key] = {}
            contents = ext4_contents(pending, inode, committed, flushed, limit) if pending.ext4 else posix_contents(pending, inode, limit)
            for content, places in contents:
                found.setdefault(hash_content(content), places)
                if len(found) > limit:
                    raise TooManyError
        return self._known[key]


def _unit_states(states: _States, names: Sequence[int], contents: _Contents) -> Iterator[tuple[bytes, str]]:
    """Combine these journal units with each content of each file that has a name then."""
    tree, modes = states.pending.tree(names)
    options = {inode: contents.of(inode, names) for inode in _files(tree) if inode in states.pending.files}
    for hashes in product(*options.values()):
        chosen = dict(zip(options, hashes, strict=True))
        places = chain(names, *(options[inode][found] for inode, found in chosen.items()))
        yield states.digest(tree, modes, chosen), _keep(list(places))


def _zero_states(states: _States) -> Iterator[tuple[bytes, str]]:
    """Yield the states in which every file has its final length, with more and more of the data."""
    pending = states.pending
    tree, modes = pending.tree(pending.journal)
    images: dict[Inode, Content] = {}
    writes: dict[int, tuple[Inode, int, bytes]] = {}
    for inode in (inode for inode in _files(tree) if inode in pending.files or len(inode.data) != len(inode.durable_data)):
        end = len(inode.data)  # a later truncation removes everything beyond it
        for place in reversed(pending.files.get(inode, ())):
            unit = pending.units[place]
            if unit.kind == LENGTH:
                end = min(end, unit.offset)
            elif unit.offset < end:
                writes[place] = inode, unit.offset, unit.data[: end - unit.offset]
        kept = put(inode.durable_data.copy(), end, None)
        images[inode] = put(kept, len(inode.data), None)
    hashes = {inode: hash_content(image) for inode, image in images.items()}
    yield states.digest(tree, modes, hashes), "zeros"
    for lost, place in reversed(list(enumerate(reversed(pending.of_kind(DATA))))):
        if place in writes:
            inode, offset, piece = writes[place]
            if images[inode][offset : offset + len(piece)] != piece:
                images[inode] = put(images[inode], offset, piece)
                hashes[inode] = hash_content(images[inode])
                yield states.digest(tree, modes, hashes), f"zeros:{lost}"


# -- above the limit ----------------------------------------------------------------------------------


def _upper_bound(pending: Pending) -> int:
    """Return an upper bound on the number of states, or `COUNTLESS`."""
    counts = {inode: content_bound(pending, inode) for inode in pending.files}
    choices = list(islice(_journal_choices(pending), _SUMMED + 1))
    if len(choices) <= _SUMMED:
        total = sum(prod(counts.get(inode, 1) for inode in _files(pending.tree(names)[0])) for names in choices)
    else:
        chains: dict[int, int] = {}  # by the place of its last unit, the length of each chain, of which a prefix survives
        for place in pending.journal:
            chains[place] = 1 + next((chains.pop(need) for need in reversed(pending.needs[place]) if need in chains), 0)
        total = prod(length + 1 for length in chains.values()) * prod(counts.values())
    # The last `zeros` state is `all`, unless a write-back has failed.
    zeros = 0 if pending.ext4 else len(pending.of_kind(DATA)) + any(node.errors for node in pending.nodes)
    return min(total + zeros, COUNTLESS)


def _classic_keeps(pending: Pending) -> Iterator[str]:
    """Yield the states in which known crash bugs show."""
    yield from ("none", "all")
    yield _keep(pending.journal)  # rename before data
    yield "zeros"  # length before data
    if data := pending.of_kind(DATA, APPEND):
        yield f"prefix:{data[-1]}"  # torn tail


def _varied_keeps(pending: Pending) -> Iterator[str]:
    """Yield variations of the classic states."""
    count, metadata = len(pending.units), pending.of_kind(NAME, LENGTH)
    yield "zeros:1"  # the tail is zeros
    optional = [metadata, pending.of_kind(LENGTH, DATA, APPEND)]  # truncation before data, data before names
    losses = [{place} for place in pending.of_kind(NAME)[-RECENT - 1 :]]  # only this change of names is lost
    for inode in _recent_files(pending):
        own = [place for place in pending.files[inode] if pending.units[place].data]
        optional.append([*metadata, *own])  # only this file has its data
        losses += [set(own), set(own[-1:]), set(own[:1])]  # only this file is without data, is torn, or has a hole
    optional += [[place for place in range(count) if place not in lost] for lost in losses]
    yield from (_keep(places) for places in optional if len(places) <= LONGEST_LIST)


def _recent_files(pending: Pending) -> list[Inode]:
    """Return the files with pending data that were last written or renamed."""
    latest = dict.fromkeys(unit.node for unit in reversed(pending.units))
    return [node for node in latest if isinstance(node, Inode) and node in pending.files][:RECENT]


def _random_keeps(pending: Pending, samples: int, random: Random) -> Iterator[str]:
    """Yield a random subset of the units and a random prefix in turn."""
    journal = set(pending.journal)
    for sample in range(samples):
        if sample % 2:
            yield f"prefix:{random.randrange(len(pending.units))}"
        elif len(pending.units) > LONGEST_LIST:
            yield f"subset:{random.randrange(2**32)}"
        else:  # `subset` would lose nearly all ordered changes of names, since the first lost one takes the later ones with it
            share = random.random()
            names = pending.journal[: random.randint(0, len(journal))]
            names = [place for place in names if pending.ext4 or pending.changes([place])[0].ordered or random.random() < (1 + share) / 2]
            yield _keep([*names, *(place for place in range(len(pending.units)) if place not in journal and random.random() < share)])
