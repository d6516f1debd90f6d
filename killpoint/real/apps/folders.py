"""Show the real files of an app's project in its host's folder, by the same rules as in a simulation."""

import _io
import posix
import stat
import sys
from contextlib import suppress

from ...sim.apps.imports import user_folders
from ...sim.interpose.filesystem.project_files import ProjectEntry, ProjectFiles, read_mode

__all__ = ["ProjectMirror"]


class ProjectMirror:
    """Copies entries of `project` into the host's folder `root` when a path names them."""

    def __init__(self, root: str, project: ProjectFiles) -> None:
        self._root = root
        self._project = project
        self._scanned: object = None
        self._copied: set[str] = set()

    def create_along(self, path: str, *, is_relative: bool, reading: bool) -> None:
        """Create the entries along the app's absolute `path`.  Cost: a pass over `sys.modules` after each import."""
        state = len(sys.modules), sys.modules.get("__main__")
        if state != self._scanned:
            self._scanned = state
            for added in user_folders():
                self._project.add(added)
        is_read_in_place = reading and not is_relative and self._project.covers(path)
        for entry in self._project.list_along(path, is_relative=is_relative):
            if entry.is_folder or not is_read_in_place:
                self._create(entry)
            if not stat.S_ISDIR(read_mode(self._root + entry.path)):
                return

    def _create(self, entry: ProjectEntry) -> None:
        if entry.path in self._copied:
            return
        self._copied.add(entry.path)
        with suppress(FileExistsError):
            if entry.is_folder:
                posix.mkdir(self._root + entry.path)
                return
            with _io.open(entry.real, "rb") as source, _io.open(self._root + entry.path, "xb") as copy:
                copy.write(source.read())

    def has_file(self, path: str) -> bool:
        """Return True for the real path of a visible file that has not been copied."""
        return path not in self._copied and self._project.has_file(path)

    def list_names(self, path: str) -> list[str]:
        """Return the names in a project folder that the host has no copy of.  For any other folder, copy its entries and return []."""
        names = [name for name in self._project.list_names(path) if f"{path}/{name}" not in self._copied]
        if self._project.covers(path):
            return names
        for name in names:
            self.create_along(f"{path}/{name}", is_relative=False, reading=False)
        return []
