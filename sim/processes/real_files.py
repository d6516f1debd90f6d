"""Read and change the real files of a host, whatever permissions its program has given them."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from ..fs.nodes import Directory, Inode, Node, Symlink

__all__ = ["NODE_KINDS", "accessible", "has_node", "list_entries", "read_file", "remove_tree", "save_attributes", "write_file"]

NODE_KINDS = {stat.S_IFREG: Inode, stat.S_IFDIR: Directory, stat.S_IFLNK: Symlink}


@contextmanager
def accessible(path: Path) -> Iterator[None]:
    """Let the owner read and write a file or a folder inside the block."""
    mode = path.stat().st_mode
    needed = stat.S_IRWXU if stat.S_ISDIR(mode) else stat.S_IRUSR | stat.S_IWUSR
    if mode & needed == needed:
        yield
        return
    path.chmod(stat.S_IMODE(mode) | needed)
    try:
        yield
    finally:
        path.chmod(stat.S_IMODE(mode))


def read_file(path: Path, offset: int = 0, size: int = -1) -> bytes:
    """Return `size` bytes of a file from `offset`, or by default all of them."""
    try:
        file = path.open("rb", buffering=0)
    except PermissionError:
        with accessible(path):
            file = path.open("rb", buffering=0)
    with file:
        file.seek(offset)
        return file.read(size)


def write_file(path: Path, content: bytes | bytearray) -> None:
    """Replace the content of an existing file."""
    with accessible(path):
        path.write_bytes(content)


def list_entries(folder: Path) -> dict[str, os.stat_result]:
    """Return the status of each entry of an accessible folder, sorted by name.  Symbolic links are not followed."""
    with os.scandir(folder) as entries:
        return dict(sorted((entry.name, entry.stat(follow_symlinks=False)) for entry in entries))


def remove_tree(path: Path) -> None:
    """Remove a file, or a folder with its content."""
    if not stat.S_ISDIR(path.lstat().st_mode):
        path.unlink()
        return
    path.chmod(stat.S_IRWXU)
    for entry in list(path.iterdir()):
        remove_tree(entry)
    path.rmdir()


def has_node(status: os.stat_result) -> bool:
    """Return True for a regular file, a folder or a symbolic link."""
    return stat.S_IFMT(status.st_mode) in NODE_KINDS


def save_attributes(node: Node, path: Path) -> None:
    """Copy the extended attributes of a real file to its node, in case a power loss has to create the file again."""
    with suppress(OSError):
        node.extended = {name: os.getxattr(path, name) for name in os.listxattr(path)}
