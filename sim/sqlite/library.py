"""Find the C API of the SQLite that the `sqlite3` module uses.

The structures are SQLite's public ones: sqlite.org/c3ref/vfs.html and sqlite.org/c3ref/io_methods.html.
"""

from __future__ import annotations

import _sqlite3
import ctypes
import sqlite3
from contextlib import closing
from ctypes import CFUNCTYPE, c_char_p, c_int, c_void_p
from functools import cache

from ..interpose import current as running

__all__ = ["Library", "Vfs", "load"]

_VFS_METHODS = ("open", "delete", "access", "full_pathname", "dl_open", "dl_error", "dl_sym", "dl_close", "randomness", "sleep")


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
            raise LookupError("the default VFS of its SQLite has an unknown layout")
        with closing(sqlite3.connect(":memory:")) as probe:
            self.always_uri = bool(probe.execute("select sqlite_compileoption_used('USE_URI')").fetchone()[0])
        self._seed = b""
        self._scratch = ctypes.create_string_buffer(1)
        self._callback = CFUNCTYPE(c_int, c_void_p, c_int, c_void_p)(self._copy_seed)
        self._callback_address = ctypes.cast(self._callback, c_void_p).value

    def register(self, vfs: Vfs) -> None:
        """Make a VFS available by its name.  It is never freed, because connections can be closed during interpreter shutdown."""
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(vfs))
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
        return [ctypes.cast(module[f"sqlite3_{name}"], c_void_p).value or 0 for name in ("vfs_find", "vfs_register", "randomness")]
    except (OSError, AttributeError):
        raise LookupError("it hides the functions of its SQLite") from None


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
        raise sqlite3.NotSupportedError(f"sqlite3 cannot use a simulated disk on this build of Python, because {error}; {advice}") from None
