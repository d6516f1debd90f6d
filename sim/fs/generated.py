"""Nodes whose content is computed when a program looks at them, as in `/proc`.  They are read-only, and are not on the disk."""

from collections.abc import Callable, Mapping
from functools import cached_property
from zlib import crc32

from .nodes import Directory, Node, Symlink

__all__ = ["GeneratedDirectory", "GeneratedFile", "Tree"]

Tree = Mapping[str, "Callable[[], str] | str | Tree"]
"""The entries of a directory: a function that returns a file's text, the target of a symbolic link, or a subdirectory."""

_FIRST_NUMBER = 3 << 40
"""Where the inode numbers begin, above the disk's inode numbers."""


def _number_path(path: str) -> int:
    return _FIRST_NUMBER + crc32(path.encode())


class GeneratedFile(Node):
    """A file whose `content` is computed at its first read.  Each lookup gives a new node, so each `open` gives fresh content."""

    links = 1
    generated = True

    def __init__(self, path: str, describe: Callable[[], str]) -> None:
        super().__init__(_number_path(path), 0o444)
        self._describe = describe

    @cached_property
    def content(self) -> bytes:
        """The bytes of the file."""
        return self._describe().encode(errors="surrogateescape")


class GeneratedDirectory(Directory):
    """A directory whose entries are those that `list_entries` returns at the time of each lookup.

    A lookup also finds the entries of `list_hidden`, and prefers them.  A listing leaves them out.
    """

    generated = True

    def __init__(self, parent: Directory, name: str, list_entries: Callable[[], Tree], list_hidden: Callable[[], Tree] = dict) -> None:
        super().__init__(_number_path(parent.path(name)), 0o555)
        self.parent, self.name = parent, name
        self._list_entries = list_entries
        self._list_hidden = list_hidden

    def find(self, name: str) -> Node | None:
        """Return a new node for the entry `name`, or None."""
        entry = {**self._list_entries(), **self._list_hidden()}.get(name)
        if entry is None:
            return None
        if isinstance(entry, str):
            link = Symlink(_number_path(self.path(name)), entry, self.modified)
            link.generated = True
            return link
        if isinstance(entry, Mapping):
            return GeneratedDirectory(self, name, lambda: entry)
        return GeneratedFile(self.path(name), entry)

    def names(self) -> list[str]:
        """Return the names of the entries."""
        return list(self._list_entries())
