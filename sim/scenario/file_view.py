"""A read-only view of a host's files, for the thief, rules, invariants and scripts."""

import errno
import os
import posixpath
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from fnmatch import fnmatchcase

from ..engines.driving import outside
from ..fs.entries import Entry, FileEntry, FolderEntry, LinkEntry, Tree
from ..fs.paths import MOST_LINKS, decode
from ..interpose.filesystem.host_tree import open_host_tree
from ..machine import Machine, MachineWorld
from ..threaded.context import as_real_thread
from .errors import ScenarioError

__all__ = ["FileView", "MissingFileError", "find_machine"]


class MissingFileError(FileNotFoundError):
    """A host does not have the path that a `FileView` was asked for."""


def find_machine(world: MachineWorld, host: str) -> Machine:
    """Return the machine with a name, or raise `ScenarioError`."""
    if host not in world.machines:
        raise ScenarioError(f"there is no host {host!r}; there are {', '.join(world.machines)}")
    return world.machines[host]


class FileView:
    """The files of one host, as that host sees them at each call.  `Cluster.files` and the thief's `host.files` return one.

    Unsynced data is visible until a power loss drops it.  A call takes no virtual time, meets no fault and ignores permissions.  The host
    cannot notice it, and may be down.  A relative path begins at the directory in which the host's program starts.
    """

    def __init__(self, host: str, locate: Callable[[], Machine], on_read: Callable[[str, int], None] | None = None) -> None:
        self._host = host
        self._locate = locate
        self._on_read = on_read

    def read_bytes(self, path: str | os.PathLike[str]) -> bytes:
        """Return the content of a file.

        Args:
            path: The file's path on the host.

        Raises:
            OSError: The path does not lead to a regular file.  A missing one raises `FileNotFoundError`.
        """
        name = decode(path)
        with self._open(name) as tree:
            entry = self._require(tree, name)
            if not isinstance(entry, FileEntry):
                raise self._make_error(errno.EISDIR, name)
            content = entry.read()
        if self._on_read is not None:
            self._on_read(name, len(content))
        return content

    def read_text(self, path: str | os.PathLike[str], encoding: str = "utf-8") -> str:
        """Return the decoded content of a file, with its own line endings.  It raises as `read_bytes` does.

        Args:
            path: The file's path on the host.
            encoding: The name of a codec.
        """
        return self.read_bytes(path).decode(encoding)

    def exists(self, path: str | os.PathLike[str]) -> bool:
        """Return True if a path leads to a regular file or a directory.

        Args:
            path: The path on the host.
        """
        name = decode(path)
        with self._open(name) as tree:
            return _resolve(tree, name) is not None

    def listdir(self, path: str | os.PathLike[str] = ".") -> list[str]:
        """Return the sorted names in a directory.

        Args:
            path: The directory's path on the host.

        Raises:
            OSError: The path does not lead to a directory.  A missing one raises `FileNotFoundError`.
        """
        name = decode(path)
        with self._open(name) as tree:
            entry = self._require(tree, name)
            if not isinstance(entry, FolderEntry):
                raise self._make_error(errno.ENOTDIR, name)
            return sorted(entry.list_names())

    def glob(self, pattern: str | os.PathLike[str]) -> list[str]:
        """Return the sorted paths that match a pattern, such as `/var/lib/**/*.pem`.

        Args:
            pattern: A path with the wildcards of `fnmatch`, which match a leading dot too.  The component `**` stands for any number of
                directories, and follows no link.
        """
        text = decode(pattern)
        parts = [part for part in text.split("/") if part]
        if parts[-1:] == ["**"]:
            parts.append("*")
        with self._open(text) as tree:
            return sorted(set(_expand(tree, "/" if text.startswith("/") else "", parts)))

    def __repr__(self) -> str:
        return f"<the files of {self._host}>"

    @contextmanager
    def _open(self, path: str) -> Iterator[Tree]:
        machine = self._locate()
        with outside(), as_real_thread():  # the thief is a host itself
            tree = None if machine.instance is None else machine.instance.open_tree()
            yield tree or open_host_tree(machine, is_relative=not path.startswith("/"))

    def _require(self, tree: Tree, path: str) -> Entry:
        entry = _resolve(tree, path)
        if entry is None:
            raise MissingFileError(errno.ENOENT, f"No such file or directory on {self._host}", path)
        return entry

    def _make_error(self, number: int, path: str) -> OSError:
        return OSError(number, f"{os.strerror(number)} on {self._host}", path)


def _resolve(tree: Tree, path: str, *, follow: bool = True) -> Entry | None:
    """Return the entry to which a path leads, if any.  A link in the last component is followed only with `follow`."""
    parts = posixpath.join(tree.start, path).split("/")[::-1]
    reached, entry, links = "/", tree.find("/"), 0
    while parts:
        if not isinstance(entry, FolderEntry):
            return None
        step = posixpath.normpath(posixpath.join(reached, parts.pop()))
        entry = tree.find(step)
        if isinstance(entry, LinkEntry) and (parts or follow):
            links += 1
            if links > MOST_LINKS:
                return None
            parts += entry.target.split("/")[::-1]
            step = "/" if entry.target.startswith("/") else reached
            entry = tree.find(step)
        reached = step
    return entry


def _expand(tree: Tree, path: str, parts: Sequence[str]) -> Iterator[str]:
    """Yield the existing paths that continue `path` with a match of each of the `parts`."""
    entry = _resolve(tree, path)
    if not parts:
        if entry is not None and path:
            yield path
        return
    if not isinstance(entry, FolderEntry):
        return
    part, rest = parts[0], parts[1:]
    if part == "**":
        yield from _expand(tree, path, rest)
        for name in entry.list_names():
            child = posixpath.join(path, name)
            if isinstance(_resolve(tree, child, follow=False), FolderEntry):
                yield from _expand(tree, child, parts)
        return
    has_wildcard = not set(part).isdisjoint("*?[")
    for name in entry.list_names() if has_wildcard else [part]:
        if fnmatchcase(name, part):
            yield from _expand(tree, posixpath.join(path, name), rest)
