"""`mmap.mmap` on a host's files.

A map is a real `mmap` of anonymous memory, so `re`, `struct` and NumPy can use its buffer.  `fs/mappings.py` keeps it equal to the file.
A store through a method of the map is a boundary.  A store through its buffer is noticed at the next boundary.
"""

import errno
import mmap
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Self

from ...engines.patches import Patch, for_hosts_class
from ...fs.mappings import Mapping
from ...fs.nodes import BLOCK, Inode
from ...fs.paths import fail
from .descriptors import file_of
from .open_file import OpenFile

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES"]

_READ, _WRITE, _SHARED, _PRIVATE = mmap.PROT_READ, mmap.PROT_WRITE, mmap.MAP_SHARED, mmap.MAP_PRIVATE
_ACCESS = {mmap.ACCESS_READ: (_SHARED, _READ), mmap.ACCESS_WRITE: (_SHARED, _READ | _WRITE), mmap.ACCESS_COPY: (_PRIVATE, _READ | _WRITE)}


def map_file(
    machine: Machine,
    real: Callable[..., mmap.mmap],
    fileno: int,
    length: int,
    flags: int = _SHARED,
    prot: int = _READ | _WRITE,
    access: int = mmap.ACCESS_DEFAULT,
    offset: int = 0,
    **options: Any,
) -> mmap.mmap:
    """Do what `mmap.mmap` does, with its errors."""
    file = file_of(machine, fileno)
    if file is None:
        return real(fileno, length, flags, prot, access, offset, **options)
    if length < 0 or offset < 0:
        raise OverflowError(f"memory mapped {'length' if length < 0 else 'offset'} must be positive")
    if access != mmap.ACCESS_DEFAULT:
        if (flags, prot) != (_SHARED, _READ | _WRITE):
            raise ValueError("mmap can't specify both access and flags, prot.")
        if access not in _ACCESS:
            raise ValueError("mmap invalid access parameter.")
        flags, prot = _ACCESS[access]
    if not isinstance(file.node, Inode):
        fail(errno.ENODEV if length else errno.EINVAL)
    if not length and offset >= file.size:
        raise ValueError("mmap offset is greater than file size" if file.size else "cannot mmap an empty file")
    if offset + length > file.size:
        raise ValueError("mmap length is greater than file size")
    shared, writable = bool(flags & _SHARED), bool(prot & _WRITE)
    if offset % BLOCK or not flags & (_SHARED | _PRIVATE):
        fail(errno.EINVAL)
    if not file.readable or (shared and writable and not file.writable):
        fail(errno.EACCES)
    file.files.at_once("read", file.path, offset=offset)
    file.files.disk._note_read(file.node)
    mapped = HostMap(file, file.node, length or file.size - offset, offset, shared=shared, writable=writable)
    mapped.is_tracking = bool(options.get("trackfd", True))
    return mapped


def _storing(name: str) -> Callable[..., Any]:
    method = getattr(mmap.mmap, name)

    def store(self: HostMap, *args: Any) -> Any:
        if not (self._shared and self._mapping.writable) or self.closed:
            return method(self, *args)
        self._file.files.at_once("store", self._file.path)
        try:
            return method(self, *args)
        finally:
            self._file.files.image.absorb_stores()

    store.__name__, store.__doc__ = name, method.__doc__
    return store


class HostMap(mmap.mmap):
    """A map of a simulated file.  It holds the open file, as the duplicated descriptor of a real map does."""

    _file: OpenFile
    _mapping: Mapping
    _shared: bool
    _descriptor: int | None = None

    is_tracking = True

    def __new__(cls, file: OpenFile, inode: Inode, length: int, offset: int, *, shared: bool, writable: bool) -> Self:
        """Map `length` bytes of a file from `offset` on."""
        self = super().__new__(cls, -1, length, flags=_PRIVATE, prot=_READ | _WRITE if writable else _READ)
        self._file, self._shared = file, shared
        self._mapping = Mapping(self, inode, offset, writable=writable)
        self._descriptor = file.files.install(file)
        if shared:
            file.files.image.mappings.append(self._mapping)
        return self

    __setitem__, write, write_byte, move = map(_storing, ("__setitem__", "write", "write_byte", "move"))

    def __iter__(self) -> Iterator[Any]:
        # A real map yields strings of one byte.  A subclass would yield the integers of `__getitem__`.
        return (self[place : place + 1] for place in range(len(self)))

    def size(self) -> int:
        """Return the length of the file."""
        self.tell()  # raises if the map is closed
        return self._file.size

    def flush(self, offset: int = 0, size: int | None = None, **options: int) -> None:
        """Make a range durable, as msync(2) does.  If the `flags` lack `MS_SYNC`, Linux syncs nothing."""
        if options:
            super().flush(0, 0, **options)  # raises for invalid ones
        flags = options.get("flags") or mmap.MS_SYNC
        is_syncing = bool(flags & mmap.MS_SYNC)
        size = len(self) - offset if size is None or size == -1 else size
        if size < 0 or offset < 0 or offset + size > len(self):
            raise ValueError("flush values out of range")
        if self._shared and self._mapping.writable:
            if offset % BLOCK:
                fail(errno.EINVAL)
            if size and is_syncing:
                self._file.sync_range(self._mapping.offset + offset, size)

    if sys.platform == "linux":

        def resize(self, newsize: int) -> None:
            """Change the length of the map and of the file."""
            if not self.is_tracking:
                raise ValueError("mmap can't resize with trackfd=False.")
            if not (self._shared and self._mapping.writable):
                raise TypeError("mmap can't resize a readonly or copy-on-write memory map.")
            if newsize < 0:
                raise ValueError("new size out of range")
            super().resize(len(self))  # raises if the buffer is in use
            self._file.truncate(self._mapping.offset + newsize)
            super().resize(newsize)
            self._mapping.refresh(self._mapping.offset, self._mapping.offset + newsize)

    def madvise(self, *_: int | None) -> None:
        """Ignore the advice.  `MADV_DONTNEED` would erase anonymous memory."""
        self.tell()

    def close(self) -> None:
        """Unmap the file.  Data written through a shared map stays in the file, but is not synced."""
        stores = self._mapping.stores(self)
        super().close()
        self._release(stores)

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        if self._descriptor is not None:
            self._release(self._mapping.stores(self))

    def _release(self, stores: list[tuple[int, bytes]]) -> None:
        files = self._file.files
        if self._mapping in files.image.mappings:  # the death of the process has ended it otherwise
            files.image.mappings.remove(self._mapping)
            for offset, data in stores:
                files.image.write_to(self._mapping.inode, offset, data)
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            with suppress(OSError):
                files.close(descriptor)


PATCHES = (Patch(mmap, "mmap", map_file, for_hosts_class(HostMap)),)
