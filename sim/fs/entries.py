"""Look at the entries of a host's file system from outside, without changing anything."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

from .filesystem import FileSystem
from .nodes import Directory, Inode, Node, Symlink

__all__ = ["Entry", "FileEntry", "FolderEntry", "LinkEntry", "Tree", "find_on_disk"]


class FileEntry(NamedTuple):
    """A regular file."""

    read: Callable[[], bytes]


class FolderEntry(NamedTuple):
    """A directory."""

    list_names: Callable[[], Iterable[str]]


class LinkEntry(NamedTuple):
    """A symbolic link."""

    target: str


type Entry = FileEntry | FolderEntry | LinkEntry


class Tree(NamedTuple):
    """The files of one host.

    Attributes:
        start: The directory in which the host's program starts.
        find: Returns the entry at a normalized absolute path that leads through no link.  Devices and sockets have none.
    """

    start: str
    find: Callable[[str], Entry | None]


def find_on_disk(disk: FileSystem, path: str) -> Entry | None:
    """Return an entry of a simulated disk, as `Tree.find` does."""
    node: Node | None = disk.root
    for name in filter(None, path.split("/")):
        node = node.find(name) if isinstance(node, Directory) else None
    if isinstance(node, Directory):
        return FolderEntry(node.names)
    if isinstance(node, Symlink):
        return LinkEntry(node.target)
    return FileEntry(partial(_read, disk, node)) if isinstance(node, Inode) else None


def _read(disk: FileSystem, inode: Inode) -> bytes:
    """Return the cached content of a file, with the stores into its memory maps."""
    content = bytearray(bytes(inode.data))
    for owner, offset, data in disk.stores():
        if owner is inode:
            content[offset : offset + len(data)] = data
    return bytes(content)
