"""`os.listdir` and `os.scandir` on a host's disk.  The order of the names depends on the seed."""

import errno
import os
from typing import TYPE_CHECKING, Any, Self

from ...engines.patches import Real, for_hosts_with_real, patch_each
from ...fs.nodes import Directory, Inode, Node, Symlink
from ...fs.paths import fail
from ...threaded.context import as_real_thread
from .. import current as running
from ..packages.metadata_backport import is_metadata_search
from .files import is_real
from .host_files import HostFiles, files_of
from .metadata import status
from .project_overlay import list_project

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "list_real"]


def _read(files: HostFiles, path: Any) -> tuple[Directory, list[str]]:
    node = (files.open.get(path) or fail(errno.EBADF)).node if isinstance(path, int) else files.find(path, is_listed=True)[0]
    if not isinstance(node, Directory):
        fail(errno.ENOTDIR, path)
    return node, files.read_directory(node)


def list_real(files: HostFiles, directory: Directory) -> list[str]:
    """Return the names in a directory that only the real project has."""
    return [] if files.project is None else list_project(files.machine, files.project, directory)


def _argument(path: Any) -> Any:
    return "." if path is None else path if isinstance(path, int) else os.fspath(path)


def _listdir(machine: Machine, real: Real, path: Any = None) -> list[Any]:
    if is_real(machine, path):
        return sorted(real(path))
    if machine.world.event_log.repeatable and is_metadata_search():
        with as_real_thread(), running.outside():
            return sorted(real(path))
    files, path = files_of(machine), _argument(path)
    directory, names = _read(files, path)
    names += list_real(files, directory)
    return list(map(os.fsencode, names)) if isinstance(path, bytes) else names


class _Entry:
    """An `os.DirEntry`.  Its kind is that at the time of the listing; `stat` looks the path up when it is first called."""

    def __init__(self, files: HostFiles, folder: Any, name: str, node: Node | None) -> None:
        self.name = os.fsencode(name) if isinstance(folder, bytes) else name
        self.path = name if isinstance(folder, int) else os.path.join(folder, self.name)  # noqa: PTH118  # as os.scandir does
        self._files = files
        self._dir_fd = folder if isinstance(folder, int) else None
        self._node = node
        self._found: dict[bool, tuple[Node, os.stat_result]] = {}

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return os.DirEntry  # for `isinstance`, because `os.DirEntry` cannot be subclassed

    def _look_up(self, follow: bool) -> tuple[Node, os.stat_result]:
        follow = follow and self.is_symlink()
        if follow not in self._found:
            node = self._files.find(self.path, self._dir_fd, follow=follow)[0]
            self._found[follow] = node, status(self._files, node)
        return self._found[follow]

    def _is(self, kind: type[Node], follow: bool) -> bool:
        try:
            return isinstance(self._look_up(follow=True)[0] if follow and self.is_symlink() else self._node, kind)
        except FileNotFoundError:
            return False

    def is_dir(self, *, follow_symlinks: bool = True) -> bool:
        return self._is(Directory, follow_symlinks)

    def is_file(self, *, follow_symlinks: bool = True) -> bool:
        return self._is(Inode, follow_symlinks)

    def is_symlink(self) -> bool:
        return isinstance(self._node, Symlink)

    def is_junction(self) -> bool:
        return False

    def stat(self, *, follow_symlinks: bool = True) -> os.stat_result:
        return self._look_up(follow_symlinks)[1]

    def inode(self) -> int:
        assert self._node is not None
        return status(self._files, self._node).st_ino

    def __fspath__(self) -> Any:
        return self.path

    def __repr__(self) -> str:
        return f"<DirEntry {self.name!r}>"


class _Scan:
    """The iterator and context manager that `os.scandir` returns."""

    def __init__(self, entries: list[Any]) -> None:
        self._entries = iter(entries)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        return next(self._entries)

    def close(self) -> None:
        self._entries = iter(())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _scandir(machine: Machine, real: Real, path: Any = None) -> Any:
    if is_real(machine, path):
        return real(path)
    files, path = files_of(machine), _argument(path)
    directory, names = _read(files, path)
    entries = [_Entry(files, path, name, directory.find(name)) for name in names]
    others = list_real(files, directory)
    if others and files.project is not None and not isinstance(path, int) and files.project.covers(os.fsdecode(path)):
        entries += sorted((entry for entry in real(path) if os.fsdecode(entry.name) in others), key=os.fspath)
    else:
        entries += [_Entry(files, path, name, files.locate(f"/{directory.path(name)}").node) for name in others]
    return _Scan(entries)


PATCHES = patch_each(os, for_hosts_with_real, {"listdir": _listdir, "scandir": _scandir})
