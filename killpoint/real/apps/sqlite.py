"""Translate the paths of SQLite databases.

SQLite asks its VFS for the full path of each database, and derives the names of journals from the answer.  Replacing that one method covers
`connect`, `file:` URIs, `ATTACH` and `VACUUM INTO`.
"""

import ctypes
import os
from ctypes import CFUNCTYPE, c_char_p, c_int, c_void_p
from typing import Any

from ...sim.cpython.objects import keep_forever
from .paths import HostRoot

__all__ = ["redirect_sqlite"]

_CANNOT_OPEN = 14
_FullPathname = CFUNCTYPE(c_int, c_void_p, c_char_p, c_int, c_void_p)


def redirect_sqlite(root: HostRoot) -> bool:
    """Make the `sqlite3` module see `root` as `/`.  Return False if this build of Python does not allow that."""
    try:
        from ...sim.sqlite.library import Library, Vfs  # noqa: PLC0415  # Python can be built without SQLite

        address = ctypes.addressof(Library().default)
    except ImportError, LookupError:
        return False
    while address:
        vfs = Vfs.from_address(address)
        if vfs.name.startswith(b"unix"):  # includes variants such as `unix-excl`
            callback = _make_callback(root, _FullPathname(vfs.full_pathname))
            keep_forever(callback)  # SQLite keeps the pointer until the process ends
            vfs.full_pathname = ctypes.cast(callback, c_void_p)
        address = vfs.next
    return True


def _make_callback(root: HostRoot, real: Any) -> Any:
    def full_pathname(vfs: int, name: bytes, size: int, out: int) -> int:
        try:
            path = root.to_real(name)
        except BaseException:  # noqa: BLE001  # an exception cannot pass through SQLite
            return _CANNOT_OPEN
        return int(real(vfs, os.fsencode(path), size, out)) if root.contains(path) else _CANNOT_OPEN

    return _FullPathname(full_pathname)
