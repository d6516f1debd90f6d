"""Keep the memory of a shared `mmap` equal to its file.

The memory is private to the simulating process, so that a crash sweep can fork it.  Writes to the file are copied into it at once.  Stores
into it are found by comparing it with the file, which the file system does before each disk operation and when the process ends.
"""

import ctypes
import weakref
from collections.abc import Iterator
from mmap import mmap

from ..cpython.objects import locate_buffer
from .nodes import SECTOR, Inode
from .sparse import CHUNK, LARGE, Content, SparseBytes

__all__ = ["Mapping", "find_differences"]


_protect = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)(("mprotect", ctypes.pythonapi))
_READ_AND_WRITE = 3


class Mapping:
    """The tie between anonymous memory and the part of a file that begins at `offset`.  It does not keep the memory alive."""

    def __init__(self, memory: mmap, inode: Inode, offset: int, *, writable: bool) -> None:
        self.inode = inode
        self.offset = offset
        self.writable = writable
        self.memory = weakref.ref(memory)
        # Python still rejects the program's writes to a read-only map, but `refresh` has to write there.
        if not writable and _protect(locate_buffer(memory), len(memory), _READ_AND_WRITE):
            raise MemoryError("mprotect failed for the memory of a simulated mmap")
        self.refresh(offset, offset + len(memory))

    def refresh(self, start: int, end: int) -> None:
        """Copy the file's bytes from `start` to `end` into the memory.  Bytes beyond the end of the file are zeros."""
        memory = self.memory()
        if memory is not None and not memory.closed:
            start, end = max(start, self.offset), min(end, self.offset + len(memory))
            for first in range(start, end, LARGE):
                size = min(end - first, LARGE)
                data = bytes(self.inode.data[first : first + size]).ljust(size, b"\0")
                address = locate_buffer(memory) + first - self.offset
                if size < LARGE or ctypes.string_at(address, size) != data:  # pages of zeros take no memory until they are written
                    ctypes.memmove(address, data, size)

    def stores(self, memory: mmap | None = None) -> list[tuple[int, bytes]]:
        """Return the offset and the new bytes for each sector in which the memory differs from the file.  Cost: linear in the size."""
        memory = self.memory() if memory is None else memory
        if memory is None or memory.closed or not self.writable:
            return []
        with memoryview(memory) as view:
            return list(find_differences(self.inode.data, self.offset, view))


def find_differences(content: Content | bytes, offset: int, view: memoryview) -> Iterator[tuple[int, bytes]]:
    """Compare `view` with the part of `content` from `offset`.  Yield the offset and the new bytes for each sector that differs."""
    size = min(len(view), len(content) - offset)
    if not isinstance(content, SparseBytes):
        yield from _bisect(content, offset, view, 0, size)
        return
    for start in range(0, size, CHUNK):
        chunk = content[offset + start : offset + min(start + CHUNK, size)]
        for place, data in _bisect(chunk, 0, view[start:], 0, len(chunk)):
            yield offset + start + place, data


def _bisect(content: bytes | bytearray, offset: int, view: memoryview, start: int, end: int) -> Iterator[tuple[int, bytes]]:
    if start >= end or content.startswith(view[start:end], offset + start):
        return
    if end - start > SECTOR:
        middle = start + max((end - start) // 2 // SECTOR, 1) * SECTOR
        yield from _bisect(content, offset, view, start, middle)
        yield from _bisect(content, offset, view, middle, end)
        return
    while view[start] == content[offset + start]:
        start += 1
    while view[end - 1] == content[offset + end - 1]:
        end -= 1
    yield offset + start, bytes(view[start:end])
