"""Find the C API of the SQLite that the `sqlite3` module uses.

The structures are SQLite's public ones: sqlite.org/c3ref/vfs.html and sqlite.org/c3ref/io_methods.html.
"""

import _sqlite3
import ctypes
import posix
import sqlite3
import sys
from contextlib import closing, suppress
from ctypes import CFUNCTYPE, c_char_p, c_int, c_void_p
from functools import cache

from ..cpython.objects import keep_forever, locate_fields
from ..engines.refused_calls import note_refusal
from ..interpose import current as running

__all__ = ["Library", "Vfs", "load"]

_VFS_METHODS = ("open", "delete", "access", "full_pathname", "dl_open", "dl_error", "dl_sym", "dl_close", "randomness", "sleep")
_FUNCTIONS = {"vfs_find": 141, "vfs_register": 142, "randomness": 148}
"""The needed functions, with their positions in `sqlite3_api_routines`.  SQLite only ever appends to that table."""
_POINTER = ctypes.sizeof(c_void_p)
_UNKNOWN_LAYOUT = "the structures of its SQLite have an unknown layout"


class Vfs(ctypes.Structure):
    """`sqlite3_vfs`, version 2."""

    _fields_ = (
        *((name, c_int) for name in ("version", "file_size", "max_path")),
        ("next", c_void_p),
        ("name", c_char_p),
        *((name, c_void_p) for name in ("data", *_VFS_METHODS, "current_time", "last_error", "current_time_int64")),
    )


class Library:
    """The functions of SQLite that the simulation calls.

    Attributes:
        default: The VFS of the operating system.
        always_uri: Whether this build treats `file:` names as URIs even without `uri=True`.

    Raises:
        LookupError: This build of Python cannot be supported.  The message gives the reason.
    """

    def __init__(self) -> None:
        find, register, randomness = _find_functions()
        self._find = CFUNCTYPE(c_void_p, c_char_p)(find)
        self._register = CFUNCTYPE(c_int, c_void_p, c_int)(register)
        self._randomness = CFUNCTYPE(None, c_int, c_void_p)(randomness)
        address = self._find(b"unix")
        if not address or address != self._find(None):
            raise LookupError("the default VFS of its SQLite is not `unix`")
        self.default = Vfs.from_address(address)
        if self.default.version < 2 or self.default.name != b"unix" or not self.default.randomness:
            raise LookupError(_UNKNOWN_LAYOUT)
        with closing(sqlite3.connect(":memory:")) as probe:
            self.always_uri = bool(probe.execute("select sqlite_compileoption_used('USE_URI')").fetchone()[0])
        self._seed = b""
        self._scratch = ctypes.create_string_buffer(1)
        self._callback = CFUNCTYPE(c_int, c_void_p, c_int, c_void_p)(self._copy_seed)
        self._callback_address = ctypes.cast(self._callback, c_void_p).value

    def register(self, vfs: Vfs) -> None:
        """Make a VFS available by its name.  It is never freed, because connections can be closed during interpreter shutdown."""
        keep_forever(vfs)
        self._register(ctypes.addressof(vfs), 0)

    def reseed(self, seed: bytes) -> None:
        """Seed the generator behind journal salts and `random()`.  A process has only one, and it reads its seed from the default VFS."""
        self._seed, real = seed, self.default.randomness
        try:
            self.default.randomness = self._callback_address
            self._randomness(0, None)  # resets the generator
            self._randomness(1, self._scratch)
        finally:
            self.default.randomness = real

    def _copy_seed(self, _vfs: int, size: int, out: int) -> int:
        ctypes.memmove(out, self._seed.ljust(size, b"\0"), size)
        return size


def _find_functions() -> list[int]:
    """Return the addresses of `sqlite3_vfs_find`, `sqlite3_vfs_register` and `sqlite3_randomness`."""
    try:
        module = ctypes.CDLL(getattr(_sqlite3, "__file__", None))
        return [ctypes.cast(module[f"sqlite3_{name}"], c_void_p).value or 0 for name in _FUNCTIONS]
    except OSError, AttributeError:
        return _find_hidden_functions()


def _find_hidden_functions() -> list[int]:
    """Find the functions in a SQLite that exports no symbols, as when it is linked into Python.

    SQLite passes a table of its functions to each extension that it loads.  It loads extensions through the connection's VFS, so
    replacing three methods of that VFS for a moment makes a callback the extension.
    """
    tables: list[int] = []

    def initialize(_db: int, _error: int, table: int) -> int:
        tables.append(table)
        return 0

    entry = CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)(initialize)
    loader = {
        "dl_open": CFUNCTYPE(c_void_p, c_void_p, c_void_p)(lambda *_: 1),
        "dl_sym": CFUNCTYPE(c_void_p, c_void_p, c_void_p, c_void_p)(lambda *_: ctypes.cast(entry, c_void_p).value),
        "dl_close": CFUNCTYPE(None, c_void_p, c_void_p)(lambda *_: None),
    }
    with closing(sqlite3.connect(":memory:")) as probe:
        if not hasattr(probe, "load_extension"):
            raise LookupError("its SQLite neither exports its functions nor loads extensions")
        vfs = _vfs_of(probe)
        real = {name: getattr(vfs, name) for name in loader}
        try:
            for name, callback in loader.items():
                setattr(vfs, name, ctypes.cast(callback, c_void_p))
            with suppress(sqlite3.Error):
                probe.enable_load_extension(True)
                probe.load_extension("killpoint")
            probe.close()  # this calls `dl_close`
        finally:
            for name, address in real.items():
                setattr(vfs, name, address)
    if not tables:
        raise LookupError("its SQLite neither exports its functions nor loads extensions")
    return [_read_pointer(tables[0] + index * _POINTER) for index in _FUNCTIONS.values()]


def _vfs_of(connection: sqlite3.Connection) -> Vfs:
    """Return the VFS of a connection.  A `Connection` starts with its `sqlite3*`, and that starts with its VFS.  Neither is documented."""
    address = _read_pointer(_read_pointer(locate_fields(connection)))
    copy = Vfs.from_buffer_copy(_read(address, ctypes.sizeof(Vfs)))
    name = _read(_read_pointer(address + Vfs.name.offset), len(b"unix\0"))
    if name != b"unix\0" or copy.version not in (2, 3) or not (copy.dl_open and copy.dl_sym and copy.dl_close):
        raise LookupError(_UNKNOWN_LAYOUT)
    return Vfs.from_address(address)


def _read_pointer(address: int) -> int:
    return int.from_bytes(_read(address, _POINTER), sys.byteorder)


def _read(address: int, size: int) -> bytes:
    """Read memory through a pipe, so that a wrong address gives an error and not a segmentation fault."""
    read_fd, write_fd = posix.pipe()
    try:
        if address and posix.write(write_fd, (ctypes.c_char * size).from_address(address)) == size:
            return posix.read(read_fd, size)
    except OSError:
        pass
    finally:
        posix.close(read_fd)
        posix.close(write_fd)
    raise LookupError(_UNKNOWN_LAYOUT)


@cache
def load() -> Library:
    """Return the library.

    Raises:
        sqlite3.NotSupportedError: This build of Python cannot be supported.
    """
    try:
        with running.outside():
            return Library()
    except LookupError as error:
        advice = "use another build, such as Debian's or conda-forge's, or `killpoint.sqlite.connect`"
        refusal = sqlite3.NotSupportedError(f"sqlite3 cannot use a simulated disk on this build of Python, because {error}; {advice}")
        raise note_refusal(refusal, "sqlite3.connect") from None
