"""Show the folder of a process host over the real file system, as `library/paths.c` does."""

import os
import re
import stat
from functools import partial
from pathlib import Path

from ..fs.entries import Entry, FileEntry, FolderEntry, LinkEntry, Tree, find_on_disk
from .protocol import HOME
from .real_files import read_file
from .shadow import Shadow

__all__ = ["open_process_tree"]

_ROOT_LINK = re.compile(r"^/proc/self/fd/\d+(?=/)")
"""The prefix with which the library leads an absolute link to the host's folder."""
_GENERATED = ("/dev/", "/proc/", "/sys/")
"""The real folders whose content a host does not see as it is."""


def open_process_tree(root: Path, shadow: Shadow | None) -> Tree:
    """Return the files of the host whose folder is `root`.  Use the result outside every host."""
    return Tree(HOME, partial(_find, root, shadow))


def _find(root: Path, shadow: Shadow | None, path: str) -> Entry | None:
    # After a power loss, the folder follows the disk only at the next start.
    entry = find_on_disk(shadow.disk, path) if shadow is not None and shadow.has_lost_power else _find_real(root / path[1:])
    if isinstance(entry, LinkEntry):
        return LinkEntry(_ROOT_LINK.sub("", entry.target))
    if entry is None and not path.startswith(_GENERATED):
        return _find_real(Path(path))
    return entry


def _find_real(path: Path) -> Entry | None:
    try:
        mode = path.lstat().st_mode
    except FileNotFoundError, NotADirectoryError:
        return None
    if stat.S_ISDIR(mode):
        return FolderEntry(partial(_list_names, path))
    if stat.S_ISLNK(mode):
        return LinkEntry(os.readlink(path))  # noqa: PTH115  # a Path would normalize the target
    return FileEntry(partial(read_file, path)) if stat.S_ISREG(mode) else None


def _list_names(folder: Path) -> list[str]:
    return [entry.name for entry in folder.iterdir()]
