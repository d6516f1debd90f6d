"""Shared memory for SQLite's write-ahead log, which needs it in normal locking mode.

SQLite shares the log's index between connections through four file methods that apsw lacks.  This module copies a file's C method table,
adds those four, and points the file to the copy.  SQLite detects them by `iVersion` in `sqlite3_io_methods`
(sqlite.org/c3ref/io_methods.html).

The memory belongs to one incarnation of a host.  After a kill, the next connection rebuilds the index from the log, as after a real crash.
"""

import ctypes
from collections.abc import Callable
from typing import TYPE_CHECKING, Any
from weakref import WeakValueDictionary

from ..cpython.objects import keep_forever
from ..cpython.thread_state import clear_error

if TYPE_CHECKING:
    import apsw

__all__ = ["SharedMemory", "attach_shared_memory"]

SLOTS = 8
_OK, _BUSY = 0, 5
_SHM_UNLOCK, _SHM_SHARED = 1, 4
_FCNTL_FILE_POINTER = 7

_int, _pointer = ctypes.c_int, ctypes.c_void_p
_Map = ctypes.PYFUNCTYPE(_int, _pointer, _int, _int, _int, ctypes.POINTER(_pointer))
_Lock = ctypes.PYFUNCTYPE(_int, _pointer, _int, _int, _int)
_Barrier = ctypes.PYFUNCTYPE(None, _pointer)
_Unmap = ctypes.PYFUNCTYPE(_int, _pointer, _int)


class _Methods(ctypes.Structure):
    """`sqlite3_io_methods`, version 2."""

    _fields_ = (
        ("version", _int),
        *((f"method{number}", _pointer) for number in range(12)),
        ("map", _Map),
        ("lock", _Lock),
        ("barrier", _Barrier),
        ("unmap", _Unmap),
    )


class _File(ctypes.Structure):
    """`sqlite3_file`."""

    _fields_ = (("methods", ctypes.POINTER(_Methods)),)


class SharedMemory:
    """The shared memory regions of one database, and the holders of its eight locks.  `show_file` creates or removes its file."""

    def __init__(self, show_file: Callable[[bool], None] = lambda _exists: None) -> None:
        self._show_file = show_file
        self._regions: list[ctypes.Array[ctypes.c_char]] = []
        self._shared: dict[int, set[int]] = {slot: set() for slot in range(SLOTS)}
        self._exclusive: dict[int, int] = {}
        self._users: set[int] = set()

    def map(self, user: int, number: int, size: int, *, extend: bool) -> int | None:
        """Return the address of a region, or None if it does not exist and `extend` is false."""
        if not self._users:
            self._show_file(True)
        self._users.add(user)
        while extend and len(self._regions) <= number:
            self._regions.append(ctypes.create_string_buffer(size))
        return ctypes.addressof(self._regions[number]) if number < len(self._regions) else None

    def lock(self, user: int, first: int, count: int, flags: int) -> bool:
        """Acquire or release a range of locks, all or none.  Return False on a conflict."""
        slots = range(first, first + count)
        shared = bool(flags & _SHM_SHARED)
        if flags & _SHM_UNLOCK:
            for slot in slots:
                self._shared[slot].discard(user)
                if self._exclusive.get(slot) == user:
                    del self._exclusive[slot]
            return True
        for slot in slots:
            if self._exclusive.get(slot, user) != user or (not shared and self._shared[slot] - {user}):
                return False
        for slot in slots:
            if shared:
                self._shared[slot].add(user)
            else:
                self._exclusive[slot] = user
        return True

    def unmap(self, user: int, *, delete: bool) -> None:
        """Detach a connection.  Free the memory if it was the last one or `delete` is true."""
        self._users.discard(user)
        for slot in range(SLOTS):
            self.lock(user, slot, 1, _SHM_UNLOCK)
        if delete or not self._users:
            self._regions.clear()
        if delete:
            self._show_file(False)


_Memories = WeakValueDictionary[int, SharedMemory]
_copies: dict[int, tuple[_Methods, _Memories, dict[int, SharedMemory]]] = {}
"""For each method table's address: its extended copy, and the available and the used memory of each open file, by file address."""


def attach_shared_memory(connection: apsw.Connection, memory: SharedMemory) -> None:
    """Attach shared memory to the main database file of a connection."""
    holder = ctypes.c_void_p()
    connection.file_control("main", _FCNTL_FILE_POINTER, ctypes.addressof(holder))
    assert holder.value is not None
    file = _File.from_address(holder.value)
    address = ctypes.addressof(file.methods.contents)
    if address not in _copies:
        _copies[address] = _copy(file.methods.contents)
        # Files that have the copy already are found by its address, too.
        _copies[ctypes.addressof(_copies[address][0])] = _copies[address]
    methods, memories, used = _copies[address]
    memories[holder.value] = memory
    used.pop(holder.value, None)  # left by an earlier file at this address
    file.methods = ctypes.pointer(methods)


def _copy(original: _Methods) -> tuple[_Methods, _Memories, dict[int, SharedMemory]]:
    """Copy a file's method table and add the shared memory methods."""
    memories: _Memories = WeakValueDictionary()
    used: dict[int, SharedMemory] = {}
    """Strong references to memory that SQLite has pointers into.  It must outlive its program."""

    def memory_of(file: int) -> SharedMemory:
        if file not in used:
            used[file] = memories.get(file) or SharedMemory()
        return used[file]

    # apsw can leave an exception pending from another file method, which would break Python calls.  SQLite has its error code.
    def map_(file: int, number: int, size: int, extend: int, out: Any) -> int:
        clear_error()
        out[0] = memory_of(file).map(file, number, size, extend=bool(extend))
        return _OK

    def lock(file: int, first: int, count: int, flags: int) -> int:
        clear_error()
        return _OK if memory_of(file).lock(file, first, count, flags) else _BUSY

    def barrier(_file: int) -> None:
        """Do nothing, because only one thread runs at a time."""

    def unmap(file: int, delete: int) -> int:
        clear_error()
        if file in used:
            used.pop(file).unmap(file, delete=bool(delete))
        return _OK

    methods = _Methods()
    # Version 1 of the structure ends with its twelfth method.
    ctypes.memmove(ctypes.addressof(methods), ctypes.addressof(original), _Methods.map.offset)
    methods.version = 2
    methods.map, methods.lock, methods.barrier, methods.unmap = _Map(map_), _Lock(lock), _Barrier(barrier), _Unmap(unmap)
    keep_forever(methods)  # apsw closes the remaining connections during interpreter shutdown
    return methods, memories, used
