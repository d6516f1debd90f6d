"""Show the folders of an app's source files in its host's folder, by the same rules as in a simulation."""

from __future__ import annotations

import posix
import posixpath
import stat
import sys
from contextlib import suppress
from itertools import accumulate

from ...sim.apps.imports import user_folders
from ...sim.interpose.source_folders import SourceFolders

__all__ = ["ProcessSourceFolders"]


class ProcessSourceFolders(SourceFolders):
    """The source folders of the user's modules in this process.  `root` is the host's folder."""

    def __init__(self, root: str) -> None:
        super().__init__()
        self._root = root
        self._scanned: object = None

    def create_along_path(self, path: str) -> None:
        """Create the source folders along the app's absolute `path`.  Cost: a pass over `sys.modules` after each import."""
        state = len(sys.modules), sys.modules.get("__main__")
        if state != self._scanned:
            self._scanned = state
            for added in user_folders():
                self.add(added)
        folder = self.find_deepest(path)
        if folder is not None:
            for ancestor in accumulate(folder.split("/")[1:], posixpath.join, initial=self._root):
                with suppress(FileExistsError):
                    posix.mkdir(ancestor)
                if not stat.S_ISDIR(posix.lstat(ancestor).st_mode):
                    return  # the app has put a file or a link there
