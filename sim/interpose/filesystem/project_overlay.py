"""Lay a host's disk over the real files of its project, and note the real files that the host asks for in vain.

A read through a real path goes to the real file.  Any other use first copies the file to the disk, where it is durable at once.  From then
on the disk decides, so a removed file stays removed.
"""

import os
import posixpath
import sys
from stat import S_IMODE, S_ISDIR, S_ISREG
from typing import TYPE_CHECKING

from ...base.frames import locate_own_code
from ...engines.process_state import state_of
from ...fs.nodes import Directory, Node
from ...recording.outcomes import Handling
from ...threaded.context import as_real_thread
from .. import current as running
from .project_files import ProjectEntry, ProjectFiles, read_mode

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["list_project", "make_absolute", "mirror_project", "note_changed", "note_missing"]


def make_absolute(start: Directory, path: str) -> str:
    """Return the normalized absolute form of a host's path.  Links are not followed."""
    return "/" + posixpath.normpath(posixpath.join(f"/{start.path()}", path)).lstrip("/")  # `normpath` keeps two leading slashes


def _may_be_relative(machine: Machine, project: ProjectFiles, path: str, *, is_new: bool) -> bool:
    """Return True if a path is relative, or joins the working directory and a folder of code.  The host's own folders stay its own."""
    if not path.startswith("/"):
        return True
    if not project.knows_working:
        return False
    top, _, below = make_absolute(machine.disk.root, path)[1:].partition("/")
    project.note_joined([path])
    if top not in project.joined:
        return False
    if is_new and not below:
        return False
    if machine.disk.root.find(top) is not None and f"/{top}" not in machine.disk.mirrored:
        return False
    return project.has_sources(top)


def mirror_project(machine: Machine, project: ProjectFiles, start: Directory, path: str, *, copy: bool, is_new: bool) -> None:
    """Create the project's folders along a path on the disk.  With `copy`, also create the file at its end."""
    is_relative = _may_be_relative(machine, project, path, is_new=is_new)
    names = path.split("/")
    for position, name in enumerate(names):
        if name == "..":  # `a/../b` needs the folder `a`, which the normalized path omits
            folder = make_absolute(start, "/".join([*names[:position], "."]))
            _mirror_path(machine, project, folder, is_relative=is_relative, copy=copy)
    _mirror_path(machine, project, make_absolute(start, path), is_relative=is_relative, copy=copy)


def _mirror_path(machine: Machine, project: ProjectFiles, path: str, *, is_relative: bool, copy: bool) -> None:
    disk = machine.disk
    directory = disk.root
    for entry in project.list_along(path, is_relative=is_relative):
        name = posixpath.basename(entry.path)
        node = directory.find(name)
        is_removed = entry.path in disk.mirrored and name not in directory.implied
        if node is None and not is_removed and (copy or entry.is_folder):
            node = _create(machine, directory, name, entry)
            if not entry.is_folder:
                project.note_secrets(entry.real)
        if not isinstance(node, Directory):
            return
        directory = node
        directory.holds_code = project.covers(entry.real)


def _create(machine: Machine, directory: Directory, name: str, entry: ProjectEntry) -> Node | None:
    disk = machine.disk
    if entry.is_folder:
        disk.mirrored.add(entry.path)
        folder = disk.imply(directory, name)
        folder.explicit = True
        return folder
    try:
        with as_real_thread(), running.outside(), open(entry.real, "rb") as file:  # noqa: PTH123
            content = file.read()
    except OSError:
        return None  # `note_missing` names it
    disk.mirrored.add(entry.path)
    inode = disk.preload(directory, name, content, S_IMODE(read_mode(entry.real)))
    inode.origin = entry.real
    return inode


def list_project(machine: Machine, project: ProjectFiles, directory: Directory) -> list[str]:
    """Return the names of the project's entries in a directory that the disk has never had."""
    path = f"/{directory.path()}"
    names = project.list_names(path) if directory.holds_code else []
    return [name for name in names if directory.find(name) is None and f"{path}/{name}" not in machine.disk.mirrored]


def note_changed(machine: Machine, node: Node | None) -> None:
    """Count a change of a file that was copied from the project.  Such a file may be data from a real run."""
    if node is not None and node.origin and machine.files.is_app:
        machine.world.errors.counts[Handling.CHANGED, node.origin, locate_own_code(sys._getframe(1))] += 1


def note_missing(machine: Machine, project: ProjectFiles | None, start: Directory, path: str, *, is_folder: bool = False) -> None:
    """Count a failed lookup if the real machine has that file, or with `is_folder` that folder."""
    absolute = make_absolute(start, path)
    if absolute in machine.disk.mirrored:
        return
    real: str | None = absolute
    if project is not None:
        real = project.find_real(absolute)
    elif start.parent is None and not path.startswith("/"):
        with running.outside():
            real = os.path.abspath(path)  # noqa: PTH100
    has_kind = S_ISDIR if is_folder else S_ISREG
    if real is not None and has_kind(read_mode(real)):
        handling = Handling.HIDDEN if state_of(machine).identity is None else Handling.OUTSIDE
        machine.world.errors.counts[handling, real, locate_own_code(sys._getframe(1))] += 1
