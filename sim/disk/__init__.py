"""A disk as `host.disk`, faults and reports see it: files by path, and a limited amount of space.

Paths begin at the root, and resolve as on Linux.  A directory exists as soon as a file is in it, and its own name needs no sync.
A write stays pending until `fsync`, and a new, renamed or removed name until `fsync_directory`.  Pending names keep their order in a power
loss.  The nodes come from `sim/fs/`, so system calls see the same files.
"""

import errno
import os
from collections.abc import Sequence
from contextlib import suppress
from math import inf
from typing import NoReturn, cast

from ..fs.filesystem import FileSystem
from ..fs.holes import is_hole
from ..fs.journal import JournalEntry
from ..fs.nodes import BLOCK, SECTOR, Directory, Inode, Node, Symlink, walk
from ..fs.paths import NAME_MAX, fail, locate
from ..fs.power_loss import Pending, Unit, parse_keep
from ..fs.sparse import Content, compare_chunks, put

__all__ = ["BLOCK", "CAPACITY", "SECTOR", "Directory", "DiskImage", "Inode", "JournalEntry", "Node", "Pending", "Symlink", "Unit"]
__all__ += ["Content", "compare_chunks", "parse_keep", "put", "walk"]

CAPACITY = 128 * 2**20
"""The capacity of a disk in bytes.  A runaway program gets ENOSPC long before the simulator runs out of memory."""


class DiskImage(FileSystem):
    """The state of one disk, with operations by path.  They are synchronous: `SimDisk` in `host_disk.py` adds time and boundaries."""

    # -- paths ------------------------------------------------------------------------------------

    def _follow(self, directory: Directory, name: str) -> Node | None:
        node = directory.entries.get(name)
        if not isinstance(node, Symlink):
            return node
        try:
            return locate(self.root, directory, name, follow=True).node
        except OSError:
            return None

    def _directory(self, path: str, *, make: bool = False) -> Directory | None:
        if ".." in path:
            path = self._skip_missing(path)
        if not path:
            return self.root
        folder, name = _split(path)
        if name == "..":
            return self._find_parent(path)
        parent = self._directory(folder, make=make)
        if parent is None or name in ("", "."):
            return parent
        node = self._follow(parent, name)
        if make and node is not None and not isinstance(node, Directory):
            fail(errno.ENOTDIR, path)
        if not isinstance(node, Directory):
            return self.imply(parent, name) if make else parent.implied.get(name)
        node.permanent = node.permanent or make
        return node

    def _skip_missing(self, path: str) -> str:
        """Remove each missing directory that a path leaves again with `..`.  A program cannot make an empty directory."""
        kept: list[str] = []
        for name in path.split("/"):
            if name == ".." and kept and self._is_missing("/".join(kept)):
                kept.pop()
            elif name not in ("", "."):
                kept.append(name)
        return "/".join(kept)

    def _is_missing(self, path: str) -> bool:
        try:
            return locate(self.root, self.root, path, follow=True).node is None
        except OSError as error:
            return error.errno == errno.ENOENT

    def _find_parent(self, path: str) -> Directory | None:
        """Resolve a path that ends in `..`.  The directories before that must exist."""
        try:
            return cast("Directory", locate(self.root, self.root, path, follow=True).node)
        except OSError:
            return None

    def refuse(self, path: str) -> NoReturn:
        """Raise the error of Linux for a path that is missing, or has a file in place of a directory or the reverse."""
        try:
            node = locate(self.root, self.root, self._skip_missing(path) or ".", follow=True).node
        except OSError as error:
            fail(error.errno or errno.ENOENT, path)
        if isinstance(node, Inode):
            fail(errno.ENOTDIR, path)
        fail(errno.EISDIR if self._blocks_file(node) else errno.ENOENT, path)

    def _blocks_file(self, node: Node | None) -> bool:
        """Return True for a program's directory.  A file may have the name of one that every machine has, such as `tmp`."""
        return node is self.root or (isinstance(node, Directory) and node.in_use and not node.system)

    def _entry(self, path: str) -> tuple[Directory, str]:
        """Return the directory and the name for a new entry."""
        folder, name = _split(path)
        directory = self._directory(folder, make=True)
        if directory is None:
            self.refuse(path)
        if name in ("", ".", "..") or self._blocks_file(directory.find(name)):
            fail(errno.EISDIR, path)
        if len(path) * 4 > NAME_MAX and max(map(len, os.fsencode(path).split(b"/"))) > NAME_MAX:
            fail(errno.ENAMETOOLONG, path)
        return directory, name

    def _find(self, path: str) -> Inode | None:
        folder, name = _split(path)
        directory = self._directory(folder)
        node = None if directory is None else self._follow(directory, name)
        return node if isinstance(node, Inode) else None

    def file(self, path: str) -> Inode:
        """Return the file of a name.

        Raises:
            OSError: there is none.
        """
        return self._find(path) or self.refuse(path)

    def exists(self, path: str) -> bool:
        """Return True if there is a file of this name."""
        return self._find(path) is not None

    def is_directory(self, path: str) -> bool:
        """Return True if a program has made this directory or something below it."""
        directory = self._directory(path)
        return directory is not None and directory.in_use

    def refuse_file(self, path: str) -> None:
        """Raise `NotADirectoryError` if the path of a directory has a file in it.  A missing directory counts as an empty one."""
        if self._directory(path) is None:
            with suppress(FileNotFoundError):
                self.refuse(path)

    def files(self) -> dict[str, int]:
        """Return the size in bytes of every file, sorted by path."""
        return {path: len(inode.data) for path, inode in sorted(self.named().items())}

    @property
    def directories(self) -> dict[str, None]:
        """The paths of the directories that programs have made, whether or not they hold a file."""
        return {path: None for path, node in walk(self.root) if isinstance(node, Directory) and node.explicit}

    def durable(self) -> dict[str, bytes]:
        """Return the files after a power loss that keeps nothing pending, sorted by path."""
        tree = walk(self.root, lambda directory: directory.durable, rebooted=True)
        return dict(sorted((path, bytes(node.durable_data)) for path, node in tree if isinstance(node, Inode)))

    def durable_copy(self) -> DiskImage:
        """Return a new disk with the durable state of this one."""
        if not self.legacy:
            twin = self.copy()
            twin.power_loss("none")
            twin.dropped.clear()
            return twin
        twin = DiskImage(self.persistence)
        for path, content in self.durable().items():
            twin.write(path, 0, content)
        twin.sync_all()
        return twin

    def list(self, path: str) -> Sequence[str]:
        """Return the names directly in a directory, sorted."""
        directory = self._directory(path)
        names = () if directory is None else (*directory.entries, *(name for name, child in directory.implied.items() if child.in_use))
        return sorted(set(names))

    # -- operations -------------------------------------------------------------------------------

    def read(self, path: str) -> bytes:
        """Return the cached content."""
        return bytes(self.file(path).data)

    def size(self, path: str) -> int:
        """Return the bytes in the cached content."""
        return len(self.file(path).data)

    def create(self, path: str) -> Inode:
        """Bind a name to a new, empty file."""
        inode = self.create_file(*self._entry(path), ordered=True)
        inode.permanent = True
        return inode

    def write(self, path: str, offset: int | None, data: bytes) -> None:
        """Write at `offset`, or at the end if it is None.  The file is created if necessary, even if `data` is empty."""
        _check(path, offset or 0)
        self.write_to(self._find(path) or self.create(path), offset, data)

    def truncate(self, path: str, size: int) -> None:
        """Cut a file, or extend it with zeros."""
        _check(path, size)
        self.resize(self.file(path), size)

    def rename(self, source: str, target: str) -> None:
        """Rename a file atomically: after a power loss either both names have changed or neither."""
        self.file(source).permanent = True
        self.move(*self._entry(source), *self._entry(target), ordered=True)

    def remove(self, path: str) -> None:
        """Remove the name of a file."""
        self.file(path)
        self.unlink(*self._entry(path), ordered=True)

    def fsync(self, path: str, began: float = inf) -> None:
        """Make the content of a file durable, or the names in a directory.  See `sync` for `began`."""
        if (file := self._find(path)) is not None:
            self.sync(file, began=began)
        elif self.is_directory(path):
            self.fsync_directory(path, began)
        else:
            self.refuse(path)

    def fsync_directory(self, path: str, began: float = inf) -> None:
        """Make the names in a directory durable, and the path to it if system calls have made that."""
        directory = self._directory(path)
        if directory is None:
            return
        self.sync_directory(directory, began)
        above = set()
        while directory.parent is not None:
            above.add((directory.parent, directory.name))
            directory = directory.parent
        if above and self.journal.changes:
            self.journal.persist(lambda change: isinstance(change.node, Directory) and not above.isdisjoint(change.entries))

    # -- space ------------------------------------------------------------------------------------

    def room(self) -> int:
        """Return how many more bytes can be written."""
        inodes = self.inodes() if self.legacy else dict.fromkeys(self.named().values())
        self._used = sum(len(inode.data) for inode in inodes)
        return max(CAPACITY - self._used, 0)

    def has_room(self, size: int) -> bool:
        """Return True if `size` more bytes can be written."""
        return self._used + size <= CAPACITY or self.room() >= size  # what was removed meanwhile is no longer in use

    def fits(self, inode: Inode | None, offset: int, size: int, *, full: bool = False) -> int:
        """Return how many of `size` bytes can be written at `offset`.  Overwriting needs no free space.  If `full`, none is free."""
        if not full and self.has_room(size):
            return size
        room = 0 if full else self.room()
        length, edges = (0, []) if inode is None else (len(inode.data), inode.hole_edges)
        position, end = offset, offset + size
        while position < end:
            step = min(end, (position // BLOCK + 1) * BLOCK) - position
            placed = 0 if is_hole(edges, position // BLOCK) else min(max(length - position, 0), step)
            if step - placed > room:
                return position + placed + room - offset
            room -= step - placed
            position += step
        return size

    # -- faults -----------------------------------------------------------------------------------

    def forget(self, path: str) -> None:
        """Fail the write-back of a file; see `fail_write_back`."""
        self.fail_write_back(self.file(path))

    def flip_bit(self, path: str, bit: int) -> None:
        """Flip a bit of a file, in the cache and on the disk."""
        self.absorb_stores()
        inode = self.file(path)
        inode.data, inode.durable_data = _flip(inode.data, bit), _flip(inode.durable_data, bit)
        self._damaged(inode)

    def cut(self, path: str, size: int) -> None:
        """End a file after `size` bytes, in the cache and on the disk.  Its pending writes are lost."""
        self.absorb_stores()
        inode = self.file(path)
        inode.data, inode.durable_data = _cut(inode.data, size), _cut(inode.durable_data, size)
        inode.pending.clear()
        inode.shortened = True
        self._damaged(inode)

    def _damaged(self, inode: Inode) -> None:
        inode.damaged = True
        self.version += 1
        self._refresh(inode, 0, CAPACITY)


def _flip(content: Content, bit: int) -> Content:
    if bit // 8 >= len(content):
        return content
    offset = range(len(content))[bit // 8]  # a negative bit counts from the end
    return put(content, offset, bytes([content[offset : offset + 1][0] ^ 1 << bit % 8]))


def _cut(content: Content, size: int) -> Content:
    return put(content, len(range(len(content))[:size]), None)


def _split(path: str) -> tuple[str, str]:
    """Return the directory and the name."""
    folder, _, name = path.rpartition("/")
    return folder, name


def _check(path: str, offset: int) -> None:
    if offset < 0:
        raise ValueError(f"file {path!r} has nothing at offset {offset}: files begin at 0")
