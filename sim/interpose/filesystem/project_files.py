"""Decide which real files of its project a host sees.

A project appears at its real path.  Its entries also appear in `/`, the host's first working directory, so that relative paths work as in
production.  Nothing is put on the host's disk before a path names it, so other runs do not depend on where the project is.

An app does not see what a deployment would lack: dot files, the files that git ignores, and databases and logs, which may be left from
a developer's last real run.  Source files are visible in any case, because some are generated.
"""

import os
import posixpath
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import cache
from posix import listdir, stat
from stat import S_ISDIR, S_ISREG
from typing import NamedTuple

from ....properties._secrets.masking import LONGEST_SECRET, note_file
from ...base.origins import is_in_site_packages
from ...base.read_log import active_read_log
from ...fs.filesystem import PRESENT, TEMPORARY
from ...threaded.context import as_real_thread
from .. import current as running

__all__ = ["ProjectEntry", "ProjectFiles", "find_project", "is_hidden", "read_mode"]

_MARKERS = ("alembic.ini", "manage.py", "pyproject.toml", "setup.py", "requirements.txt", ".git")
"""The names that mark the top folder of a project."""

_SOURCES = (".py", ".sql", ".html", ".jinja", ".jinja2", ".j2", ".mako", ".tmpl", ".tpl", ".css", ".js", ".mo", ".graphql", ".proto")
_DATA_SUFFIXES = (".db", ".sqlite", ".sqlite3", "-wal", "-shm", "-journal", ".log", ".pid", ".lock", "__pycache__")

_SYSTEM = frozenset({"/", *(f"/{name}" for name in (*PRESENT, *TEMPORARY))})
"""Folders that every simulated disk has, and whose real content has nothing to do with a script in them."""


class ProjectEntry(NamedTuple):
    """A real file or folder that the host sees at `path`."""

    path: str
    real: str
    is_folder: bool


def read_mode(path: str) -> int:
    """Return the mode of a real file, or 0 if there is none."""
    try:
        return stat(path).st_mode
    except OSError, ValueError:
        return 0


def find_project(folder: str) -> str:
    """Return the top folder of the project that contains `folder`, or `folder` itself."""
    top = folder
    while top not in _SYSTEM and top.startswith("/"):
        if any(read_mode(f"{top}/{name}") for name in _MARKERS):
            return top
        top = posixpath.dirname(top)
    return folder


def is_hidden(path: str, hide: Sequence[str]) -> bool:
    """Return True for data of a real run, and for a match of a pattern in `hide`.  `path` has the project's top folder as its root."""
    return path.endswith(_DATA_SUFFIXES) or any(fnmatchcase(path, f"*/{pattern.strip('/')}") for pattern in hide)


@cache
def _list_ignored(project: str) -> tuple[str, ...]:
    """Return the paths in a project that git ignores, each with a final slash.  There are none without git or a repository."""
    command = ["git", "-c", "core.fsmonitor=false", "-C", project, "ls-files", "-z", "--others", "--ignored", "--exclude-standard"]
    with as_real_thread(), running.outside(), suppress(OSError):
        listed = subprocess.run([*command, "--directory"], capture_output=True, check=False).stdout  # noqa: S603
        names = [name.rstrip("/") for name in listed.decode(errors="surrogateescape").split("\0")]
        return tuple(f"{project}/{name}/" for name in names if name not in ("", "."))
    return ()


@cache
def _has_sources(folder: str) -> bool:
    with as_real_thread(), running.outside():
        return any(name.endswith(_SOURCES) for _, _, names in os.walk(folder) for name in names)


class ProjectFiles:
    """The real files that one process of a host sees.

    Args:
        hide: Patterns of further names and relative paths to hide.  With None, nothing is hidden, not even data.
    """

    def __init__(self, hide: Sequence[str] | None = ()) -> None:
        log = active_read_log()
        self.used = None if log is None else log.paths
        """If it is not None, each real path that the process has looked for, and whether it has listed it."""
        self.knows_working = False
        """Whether the process has asked for its working directory, and so may build absolute paths from it."""
        self.joined: set[str] = set()
        """The names that the process has since joined to `/`.  Other absolute paths do not come from its working directory."""
        self._hide = hide
        self._roots: tuple[str, ...] = ()
        self._added: set[str] = set()
        self._working: list[str] = []
        self._linked: dict[str, str] = {}
        """For each name in `/` that a path has used, the real folder that has it."""

    def add(self, folder: str) -> None:
        """Show the project that contains a real folder."""
        if folder in self._added or folder in _SYSTEM:
            return
        self._added.add(folder)
        root = f"{find_project(folder)}/"
        if not root.startswith(self._roots):
            self._roots += (root,)

    def add_working(self, folder: str) -> None:
        """Like `add`, and show the entries of the folder and of its project's top folder in `/`."""
        if folder not in _SYSTEM:
            self.add(folder)
            self._working += [folder, find_project(folder)]

    def link(self, path: str) -> None:
        """Show the entry in `/` with which a relative path has begun.  `path` is its absolute form."""
        self._find_prefix(posixpath.normpath(path), is_relative=True)

    def note_joined(self, parts: Sequence[str]) -> None:
        """Note the name in `/` if the parts of a path are the first working directory and a relative path."""
        is_at_root = False
        for part in parts:
            name = posixpath.normpath(f"/{part}").lstrip("/").partition("/")[0]
            if part.startswith("//"):  # `os.getcwd() + "/name"`
                is_at_root = True
            elif part.startswith("/"):
                is_at_root = not name
            if name and is_at_root:
                self.joined.add(name)
                is_at_root = False

    def hides(self, path: str) -> bool:
        """Return True if a pattern in `hide` matches the project's entry at the host's absolute `path`, or a folder above it."""
        real = self.find_real(path) or ""
        inner = [f"/{real.removeprefix(root)}/" for root in self._roots if real.startswith(root)]
        return any(fnmatchcase(each, f"*/{pattern.strip('/')}/*") for each in inner for pattern in self._hide or ())

    def has_sources(self, name: str) -> bool:
        """Return True if the relative path `name` is a folder with source files, at any depth."""
        return bool(name) and any(_has_sources(f"{folder}/{name}") for folder in self._working)

    def covers(self, path: str) -> bool:
        """Return True for a real path in a project, unless it is in a virtual environment's packages, which are read in full."""
        return f"{path}/".startswith(self._roots) and not is_in_site_packages(f"{path}/")

    def has_file(self, path: str) -> bool:
        """Return True if an absolute path is the real path of a visible file."""
        real = posixpath.normpath(path)
        if self.used is not None and self.covers(real):
            self.used[real, False] = None
        return self.covers(real) and S_ISREG(read_mode(real)) and self._is_visible(real)

    def note_secrets(self, path: str) -> None:
        """Remember the secrets in a real data file of the project.  The names of the folders above the project do not count."""
        real = posixpath.normpath(path)
        if not self.covers(real) or real.endswith((*_SOURCES, ".pyc")):
            return
        if not S_ISREG(read_mode(real)):
            return
        root = next(root for root in self._roots if f"{real}/".startswith(root))
        with as_real_thread(), running.outside(), suppress(OSError), open(real, "rb") as file:  # noqa: PTH123
            note_file(real.removeprefix(root), file.read(LONGEST_SECRET + 1))

    def list_along(self, path: str, *, is_relative: bool) -> Iterator[ProjectEntry]:
        """Yield the visible entries on the way to the host's absolute `path`, outermost first.

        `is_relative` is True if the program has given a relative path, or may have derived the path from one.  Only such a path brings a
        folder into `/`, because `/data` is usually not the project's `data`.
        """
        path = posixpath.normpath(path)
        prefix = self._find_prefix(path, is_relative=is_relative)
        if self.used is not None:
            for folder in self._working if prefix is None else [prefix]:
                self.used[folder + path, False] = None
        if prefix is None:
            return
        step = ""
        for name in filter(None, path.split("/")):
            step += f"/{name}"
            mode = read_mode(prefix + step)
            if not (S_ISDIR(mode) or S_ISREG(mode)) or not self._is_visible(prefix + step, path_below=path):
                return
            yield ProjectEntry(step, prefix + step, S_ISDIR(mode))

    def is_linked(self, path: str) -> bool:
        """Return True if an absolute path is in one of the project's entries that `/` shows."""
        return not self.covers(path) and posixpath.normpath(path).lstrip("/").partition("/")[0] in self._linked

    def list_names(self, path: str) -> list[str]:
        """Return the names of the visible real entries of the host's folder `path`, sorted."""
        prefix = self._find_prefix(path, is_relative=False)
        if prefix is None or not self.covers(prefix + path):
            return []
        if self.used is not None:
            self.used[prefix + path, True] = None
        try:
            names = listdir(prefix + path)
        except OSError:
            return []
        return sorted(name for name in names if self._is_visible(f"{prefix}{path}/{name}"))

    def find_real(self, path: str) -> str | None:
        """Return the real path that the host's absolute `path` would have if nothing were hidden, or None if it has no entry."""
        places = [folder + path for folder in self._working]
        return next((place for place in (*places, path) if read_mode(place)), None)

    def _find_prefix(self, path: str, *, is_relative: bool) -> str | None:
        """Return the string that turns the host's path into the real one, or None if the path does not concern a project."""
        if self.covers(path) or self._is_above(path):
            return ""
        name, _, rest = path[1:].partition("/")
        if name not in self._linked and f"/{name}" not in _SYSTEM:
            for folder in self._working:
                mode = read_mode(f"{folder}/{name}")
                if (mode and is_relative) or (S_ISREG(mode) and not rest):
                    self._linked[name] = folder
                    break
        return self._linked.get(name)

    def _is_above(self, path: str) -> bool:
        return any(root.startswith(f"{path}/") for root in self._roots)

    def _is_visible(self, real: str, path_below: str = "") -> bool:
        """Return True if the host sees a real entry.  A folder on the way to the source file `path_below` is not subject to git."""
        root = next((root for root in self._roots if real.startswith(root)), None)
        if root is None or self._hide is None:
            return True
        if any(f"{folder}/".startswith(f"{real}/") for folder in self._added):
            return True
        step = ""
        for name in real.removeprefix(root).split("/"):
            if self.used is not None:
                self.used[f"{root[:-1]}{step}/.gitignore", False] = None
            step += f"/{name}"
            if name.startswith(".") or is_hidden(step, self._hide):
                return False
        if real.endswith(_SOURCES) or path_below.endswith(_SOURCES):
            return True
        return not f"{real}/".startswith(_list_ignored(root[:-1]))
