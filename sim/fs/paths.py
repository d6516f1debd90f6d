"""Resolve a path as Linux does, one component at a time; see path_resolution(7)."""

import errno
import os
from posixpath import normpath
from typing import Any, NamedTuple, NoReturn

from .nodes import Directory, Node, Symlink

__all__ = ["MOST_LINKS", "NAME_MAX", "PATH_MAX", "Location", "decode", "fail", "locate", "normalize"]

NAME_MAX, PATH_MAX = 255, 4096
"""The most bytes in a name, and in a path with its final zero."""

MOST_LINKS = 40


def fail(error: int, path: object = None, second: object = None) -> NoReturn:
    """Raise an `OSError` as a system call does, with the paths that the program gave."""
    if path is None:
        raise OSError(error, os.strerror(error))
    first, other = (os.fspath(each) if isinstance(each, os.PathLike) else each for each in (path, second))
    raise OSError(error, os.strerror(error), first, None, other)


def decode(path: Any) -> str:
    """Return a path argument as a string.

    Raises:
        TypeError: it is not a path.
        ValueError: it holds a zero byte.
    """
    text = path if type(path) is str else os.fsdecode(path)
    if "\0" in text:
        raise ValueError("embedded null byte")
    return text


def normalize(path: str) -> str:
    """Return the shortest spelling of a path from the root, whose own is "".  Symbolic links are not considered."""
    if "/" not in path and not path.startswith("."):
        return path
    return normpath(f"/{path}").lstrip("/")


class Location(NamedTuple):
    """Where a path leads: the entry `name` of `parent`, and its node if it has one.  `slash` is True if the path ends with a slash."""

    parent: Directory
    name: str
    node: Node | None
    slash: bool

    @property
    def is_entry(self) -> bool:
        """False if the path is the root or ends in `.` or `..`, which cannot be created or removed."""
        return self.name not in ("", ".", "..")

    @property
    def path(self) -> str:
        """The path from the root, without a leading slash and without symbolic links."""
        return self.node.path() if isinstance(self.node, Directory) else self.parent.path(self.name)


def locate(root: Directory, start: Directory, text: str, *, follow: bool, creating: bool = False) -> Location:
    """Resolve a path.  A relative path begins at `start`.  A symbolic link in the last component is followed only with `follow`.

    Raises:
        OSError: a directory on the way is missing, or the path is invalid.  With `creating`, so is a path that ends with a slash.
    """
    if not text:
        fail(errno.ENOENT)
    if len(text) * 4 >= PATH_MAX and len(os.fsencode(text)) >= PATH_MAX:
        fail(errno.ENAMETOOLONG)
    directory = root if text[0] == "/" else start
    parts = [part for part in text.split("/") if part]
    parts.reverse()
    slash, links = text[-1] == "/", 0
    while parts:
        name = parts.pop()
        node: Node | None
        if name in (".", ".."):
            node = directory if name == "." else directory.parent or directory
        elif creating and slash and not parts:
            fail(errno.EISDIR)
        elif (node := directory.find(name)) is None and len(os.fsencode(name)) > NAME_MAX:
            fail(errno.ENAMETOOLONG)
        if isinstance(node, Symlink) and (parts or follow):
            links += 1
            if links > MOST_LINKS:
                fail(errno.ELOOP)
            slash = slash or (not parts and node.target[-1] == "/")
            parts += [part for part in reversed(node.target.split("/")) if part]
            directory = root if node.target[0] == "/" else directory
        elif not parts:
            return Location(directory, name, node, slash)
        elif isinstance(node, Directory):
            directory = node
        else:
            fail(errno.ENOENT if node is None else errno.ENOTDIR)
    return Location(directory, "", directory, slash)
