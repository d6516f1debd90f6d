"""Show the folders of an app's source files on its simulated disk.

Programs keep data next to their code, as in `Path(__file__).parent / "db.sqlite3"`, and find migrations and plugins by listing a package.
A source folder is created on the disk when a path first names it, so the disks of other programs do not depend on where the code is.  The
real modules, templates and other source files in it can be listed and read.  Other real files stay hidden, because they may be data from
a developer's last run.
"""

from __future__ import annotations

import posixpath
from os import listdir as _real_listdir
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

from ..base.frames import is_installed
from ..fs.filesystem import TEMPORARY
from ..fs.nodes import Directory

if TYPE_CHECKING:
    from .host_files import HostFiles

__all__ = ["SourceFolders"]

_SUFFIXES = (".py", ".sql", ".html", ".jinja", ".jinja2", ".j2", ".mako", ".tmpl", ".tpl", ".css", ".js", ".mo", ".graphql", ".proto")
_DEPTH = 4
"""How many levels below a folder are searched for a source file.  The limit also ends cycles of symbolic links."""

_NOT_SOURCES = ("", "/", *(f"/{name}" for name in TEMPORARY))
"""Folders that every simulated disk has, and whose real content has nothing to do with a script in them."""


class SourceFolders:
    """The folders of one incarnation's modules, and the folders below them that contain source files."""

    def __init__(self) -> None:
        self._prefixes: tuple[str, ...] = ()
        self._listings: dict[str, list[str]] = {}

    def add(self, folder: str) -> None:
        """Note the folder of a module that the host executes."""
        if folder not in _NOT_SOURCES and not f"{folder}/".startswith(self._prefixes):
            self._prefixes += (f"{folder}/",)

    def find_deepest(self, path: str) -> str | None:
        """Return the innermost source folder along `path`, or None."""
        if not self._covers(path):
            return None
        folder = posixpath.normpath(path)
        while self._covers(folder) and not self._is_source(folder):
            folder = posixpath.dirname(folder)
        return folder if self._is_source(folder) else None

    def create(self, files: HostFiles, path: str) -> None:
        """Create the source folders along `path` that are not on the disk yet.  Like `files` of an app, they are durable at once."""
        folder = self.find_deepest(path)
        if folder is not None:
            directory = files.image.root
            for name in PurePosixPath(folder).parts[1:]:
                node = directory.find(name)
                if node is None:
                    node = files.image.imply(directory, name)
                    node.explicit = True
                if not isinstance(node, Directory):
                    return
                directory = node
                directory.holds_code = self._covers(f"/{directory.path()}")

    def has_file(self, path: str) -> bool:
        """Return True if `path` has the place and the suffix of a source file."""
        return path.endswith(_SUFFIXES) and posixpath.normpath(path).startswith(self._prefixes)

    def list_sources(self, path: str) -> list[str]:
        """Return the names of the real source files and folders in `path`.  The list is empty unless `path` is a source folder."""
        folder = posixpath.normpath(path)
        if not self._is_source(folder):
            return []
        return [name for name in self._list_real(folder) if name.endswith(_SUFFIXES) or self._is_source(f"{folder}/{name}")]

    def _covers(self, path: str) -> bool:
        """Return True for a path in a module's folder, unless it is in a virtual environment's packages, which are read in full."""
        return f"{path}/".startswith(self._prefixes) and not is_installed(f"{path}/")

    def _is_source(self, folder: str) -> bool:
        if not self._covers(folder):
            return False
        return f"{folder}/" in self._prefixes or self._has_sources(folder, _DEPTH)

    def _has_sources(self, folder: str, depth: int) -> bool:
        names = self._list_real(folder)
        if any(name.endswith(_SUFFIXES) for name in names):
            return True
        return depth > 0 and any(self._has_sources(f"{folder}/{name}", depth - 1) for name in names)

    def _list_real(self, folder: str) -> list[str]:
        if folder not in self._listings:
            try:
                names = _real_listdir(folder)  # noqa: PTH208  # `pathlib` would use the simulated disk
            except OSError:
                names = []
            self._listings[folder] = sorted(name for name in names if not name.startswith("."))
        return self._listings[folder]
