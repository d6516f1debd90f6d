"""The VFS for the standard `sqlite3` module, made of ctypes callbacks.

Each incarnation has its own VFS.  A dead program's connection therefore cannot touch a disk, whichever host is running when it is freed.
SQLite also keeps the shared in-memory databases of different VFSs apart.

No exception can pass through SQLite.  A callback returns an error code and leaves the exception in `calls.error`, for `connections.py`.
"""

import ctypes
import errno
import os
import threading
import weakref
from collections.abc import Callable
from ctypes import c_double, c_int, c_int64, c_void_p
from random import Random
from typing import TYPE_CHECKING, Any, NamedTuple

from ..cpython.objects import keep_forever
from ..cpython.thread_state import raise_pending
from ..disk import SECTOR
from ..interpose.escapes import VFS_PREFIX
from ..interpose.filesystem.host_files import files_of
from ..threaded import blocking as threads
from ..threaded.context import here
from .files import DatabaseFile, delete, find_memory, full_name, julian_milliseconds, temporary_name
from .library import Vfs, load
from .shared_memory import SharedMemory

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["HostVfs", "calls"]

_OK, _BUSY, _IOERR, _NOTFOUND, _FULL, _CANTOPEN = 0, 5, 10, 12, 13, 14
_READ, _SHORT_READ, _WRITE, _FSYNC, _TRUNCATE, _DELETE, _DELETE_NOENT = (_IOERR | detail << 8 for detail in (1, 2, 3, 4, 6, 10, 23))
_DELETE_ON_CLOSE, _MAIN_DB = 0x8, 0x100
_MAX_PATH = 512


class _Calls(threading.local):
    depth = 0
    """The number of this thread's calls into SQLite that hold their connection's lock."""
    error: BaseException | None = None


calls = _Calls()


class HostVfs:
    """The VFS of one incarnation.

    Attributes:
        name: The value for the URI parameter `vfs`.
        open: The open files, by the address of their `sqlite3_file`.
    """

    def __init__(self, machine: Machine) -> None:
        self.library = load()
        self.machine, self.files = machine, files_of(machine)
        self.open: dict[int, DatabaseFile] = {}
        self._random = Random(machine.entropy.getrandbits(64))
        self._threads: dict[object, int] = {}
        used = {handle.vfs for handle in _handles.values()}
        address = next((address for address, owner in _owners.items() if owner() is None and address not in used), None) or _register()
        _owners[address] = weakref.ref(self)
        self.name: str = Vfs.from_address(address).name.decode()

    def reseed(self) -> None:
        """Seed SQLite's generator from this incarnation, so that other users of SQLite in the process cannot affect the run."""
        self.library.reseed(self._random.randbytes(16))

    def thread_number(self) -> int:
        """Return the number of the calling simulated thread.  The main thread is 1."""
        return 1 if threads.in_main_thread() else self._threads.setdefault(threads.current(), len(self._threads) + 2)


class _Handle(NamedTuple):
    """An open file's VFS, and the memory that SQLite points into.  Both must outlive the incarnation."""

    vfs: int
    memory: SharedMemory | None


_owners: dict[int, weakref.ref[HostVfs]] = {}
"""The user of each registered `sqlite3_vfs`, by address.  A structure is reused when its user and its files are gone."""
_handles: dict[int, _Handle] = {}


def _callback(function: Callable[..., int | None], *types: Any, failure: int = _IOERR) -> int:
    """Return the address of a C function that calls `function` with a pointer and further arguments of `types`.  None means success."""

    def call(*args: Any) -> int:
        try:
            raise_pending()
        except BaseException as error:  # noqa: BLE001  # raised again when SQLite returns
            _defer(error)
        try:
            return function(*args) or _OK
        except OSError as error:
            return _FULL if error.errno == errno.ENOSPC and failure in (_WRITE, _FSYNC) else failure
        except BaseException as error:  # noqa: BLE001  # raised again when SQLite returns
            _defer(error)
            return failure

    pointer = ctypes.CFUNCTYPE(c_int, c_void_p, *types)(call)
    keep_forever(pointer)  # SQLite may call it during interpreter shutdown
    return ctypes.cast(pointer, c_void_p).value or 0


def _defer(error: BaseException) -> None:
    if calls.depth and calls.error is None:
        calls.error = error


def _host(vfs: int) -> HostVfs:
    host = _owners[vfs]()
    if host is None or not host.files.alive:
        raise OSError(errno.EIO, "the program that does this is dead")
    return host


def _file(address: int) -> DatabaseFile:
    return _host(_handles[address].vfs).open[address]


def _memory(address: int) -> SharedMemory:
    memory = _handles[address].memory
    assert memory is not None
    return memory


def _text(address: int) -> str:
    return os.fsdecode(ctypes.string_at(address))


# -- sqlite3_io_methods -------------------------------------------------------------------------------


def _close(address: int) -> None:
    _host(_handles.pop(address).vfs).open.pop(address).close()


def _read(address: int, out: int, size: int, offset: int) -> int:
    data = bytes(_file(address).file.read_at(size, offset))
    ctypes.memmove(out, data.ljust(size, b"\0"), size)
    return _SHORT_READ if len(data) < size else _OK


def _sync(address: int, _flags: int) -> None:
    # trio's event loop could not wait for the lock of a connection, so its threads must not wait for the disk while they hold one.
    _file(address).sync(waits=threads.current() is None or (here.thread is not None and calls.depth > 0))


def _size(address: int, out: int) -> None:
    c_int64.from_address(out).value = _file(address).file.size


def _lock(address: int, level: int) -> int:
    file = _file(address)
    return _OK if file.locks.take(file, level) else _BUSY


def _unlock(address: int, level: int) -> None:
    file = _file(address)
    file.locks.release(file, level)


def _check_reserved(address: int, out: int) -> None:
    c_int.from_address(out).value = _file(address).locks.is_reserved()


def _control(address: int, operation: int, pointer: int) -> int:
    return _OK if _file(address).control(operation, pointer) else _NOTFOUND


def _map(address: int, number: int, size: int, extend: int, out: int) -> None:
    c_void_p.from_address(out).value = _memory(address).map(address, number, size, extend=bool(extend))


class _Methods(ctypes.Structure):
    """`sqlite3_io_methods`, version 2."""

    _fields_ = (("version", c_int), *((f"method{number}", c_void_p) for number in range(16)))


_METHODS = _Methods(
    2,
    _callback(_close),
    _callback(_read, c_void_p, c_int, c_int64, failure=_READ),
    _callback(lambda file, data, size, at: _file(file).write(ctypes.string_at(data, size), at), c_void_p, c_int, c_int64, failure=_WRITE),
    _callback(lambda file, size: _file(file).file.truncate(size), c_int64, failure=_TRUNCATE),
    _callback(_sync, c_int, failure=_FSYNC),
    _callback(_size, c_void_p),
    _callback(_lock, c_int),
    _callback(_unlock, c_int),
    _callback(_check_reserved, c_void_p),
    _callback(_control, c_int, c_void_p, failure=_NOTFOUND),
    _callback(lambda _: SECTOR),
    _callback(lambda _: 0, failure=0),  # the disk gives no further guarantees
    _callback(_map, c_int, c_int, c_int, c_void_p),
    _callback(lambda file, *request: _OK if _memory(file).lock(file, *request) else _BUSY, c_int, c_int, c_int),
    _callback(lambda _: None),  # a memory barrier is needless, because only one thread runs at a time
    _callback(lambda file, remove: _memory(file).unmap(file, delete=bool(remove)), c_int),
)
keep_forever(_METHODS)


# -- sqlite3_vfs --------------------------------------------------------------------------------------


def _open(vfs: int, name: int | None, address: int, flags: int, out_flags: int | None) -> None:
    methods = c_void_p.from_address(address)
    methods.value = None  # so that SQLite does not close a file that failed to open
    host = _host(vfs)
    file = DatabaseFile(host.machine, _text(name) if name else temporary_name(host.machine), flags)
    if flags & _DELETE_ON_CLOSE:
        delete(host.machine, file.name)  # at once, as on Linux
    host.open[address] = file
    _handles[address] = _Handle(vfs, find_memory(host.machine, file.name) if flags & _MAIN_DB else None)
    methods.value = ctypes.addressof(_METHODS)
    if out_flags:
        c_int.from_address(out_flags).value = flags


def _delete(vfs: int, name: int, sync: int) -> int:
    machine = _host(vfs).machine
    try:
        delete(machine, full_name(machine, _text(name)), sync=bool(sync))
    except FileNotFoundError:
        return _DELETE_NOENT
    return _OK


def _access(vfs: int, name: int, _flags: int, out: int) -> None:
    machine = _host(vfs).machine
    c_int.from_address(out).value = machine.disk.exists(full_name(machine, _text(name)))


def _full_pathname(vfs: int, name: int, size: int, out: int) -> int:
    path = os.fsencode(f"/{full_name(_host(vfs).machine, _text(name))}\0")
    if len(path) > size:
        return _CANTOPEN
    ctypes.memmove(out, path, len(path))
    return _OK


def _randomness(vfs: int, size: int, out: int) -> int:
    ctypes.memmove(out, _host(vfs).machine.entropy.randbytes(size), size)
    return size


def _sleep(vfs: int, microseconds: int) -> int:
    threads.block(_host(vfs).machine, microseconds / 1e6)
    return microseconds


def _time(vfs: int, out: int) -> None:
    c_double.from_address(out).value = julian_milliseconds(_host(vfs).machine) / 86_400_000


def _time_int64(vfs: int, out: int) -> None:
    c_int64.from_address(out).value = julian_milliseconds(_host(vfs).machine)


_VFS_METHODS = {
    "open": _callback(_open, c_void_p, c_void_p, c_int, c_void_p, failure=_CANTOPEN),
    "delete": _callback(_delete, c_void_p, c_int, failure=_DELETE),
    "access": _callback(_access, c_void_p, c_int, c_void_p),
    "full_pathname": _callback(_full_pathname, c_void_p, c_int, c_void_p, failure=_CANTOPEN),
    "randomness": _callback(_randomness, c_int, c_void_p, failure=0),
    "sleep": _callback(_sleep, c_int, failure=0),
    "current_time": _callback(_time, c_void_p),
    "last_error": _callback(lambda *_: 0, c_int, c_void_p, failure=0),
    "current_time_int64": _callback(_time_int64, c_void_p),
}


def _register() -> int:
    """Register one more VFS, and return its address."""
    library = load()
    loading = {name: getattr(library.default, name) for name in ("dl_open", "dl_error", "dl_sym", "dl_close")}  # extensions are code
    vfs = Vfs(2, ctypes.sizeof(c_void_p), _MAX_PATH, name=f"{VFS_PREFIX}{len(_owners)}".encode(), **_VFS_METHODS, **loading)
    library.register(vfs)
    return ctypes.addressof(vfs)
