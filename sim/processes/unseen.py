"""Take over the changes of an app's folder that the library has not reported, such as the writes of an untrapped executable.

A program that changes a file unseen may sync it unseen too.  So that file and its path count as synced, and a correct program does not
fail.  A power loss then has not tested that file, so the run is `unknown`.  All other files keep their pending changes.
"""

import os
import stat
from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING

from ..base.doubts import Doubt, Severity
from ..fs.models import POSIX
from ..fs.nodes import Directory, Inode, Node, Symlink, walk
from .real_files import accessible, has_node, list_entries, save_attributes

if TYPE_CHECKING:
    from .shadow import Shadow

__all__ = ["Reconciliation", "describe_unseen"]

_SHOWN = 3
_REMEDY = "Let a dynamically linked program create and write these files with `open`."


class Reconciliation:
    """One comparison of a folder with its disk.  Cost: linear in the size of the folder."""

    def __init__(self, shadow: Shadow) -> None:
        self._shadow = shadow
        self._disk = shadow.disk
        self._named = dict.fromkeys(node for _, node in walk(shadow.disk.root))
        self._changed: list[tuple[Directory, str]] = []

    def run(self) -> dict[str, Node | None]:
        """Make the disk equal to the folder.  Return the changed entries that outlast a reboot, with None for a removed one."""
        disk = self._disk
        self._compare(disk.root, self._shadow.root)
        remaining = {node for _, node in walk(disk.root)}
        for node in self._named:
            if isinstance(node, Directory) and node not in remaining:
                for name in list(node.entries):
                    disk.unlink(node, name)
                    self._changed.append((node, name))
        self._sync_names()
        lasting = [(directory, name) for directory, name in self._changed if not directory.is_emptied_by_reboot]
        return {f"/{directory.path(name)}": directory.entries.get(name) for directory, name in lasting}

    def _compare(self, directory: Directory, folder: Path) -> None:
        with accessible(folder):
            real = {name: status for name, status in list_entries(folder).items() if has_node(status)}
            for name in sorted(directory.entries.keys() - real.keys()):
                self._disk.unlink(directory, name)
                self._changed.append((directory, name))
            for name, status in real.items():
                self._compare_entry(directory, folder / name, status)
            save_attributes(directory, folder)

    def _compare_entry(self, directory: Directory, path: Path, status: os.stat_result) -> None:
        shadow, disk = self._shadow, self._disk
        earlier = directory.entries.get(path.name)
        node = self._find(path, status)
        if node is None:
            node = shadow.create(directory, path, status)
            self._named[node] = None
        elif node is not earlier:
            disk.link(node, directory, path.name)
        is_unseen = node is not earlier
        if node.mode != stat.S_IMODE(status.st_mode):
            node.mode = node.durable_mode = stat.S_IMODE(status.st_mode)
        if isinstance(node, Directory):
            self._compare(node, path)
        elif isinstance(node, Inode):
            version = disk.version
            shadow.absorb(node, path)
            save_attributes(node, path)
            if disk.version != version and node not in shadow.writable:  # otherwise a process may have stored into a map
                is_unseen = True
            if is_unseen:
                disk.sync(node)
        if is_unseen:
            self._changed.append((directory, path.name))

    def _find(self, path: Path, status: os.stat_result) -> Node | None:
        """Return the node of a real entry, or None if it is new.  The kernel may have reused the inode of a removed entry."""
        node = self._shadow.find(status)
        if isinstance(node, Symlink) and node.target != os.readlink(path):  # noqa: PTH115  # a Path would normalize the target
            return None
        return node if node in self._named else None

    def _sync_names(self) -> None:
        """Make the changed entries durable, and the folders that lead to them."""
        entries = set(self._changed)
        for directory in dict.fromkeys(directory for directory, _ in self._changed):
            if self._disk.persistence != POSIX:  # an ordered journal cannot keep a name without the earlier ones
                self._disk.sync_directory(directory)
            above = directory
            while above.parent is not None:
                entries.add((above.parent, above.name))
                above = above.parent
        self._disk.journal.persist(lambda change: not entries.isdisjoint(change.entries))


def describe_unseen(host: str, paths: Collection[str], *, is_all: bool) -> Doubt:
    """Return the doubt about a power loss that could not affect `paths`.  With `is_all`, the host has written no other file."""
    names = ", ".join(map(repr, sorted(paths)[:_SHOWN]))
    if len(paths) > _SHOWN:
        names += f" and {len(paths) - _SHOWN} more"
    if is_all:
        message = f"No write on {host} was seen, so every file counted as synced at a power loss: {names}."
        return Doubt("all-files-synced", Severity.UNKNOWN, message, _REMEDY)
    message = f"Some changes on {host} were not seen, so they counted as synced at a power loss: {names}."
    return Doubt("unseen-files", Severity.UNKNOWN, message, _REMEDY)
