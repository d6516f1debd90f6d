"""Show the disk of an in-process host over its project's files.  Unlike `project_overlay.py`, this copies nothing to the disk."""

import posixpath
from copy import deepcopy
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from ...fs.entries import Entry, FileEntry, FolderEntry, Tree, find_on_disk
from ...fs.filesystem import FileSystem
from .project_files import ProjectFiles

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["open_host_tree"]


def open_host_tree(machine: Machine, *, is_relative: bool) -> Tree:
    """Return the files of an in-process host, for a path that `is_relative` or not.  Use the result outside every host."""
    if machine.files is None or machine.files.project is None:
        return Tree("/", partial(find_on_disk, machine.disk))
    project = deepcopy(machine.files.project)  # it remembers each look-up
    return Tree("/", partial(_find, machine.disk, project, is_relative))


def _find(disk: FileSystem, project: ProjectFiles, is_relative: bool, path: str) -> Entry | None:
    own = find_on_disk(disk, path)
    if isinstance(own, FolderEntry):
        return FolderEntry(lambda: {*own.list_names(), *_list_project(disk, project, path)})
    if own is not None or path in disk.mirrored:  # the host has removed a mirrored entry
        return own
    entry = next((each for each in project.list_along(path, is_relative=is_relative) if each.path == path), None)
    if entry is None:
        return None
    if entry.is_folder:
        return FolderEntry(partial(_list_project, disk, project, path))
    project.note_secrets(entry.real)
    return FileEntry(Path(entry.real).read_bytes)


def _list_project(disk: FileSystem, project: ProjectFiles, path: str) -> list[str]:
    return [name for name in project.list_names(path) if posixpath.join(path, name) not in disk.mirrored]
