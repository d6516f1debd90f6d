"""The files that the `prepare` command of an app leaves, as the difference that it makes to a host's folder.

A fresh result and a cached one have the same form, and no host uses the folder in which the command ran.  So runs cannot tell them apart.
"""

import hashlib
import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

from ..fs.sparse import CHUNK, Content, SparseBytes
from ..processes.read_cache import Entry
from ..processes.real_files import accessible, has_node, list_entries, read_content, remove_tree, write_content
from ..state.packages import is_user_path

__all__ = ["PreparedFiles", "Tree", "compare_trees", "read_tree"]


class _Node(NamedTuple):
    """A file, a folder or a symbolic link, whose `content` is its target."""

    mode: int
    owner: int
    group: int
    content: Content | bytes


Tree = Mapping[str, _Node]
"""The nodes below a folder by relative path, each folder before its content."""


def read_tree(folder: Path, prefix: str = "") -> Iterator[tuple[str, _Node]]:
    """Yield the items of a folder's `Tree`.  Sockets and FIFOs are left out."""
    with accessible(folder):
        for name, status in list_entries(folder).items():
            path = folder / name
            content: Content | bytes = b""
            if stat.S_ISREG(status.st_mode):
                content = read_content(path)
            elif stat.S_ISLNK(status.st_mode):
                content = os.readlink(bytes(path))  # noqa: PTH115  # a Path would normalize the target
            if has_node(status):
                yield prefix + name, _Node(status.st_mode, status.st_uid, status.st_gid, content)
            if stat.S_ISDIR(status.st_mode):
                yield from read_tree(path, f"{prefix}{name}/")


def compare_trees(before: Tree, after: Tree) -> Entry:
    """Return the difference as a result without inputs.  Its files are numbered, because a zip file cannot store every name."""
    changed = {name: node for name, node in after.items() if node != before.get(name)}
    removed = []
    for name, old in before.items():
        new = after.get(name)
        stays_folder = new is not None and stat.S_ISDIR(old.mode) and stat.S_ISDIR(new.mode)
        if new != old and not stays_folder:
            removed.append(name)
    nodes = [[name, node.mode, node.owner, node.group] for name, node in changed.items()]
    contents, layouts = {}, {}
    for number, node in enumerate(changed.values()):
        if isinstance(node.content, SparseBytes):
            contents[str(number)] = b"".join(node.content.chunks.values())
            layouts[str(number)] = [len(node.content), *node.content.chunks]
        else:
            contents[str(number)] = bytes(node.content)
    return Entry({"removed": removed, "nodes": nodes, "layouts": layouts}, contents, ())


def _unpack(stored: bytes, layout: Sequence[int] | None) -> Content | bytes:
    """Return the content of a stored file.  The layout of a sparse file is its size, and then the offset of each stored chunk."""
    if layout is None:
        return stored
    size, *offsets = layout
    return SparseBytes(size, {offset: stored[place * CHUNK : (place + 1) * CHUNK] for place, offset in enumerate(offsets)})


class PreparedFiles:
    """A result of `compare_trees`, with the inputs of its command.  `digest` identifies the files.

    If the command spins, there are no files, and `spin` is the reason for which runs are `unknown`.
    """

    def __init__(self, entry: Entry) -> None:
        self._removed: list[str] = entry.data["removed"]
        self.spin: str = entry.data.get("spin", "")
        self._nodes: dict[str, _Node] = {}
        self._inputs = [each for each in entry.inputs if is_user_path(f"{each.path}/")]
        digest = hashlib.sha256(ascii(entry.data).encode())
        for number, (name, mode, owner, group) in enumerate(entry.data["nodes"]):
            stored = entry.files[str(number)]
            self._nodes[name] = _Node(mode, owner, group, _unpack(stored, entry.data["layouts"].get(str(number))))
            digest.update(hashlib.sha256(stored).digest())
        self.digest = digest.hexdigest()

    def is_current(self) -> bool:
        """Return False if an input has changed.  Installed packages are not checked."""
        return all(each.is_current() for each in self._inputs)

    def install(self, root: Path, earlier: set[str]) -> None:
        """Write the files into a host's folder, which has just received the app's `files`.

        An upgrade must keep the host's data.  So existing files stay, and the paths in `earlier` do not come back.  That set has the paths
        that other versions have prepared, and this version's paths are added to it.
        """
        for name in self._removed:
            if _is_direct((root / name).parent) and os.path.lexists(root / name):
                remove_tree(root / name)
                earlier.discard(name)
        written = []
        is_direct = cache(lambda folder: _is_direct(root / folder))  # a folder comes before its content, so the answer stays true
        for name, node in self._nodes.items():
            path = root / name
            if name in earlier or not is_direct(name.rpartition("/")[0]):
                continue
            if not os.path.lexists(path):
                _create(path, node)
            elif not stat.S_ISDIR(node.mode) or not stat.S_ISDIR(path.lstat().st_mode):
                continue
            written.append((path, node))
        for path, node in reversed(written):  # a folder gets its mode after its content
            if os.geteuid() == 0:
                os.lchown(path, node.owner, node.group)
            if not stat.S_ISLNK(node.mode):
                path.chmod(stat.S_IMODE(node.mode))
        earlier.update(self._nodes)


def _is_direct(folder: Path) -> bool:
    """Return True if a folder exists and no link leads to it.  A link could lead into the real project."""
    return folder.is_dir() and folder.resolve() == folder


def _create(path: Path, node: _Node) -> None:
    with accessible(path.parent):
        if stat.S_ISDIR(node.mode):
            path.mkdir()
        elif stat.S_ISLNK(node.mode):
            path.symlink_to(os.fsdecode(bytes(node.content)))
        else:
            with path.open("wb") as file:
                write_content(file, node.content)
