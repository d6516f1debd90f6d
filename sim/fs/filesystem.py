"""The state of one disk, and the operations on its nodes.

Programs read the cached state.  Every change stays pending until a sync makes it durable, and the persistence model decides how much a sync
takes along.  The callers resolve paths and check that an operation is valid, so nothing here fails.
"""

import stat
from copy import deepcopy
from math import inf
from typing import Self

from ..devices.clock import EPOCH
from .holes import mark_blocks
from .journal import Journal, JournalEntry
from .mappings import Mapping
from .models import EXT4, LEGACY, POSIX
from .nodes import BLOCK, SECTOR, Device, Directory, Inode, Node, Symlink, Write, walk
from .power_loss import Dropped, Pending
from .sparse import Content, put

__all__ = ["DEVICES", "PRESENT", "TEMPORARY", "FileSystem"]

PRESENT = ("dev", "etc", "home", "mnt", "opt", "root", "run", "srv", "tmp", "usr", "var", "var/lib", "var/log", "var/run", "var/tmp")
"""Directories that every disk has."""

TEMPORARY = ("dev/shm", "run", "run/lock", "tmp", "var/lock", "var/run")
"""Directories that a reboot empties.  Every disk has them too, except under the legacy rules."""

DEVICES = ("null", "random", "urandom", "zero", "full")

_FIRST_IMPLIED = 1 << 40
"""Where the numbers of implied directories and devices begin."""


class FileSystem:
    """The nodes of one disk under a persistence model.

    Attributes:
        now: The time of the operation in progress, in seconds since 1970.  The caller sets it.
        boundary: The ordinal of that operation.  The caller sets it.
        version: A number that grows with every change and every sync.
        dropped: The operations that each power loss so far has undone.
        mirrored: The paths at which real files and folders of the project were created.
    """

    def __init__(self, persistence: str = POSIX) -> None:
        self.persistence = persistence
        self.legacy = persistence == LEGACY
        self.root = Directory(-1)
        self.journal = Journal()
        self.mappings: list[Mapping] = []
        self.now = EPOCH
        self.boundary = self.version = 0
        self.dropped: list[list[Dropped]] = []
        self.mirrored: set[str] = set()
        self._ext4 = persistence == EXT4
        self._changes = self._nodes = self._used = self._unjournaled = 0
        self._implied = _FIRST_IMPLIED
        self._truncated: dict[Inode, None] = {}
        """Under `ext4`, the files with a truncation that the next commit makes durable."""

    def mount(self) -> None:
        """Add the directories and devices that every machine has.  Programs that only use `host.disk` never need them."""
        if self.root.system:
            return
        self.root.system = True
        for path in PRESENT if self.legacy else (*PRESENT, *TEMPORARY):
            directory = self.root
            for name in path.split("/"):
                directory = self.imply(directory, name)
            directory.system = True
            directory.temporary = not self.legacy and path in TEMPORARY
        if not self.legacy:
            self.root.implied["dev"].implied["shm"].device = 2
            self.root.implied["dev"].devices = {name: Device(2 * _FIRST_IMPLIED + place, name) for place, name in enumerate(DEVICES)}

    # -- names ------------------------------------------------------------------------------------

    def _number_change(self) -> int:
        self.version += 1
        self._changes += 1
        return self._changes - 1

    def _number_node(self) -> int:
        if self.legacy:
            return self._number_change()
        self._nodes += 1  # a count of its own, so that programs see the same numbers under both models
        return self._nodes

    def _record(
        self, operation: str, node: Node, entries: dict[tuple[Directory, str], Node | None], *, ordered: bool = False
    ) -> JournalEntry:
        """Apply a change of names to the cached state, and add it to the journal."""
        change = JournalEntry(self._number_change(), self.boundary, operation, node, entries, ordered or self.persistence != POSIX)
        for (directory, name), new in entries.items():
            old = directory.entries.get(name) or self.pop_unjournaled(directory, name)
            if old is not None:
                old.links -= 1
                old.changed = self.now
            if new is not None:
                new.links += 1
                if isinstance(new, Directory):
                    new.parent, new.name = directory, name
            directory.modified = directory.changed = self.now
        change.apply(lambda directory: directory.entries)
        node.changed, node.touched = self.now, change.number
        self.journal.changes.append(change)
        return change

    def create_file(self, directory: Directory, name: str, mode: int = 0o644, *, ordered: bool = False) -> Inode:
        """Add an empty file.  With `ordered`, here and below, the change keeps its order with other ordered changes."""
        inode = Inode(self._number_node(), mode, self.now)
        _inherit(directory, inode)
        inode.created = self._record("create", inode, {(directory, name): inode}, ordered=ordered).number
        return inode

    def create_unnamed(self, mode: int) -> Inode:
        """Return an empty file that has no name until `link` gives it one, as `O_TMPFILE` does."""
        return Inode(self._number_node(), mode, self.now)

    def add_unjournaled(self, directory: Directory, name: str, mode: int) -> None:
        """Add an empty file without a change of the disk, so that the numbers of all other changes and nodes stay."""
        self._unjournaled += 1
        inode = Inode(3 * _FIRST_IMPLIED + self._unjournaled, mode, self.now)
        inode.links = 1
        _inherit(directory, inode)
        directory.unjournaled = {**directory.unjournaled, name: inode}

    def pop_unjournaled(self, directory: Directory, name: str) -> Node | None:
        """Remove and return the file that `add_unjournaled` has added under a name, if there is one."""
        node = directory.unjournaled.get(name)
        if node is not None:
            directory.unjournaled = {other: each for other, each in directory.unjournaled.items() if other != name}
        return node

    def preload(self, directory: Directory, name: str, content: bytes, mode: int) -> Inode:
        """Add a durable file, as if it had been there before the run."""
        inode = directory.entries[name] = directory.durable[name] = Inode(self._number_node(), mode)
        inode.links = 1
        self.fill(inode, bytearray(content))
        return inode

    def fill(self, inode: Inode, content: Content) -> None:
        """Give an empty file a durable content, which the file owns from now on."""
        inode.data, inode.durable_data = content, content.copy()
        self._used += len(content)
        self.version += 1

    def create_symlink(self, directory: Directory, name: str, target: str) -> None:
        """Add a symbolic link."""
        link = Symlink(self._number_node(), target, self.now)
        _inherit(directory, link)
        self._record("symlink", link, {(directory, name): link})

    def create_directory(self, parent: Directory, name: str, mode: int) -> None:
        """Add an empty directory."""
        if self.legacy or name in parent.implied:
            directory = self.imply(parent, name)
            directory.explicit, directory.mode, directory.durable_mode = True, mode, mode
            self.version += 1
        else:
            directory = Directory(self._number_node(), mode, self.now)
            directory.links = 0
            _inherit(parent, directory)
            directory.created = self._record("mkdir", directory, {(parent, name): directory}).number

    def imply(self, parent: Directory, name: str) -> Directory:
        """Return the implied subdirectory of this name, which is made if necessary."""
        directory = parent.implied.get(name)
        if directory is None:
            self._implied += 1
            directory = parent.implied[name] = Directory(self._implied)
            directory.parent, directory.name, directory.explicit = parent, name, False
        return directory

    def _adopt(self, parent: Directory, name: str) -> None:
        """Turn an implied directory into a durable entry, so that the journal can rename or remove it."""
        directory = parent.find(name)
        if isinstance(directory, Directory) and name not in parent.entries:
            self.journal.persist(lambda change: (parent, name) in change.entries)
            parent.entries[name] = parent.durable[name] = parent.implied.pop(name)
            directory.explicit = True

    def link(self, node: Node, directory: Directory, name: str) -> None:
        """Give a file another name."""
        self._record("link", node, {(directory, name): node})

    def unlink(self, directory: Directory, name: str, *, ordered: bool = False) -> None:
        """Remove a name of a file."""
        if self.pop_unjournaled(directory, name) is None:
            self._record("remove", directory.entries[name], {(directory, name): None}, ordered=ordered)

    def remove_directory(self, parent: Directory, name: str) -> None:
        """Remove an empty directory."""
        if self.legacy:
            parent.implied[name].explicit = False
            self.version += 1
        else:
            self._adopt(parent, name)
            self._record("rmdir", parent.entries[name], {(parent, name): None})

    def move(self, source: Directory, old: str, target: Directory, new: str, *, ordered: bool = False) -> None:
        """Rename atomically, and replace what has the new name."""
        if (unjournaled := self.pop_unjournaled(source, old)) is not None:
            source.entries[old] = unjournaled
        if old not in source.entries:
            self._adopt(source, old)
        node = source.entries[old]
        if isinstance(node, Directory):
            self._adopt(target, new)
        replaces = target.entries.get(new, node) is not node
        change = self._record("rename", node, {(source, old): None, (target, new): node}, ordered=ordered)
        change.flushes = replaces and _has_appends(node)  # auto_da_alloc

    def exchange(self, source: Directory, old: str, target: Directory, new: str) -> None:
        """Swap two entries atomically, as `RENAME_EXCHANGE` does."""
        node = source.entries[old]
        self._record("rename", node, {(source, old): target.entries[new], (target, new): node})

    def set_mode(self, node: Node, mode: int) -> None:
        """Change the permission bits."""
        node.mode = mode
        if self.legacy:
            node.durable_mode = mode
            self.version += 1
        else:
            self._record("chmod", node, {}).mode = mode

    # -- content ----------------------------------------------------------------------------------

    def write_to(self, inode: Inode, offset: int | None, data: bytes) -> None:
        """Write at `offset`, or at the end if it is None."""
        if not data:
            return
        length = len(inode.data)
        if offset is None:
            offset = length
        data, end, number = bytes(data), offset + len(data), self._number_change()
        if inode.hole_edges or offset >= length + BLOCK:
            _skip(inode, length, offset)
            _occupy(inode, offset, end)
        inode.data = put(inode.data, offset, data)
        inode.modified = inode.changed = self.now
        if end > length:
            self._used += end - length
        if self._ext4 and end > length:
            inside = max(length - offset, 0)
            if inside:
                inode.pending.append(Write(number, self.boundary, offset, data[:inside]))
            inode.pending.append(Write(number, self.boundary, offset + inside, data[inside:], appends=True))
        else:
            inode.pending.append(Write(number, self.boundary, offset, data))
        if self.mappings:
            self._refresh(inode, offset, end)

    def resize(self, inode: Inode, size: int) -> None:
        """Cut a file, or extend it with zeros."""
        length = len(inode.data)
        self._used += max(size - length, 0)
        if size > length:
            _skip(inode, length, size)
        elif inode.hole_edges:
            mark_blocks(inode.hole_edges, -(-size // BLOCK), inode.hole_edges[-1], hole=False)
        inode.data = put(inode.data, size, None)
        inode.modified = inode.changed = self.now
        inode.pending.append(Write(self._number_change(), self.boundary, size, None))
        if self._ext4:
            self._truncated[inode] = None
            inode.emptied = inode.emptied or not size
        self._refresh(inode, min(size, length), max(size, length))

    def allocate(self, inode: Inode, offset: int, size: int) -> None:
        """Reserve space for a part of a file, and extend the file with zeros if necessary; see posix_fallocate(3)."""
        if offset + size > len(inode.data):
            self.resize(inode, offset + size)
        _occupy(inode, offset, offset + size)

    def release(self, inode: Inode) -> None:
        """Note that a file was closed.  If it was emptied and rewritten, ext4 writes its data before the next commit."""
        if inode.emptied:
            inode.emptied = False
            if _has_appends(inode):
                self._record("close", inode, {}).flushes = True

    # -- memory maps ------------------------------------------------------------------------------

    def _refresh(self, inode: Inode, start: int, end: int) -> None:
        for mapping in self.mappings:
            if mapping.inode is inode:
                mapping.refresh(start, end)

    def stores(self) -> list[tuple[Inode, int, bytes]]:
        """Return the changes made through `mmap` that the files do not have yet, as (file, offset, data)."""
        return [(mapping.inode, offset, data) for mapping in self.mappings for offset, data in mapping.stores()]

    def absorb_stores(self, *, unmap: bool = False) -> None:
        """Record the changes made through `mmap` as unsynced writes.  With `unmap`, also end all maps."""
        stores = self.stores()
        if unmap:
            self.mappings = []
        for inode, offset, data in stores:
            self.write_to(inode, offset, data)

    def copy(self) -> Self:
        """Return an independent copy without memory maps.  Cost: linear in the size of the disk.

        Data written through shared maps become pending writes in the copy.
        """
        twin = deepcopy(self)
        twin.absorb_stores(unmap=True)
        return twin

    # -- syncing ----------------------------------------------------------------------------------

    def begin_sync(self) -> float:
        """Return the `began` of a sync that starts now.  Stores into a mapping are noticed late, so with one a sync covers everything."""
        return inf if self.mappings else self._changes

    def sync(self, inode: Inode, *, data_only: bool = False, began: float = inf) -> None:
        """Make a file's content durable, as `fsync` does.  With `data_only`, as `fdatasync` does.

        The changes since `began` may stay pending, because the write-back may have passed their pages.
        """
        self._sync_metadata(inode, data_only=data_only)
        inode.persist(began)

    def sync_part(self, inode: Inode, offset: int, size: int, *, data_only: bool = True) -> None:
        """Make the pages of a range durable, and the file's truncations, as `O_DSYNC` and `msync` do."""
        self._sync_metadata(inode, data_only=data_only)
        inode.persist(-1, truncations=inf, start=offset // BLOCK * BLOCK, end=-(-(offset + size) // BLOCK) * BLOCK)

    def _sync_metadata(self, inode: Inode, *, data_only: bool) -> None:
        self.version += 1
        changes = self.journal.changes
        if self._ext4:
            # The commit reaches the file's last change of metadata.  Allocating blocks for appended data is such a change, made now.
            if _has_appends(inode):
                self._commit(inf)
                return
            last = inode.created if data_only else inode.touched
            for write in inode.pending:
                if write.data is None or not data_only:
                    last = max(last, write.number)
            self._commit(last + 1)
        elif changes and not data_only and inode.touched >= changes[0].number:
            self.journal.persist(lambda change: change.node is inode and change.mode is not None)

    def sync_directory(self, directory: Directory, began: float = inf) -> None:
        """Make the entries and the mode of a directory durable.  Its own name is an entry of its parent.  See `sync` for `began`."""
        self.version += 1
        if self._ext4:
            self._commit(began)
        else:
            self.journal.persist(lambda change: change.number < began and any(owner is directory for owner, _ in change.slots))

    def _commit(self, before: float) -> None:
        """Commit the ext4 journal: make all metadata numbered below `before` durable, with the data that are ordered before it."""
        for change in self.journal.persist(lambda change: change.number < before):
            if change.flushes and isinstance(change.node, Inode):
                change.node.persist(change.number)
        for inode in self._truncated:
            inode.persist(-1, truncations=before)
        self._truncated = {inode: None for inode in self._truncated if any(write.data is None for write in inode.pending)}

    def sync_all(self) -> None:
        """Make everything durable, as `os.sync` does."""
        self.version += 1
        for inode in self.inodes():
            inode.persist(inf)
        self.journal.persist(lambda _change: True)

    def fail_write_back(self, inode: Inode, *, reported: bool = True) -> None:
        """Drop a file's pending writes, which programs can still read: Linux marks the pages clean when writing them fails."""
        self.version += 1
        if inode.pending and not self.legacy:
            inode.errors += 1
        if reported:
            inode.reported = inode.errors
        inode.pending.clear()

    def forget_all(self) -> None:
        """Fail the write-back of every file, without reporting the error yet."""
        for inode in self.inodes():
            self.fail_write_back(inode, reported=False)

    # -- power loss -------------------------------------------------------------------------------

    def inodes(self) -> list[Inode]:
        """Return every file that has a name now, or can have one after a power loss."""
        found: dict[Node, None] = {}
        stack = [self.root, *(node for change in self.journal.changes for node in change.entries.values() if node is not None)]
        while stack:
            node = stack.pop()
            if node not in found:
                found[node] = None
                if isinstance(node, Directory):
                    stack += (*node.entries.values(), *node.durable.values(), *node.implied.values())
        return [node for node in found if isinstance(node, Inode)]

    def unsynced(self) -> Pending:
        """Return the units that a power loss could lose now.  Cost: linear in the number of files and the pending bytes."""
        return Pending(self.root, self.journal.changes, self.inodes(), self.persistence)

    def count_unsynced(self, most: int) -> tuple[int, int, int]:
        """Count the files with unsynced data, the sectors of those data and the other unsynced changes, each up to `most`.

        Unlike `unsynced`, this does not cut the changes into units.  Cost: linear in the files and the changes, but not in their bytes.
        """
        files, sectors, others = 0, 0, len(self.journal.changes)
        for inode in self.inodes():
            touched: set[int] = set()
            for write in inode.pending:
                if write.data is None:
                    others += 1
                elif len(touched) < most and write.data:
                    last = (write.offset + len(write.data) - 1) // SECTOR
                    touched.update(range(write.offset // SECTOR, last + 1)[:most])
            files += bool(touched)
            sectors += len(touched)
            if min(files, others) >= most:
                break
        return min(files, most), min(sectors, most), min(others, most)

    @property
    def pending(self) -> int:
        """The number of units that a power loss could lose now."""
        return len((self.copy() if self.stores() else self).unsynced().units)

    def power_loss(self, keep: str) -> tuple[int, int]:
        """Lose power and reboot.  Return the number of units that `keep` has saved, and the number that were pending."""
        self.absorb_stores(unmap=True)
        pending = self.unsynced()
        kept = pending.select(keep)
        self.dropped.append(pending.dropped(kept))
        tree, modes = pending.tree(kept)
        nodes = dict.fromkeys((self.root, *(node for _, node in tree)))
        for node in nodes:
            node.mode = node.durable_mode = modes.get(node, node.durable_mode)
            node.links, node.reported = 0, node.errors
            if isinstance(node, Inode):
                node.durable_data = pending.content(node, kept, keep)
                node.data, node.pending, node.hole_edges, node.emptied = node.durable_data.copy(), [], [], False
        for change in pending.changes(kept):
            change.apply(lambda directory: directory.durable)
        self.journal.changes, self._truncated = [], {}
        self._reload(set(tree))
        return len(kept), len(pending.units)

    def _reload(self, tree: set[tuple[str, Node]]) -> None:
        """Set the cached entries to the durable entries that are in `tree`, and count the links."""
        self.version += 1
        self.root.links = 1
        stack = [("", self.root)]
        while stack:
            prefix, directory = stack.pop()
            directory.durable = {name: node for name, node in directory.durable.items() if (prefix + name, node) in tree}
            directory.entries = dict(directory.durable)
            for name, node in (*directory.entries.items(), *directory.implied.items()):
                node.links += 1
                if isinstance(node, Directory):
                    node.parent, node.name = directory, name
                    stack.append((f"{prefix}{name}/", node))

    def named(self) -> dict[str, Inode]:
        """Return the regular files that programs see, by path."""
        return {path: node for path, node in walk(self.root) if isinstance(node, Inode)}


def _inherit(parent: Directory, node: Node) -> None:
    """Give a new node its directory's device.  With the set-group-ID bit it also gets the group, and a new directory the bit."""
    node.device = parent.device
    if parent.mode & stat.S_ISGID:
        node.group = parent.group
        if isinstance(node, Directory):
            node.mode = node.durable_mode = node.mode | stat.S_ISGID


def _has_appends(node: Node) -> bool:
    return isinstance(node, Inode) and any(write.appends for write in node.pending)


def _skip(inode: Inode, start: int, end: int) -> None:
    """Mark as holes the blocks between the file's old end and a later offset."""
    mark_blocks(inode.hole_edges, -(-start // BLOCK), -(-end // BLOCK), hole=True)


def _occupy(inode: Inode, start: int, end: int) -> None:
    """Give space to the blocks that hold the bytes between two offsets."""
    mark_blocks(inode.hole_edges, start // BLOCK, -(-end // BLOCK), hole=False)
