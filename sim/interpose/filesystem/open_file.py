"""An open file description: the offset and the flags that `dup` shares between descriptors; see open(2).

Reads, writes, truncations and syncs are disk operations, and therefore boundaries.  Only a sync takes virtual time.
"""

import errno
import os
from bisect import bisect_right
from collections.abc import Callable
from functools import partial
from operator import index
from typing import TYPE_CHECKING

from ...fs.generated import GeneratedFile
from ...fs.holes import is_hole
from ...fs.nodes import BLOCK, Device, Directory, Inode, Node
from ...fs.paths import fail

if TYPE_CHECKING:
    from .host_files import HostFiles

__all__ = ["ACCESS", "O_PATH", "OpenFile"]

ACCESS = os.O_RDONLY | os.O_WRONLY | os.O_RDWR
O_PATH = getattr(os, "O_PATH", 0)

_DATA_SYNC = getattr(os, "O_DSYNC", 0)
_SYNC = getattr(os, "O_SYNC", 0)
_SEEK_DATA, _SEEK_HOLE = getattr(os, "SEEK_DATA", 3), getattr(os, "SEEK_HOLE", 4)


class OpenFile:
    """One open file or directory.  `path` is the name by which it was opened, for traces and errors."""

    __slots__ = ("_seen", "descriptors", "files", "flags", "node", "path", "position", "readable", "writable")

    def __init__(self, files: HostFiles, node: Node, path: str, flags: int) -> None:
        self.files = files
        self.node = node
        self.path = path
        self.flags = flags
        self.readable = flags & ACCESS in (os.O_RDONLY, os.O_RDWR) and not flags & O_PATH
        self.writable = flags & ACCESS in (os.O_WRONLY, os.O_RDWR) and not flags & O_PATH
        self.position = 0
        self.descriptors = 0
        self._seen = node.reported

    @property
    def size(self) -> int:
        """The length of the file in bytes."""
        return len(self.node.data) if isinstance(self.node, Inode) else 0

    def read(self, size: int) -> bytes:
        """Read at the current offset, and advance it."""
        data = self.read_at(size, self.position)
        self.position += len(data)
        return data

    def read_at(self, size: int, offset: int) -> bytes:
        """Read at an offset, as `os.pread` does."""
        node = self.node
        if index(size) < 0 or index(offset) < 0:
            fail(errno.EINVAL)
        if not self.readable:
            fail(errno.EBADF)
        if isinstance(node, Inode):
            self.files.disk.at_once("read", self.path, b"", offset)
            self.files.disk._note_read(node)
            return bytes(node.data[offset : offset + size])
        if isinstance(node, GeneratedFile):
            return node.content[offset : offset + size]
        if not isinstance(node, Device):
            fail(errno.EISDIR)
        if node.name in ("random", "urandom"):
            return self.files.machine.entropy.randbytes(size)
        return b"" if node.name == "null" else bytes(size)

    def write(self, data: bytes, flags: int = 0) -> int:
        """Write at the current offset, or at the end with `O_APPEND`, and advance the offset.  See `write_at`."""
        offset = self.size if (self.flags | flags) & os.O_APPEND else self.position
        written = self.write_at(data, offset, flags)
        if written:
            self.position = offset + written
        return written

    def write_at(self, data: bytes, offset: int, flags: int = 0) -> int:
        """Write at an offset, as `os.pwrite` does.  Return the bytes written, which are fewer if the disk fills.

        `flags` are open flags for this write only.
        """
        inode, files = self.node, self.files
        if index(offset) < 0:
            fail(errno.EINVAL)
        if not self.writable:
            fail(errno.EBADF)
        if not isinstance(inode, Inode):
            return fail(errno.ENOSPC) if isinstance(inode, Device) and inode.name == "full" else len(data)
        flags |= self.flags
        if flags & os.O_APPEND:
            offset = len(inode.data)  # whatever was asked for; see pwrite(2)
        data = data[: files.disk.at_once("append" if self.flags & os.O_APPEND else "write", self.path, data, offset, inode)]
        offset += files.disk.write_offset
        files.image.write_to(inode, offset, data)
        if flags & (_SYNC | _DATA_SYNC) and data:
            self.sync_range(offset, len(data), data_only=flags & _SYNC != _SYNC)
        return len(data)

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        """Set the offset, as `os.lseek` does, and return it."""
        if self.flags & O_PATH:
            fail(errno.EBADF)
        if whence in (_SEEK_DATA, _SEEK_HOLE):
            self.position = self._find_extent(index(offset), hole=whence == _SEEK_HOLE)
            return self.position
        if whence == os.SEEK_END and self.readable:  # a writer only seeks there to append
            self.files.disk._note_size_read(self.node)
        start = {os.SEEK_SET: 0, os.SEEK_CUR: self.position, os.SEEK_END: self.size}.get(whence)
        if start is None or start + index(offset) < 0:
            fail(errno.EINVAL)
        self.position = start + index(offset)
        return self.position

    def _find_extent(self, offset: int, *, hole: bool) -> int:
        """Return where the next hole begins, or the next data.  The end of the file counts as a hole."""
        size = self.size
        if not 0 <= offset < size or not isinstance(self.node, Inode):
            fail(errno.ENXIO)
        edges = self.node.hole_edges
        if is_hole(edges, offset // BLOCK) != hole:
            place = bisect_right(edges, offset // BLOCK)
            offset = edges[place] * BLOCK if place < len(edges) else size
        if offset >= size and not hole:
            fail(errno.ENXIO)
        return min(offset, size)

    def truncate(self, size: int) -> None:
        """Cut the file, or extend it with zeros."""
        if index(size) < 0 or not self.writable or not isinstance(self.node, Inode):
            fail(errno.EBADF if self.flags & O_PATH else errno.EINVAL)
        self.files.resize(self.node, self.path, index(size))

    def allocate(self, offset: int, size: int) -> None:
        """Reserve space, as `os.posix_fallocate` does."""
        inode, files = self.node, self.files
        if offset < 0 or size <= 0:
            fail(errno.EINVAL)
        if not self.writable or not isinstance(inode, Inode):
            fail(errno.ENODEV if self.writable else errno.EBADF)
        if offset + size > len(inode.data):
            files.at_once("truncate", self.path, offset=offset + size, file=inode)
        if files.image.fits(inode, offset, size, full=files.machine.disk_troubles.full) < size:
            fail(errno.ENOSPC)
        files.image.allocate(inode, offset, size)

    def sync(self, *, data_only: bool = False, waits: bool = True) -> None:
        """Make a file's content or a directory's entries durable.  `waits` says whether that takes virtual time."""
        node = self.node
        if self.flags & O_PATH:
            fail(errno.EBADF)
        if isinstance(node, Inode):
            image = self.files.image
            self._sync_file(node, partial(image.sync, node, data_only=data_only, began=image.begin_sync()), waits=waits)
        elif isinstance(node, Directory):
            began = self.files.image.begin_sync()
            self.files.wait_for_disk()
            self.files.sync_directory(node, began)
        else:
            fail(errno.EINVAL)

    def sync_range(self, offset: int, size: int, *, data_only: bool = True) -> None:
        """Make the pages of a range of a regular file durable."""
        assert isinstance(self.node, Inode)
        self._sync_file(self.node, partial(self.files.image.sync_part, self.node, offset, size, data_only=data_only), waits=True)

    def _sync_file(self, inode: Inode, sync: Callable[[], None], *, waits: bool) -> None:
        """Sync, and report once to this open file each write-back that has failed since it was opened; see fsync(2)."""
        files = self.files
        if waits:
            files.wait_for_disk()
        earlier = self._seen != inode.errors
        try:
            files.disk.at_once("fsync", self.path, file=inode, reports=errno.EIO if earlier else None)
        finally:
            self._seen = inode.errors
        if not files.disk.lies:
            sync()
        if earlier:
            inode.reported = inode.errors
            fail(errno.EIO, self.path)
