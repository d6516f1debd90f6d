"""The module `fcntl` on a host's files: descriptor flags, status flags and locks.  The locks are kept by `lock_table.py`."""

import errno
import fcntl
import os
import platform
import struct
import sys
from math import inf
from typing import TYPE_CHECKING, Any

from ...engines.patches import Real, for_hosts_with_real, patch_each
from ...fs.paths import fail
from .descriptors import file_of, number_of
from .lock_table import RecordLock
from .open_file import OpenFile

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES"]


def _flags(*names: str) -> int:
    return sum(getattr(os, name, 0) for name in names)


_SETTABLE = _flags("O_APPEND", "O_NONBLOCK", "O_DIRECT", "O_NOATIME")
_ONLY_FOR_OPEN = _flags("O_CREAT", "O_EXCL", "O_TRUNC", "O_NOCTTY", "O_CLOEXEC")
_LARGE_FILE = {"x86_64": 0o100000, "aarch64": 0o400000}.get(platform.machine(), 0) if sys.platform == "linux" else 0
"""A flag that a 64-bit kernel adds to every open file."""

_OFD_GET, _OFD_SET, _OFD_WAIT = (getattr(fcntl, f"F_OFD_{name}", None) for name in ("GETLK", "SETLK", "SETLKW"))
_LAYOUT, _FIELDS = ("hhqqi", "type whence start length pid") if sys.platform == "linux" else ("qqihh", "start length pid type whence")
"""`struct flock`."""


def _flock(machine: Machine, real: Real, fd: Any, operation: int) -> None:
    file = file_of(machine, number_of(fd))
    kind = operation & ~fcntl.LOCK_NB
    if file is None:
        real(fd, operation)
    elif kind == fcntl.LOCK_UN:
        file.files.file_locks.unlock_file(file)
    elif kind in (fcntl.LOCK_SH, fcntl.LOCK_EX):
        file.files.file_locks.lock_file(file, exclusive=kind == fcntl.LOCK_EX, wait=not operation & fcntl.LOCK_NB)
    else:
        fail(errno.EINVAL)


def _record(file: OpenFile, owner: OpenFile | None, kind: int, start: int, length: int, whence: int) -> RecordLock:
    """Return the lock that the fields of a `struct flock` describe."""
    origin = {os.SEEK_SET: 0, os.SEEK_CUR: file.position, os.SEEK_END: file.size}.get(whence)
    if origin is None or origin + start + min(length, 0) < 0 or kind not in (fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK):
        fail(errno.EINVAL)
    start += origin
    return RecordLock(owner, start + min(length, 0), start + max(length, 0) if length else inf, kind == fcntl.F_WRLCK)


def _set_record(file: OpenFile, kind: int, lock: RecordLock, *, wait: bool) -> None:
    if kind == fcntl.F_UNLCK:
        file.files.file_locks.unlock_record(file.node, lock)
    elif file.writable if lock.exclusive else file.readable:
        file.files.file_locks.lock_record(file.node, lock, wait=wait)
    else:
        fail(errno.EBADF)


def _lockf(machine: Machine, real: Real, fd: Any, cmd: int, length: int = 0, start: int = 0, whence: int = 0) -> None:
    file = file_of(machine, number_of(fd))
    if file is None:
        real(fd, cmd, length, start, whence)
        return
    if cmd != fcntl.LOCK_UN and not cmd & (fcntl.LOCK_SH | fcntl.LOCK_EX):
        raise ValueError("unrecognized lockf argument")
    kind = fcntl.F_UNLCK if cmd == fcntl.LOCK_UN else fcntl.F_RDLCK if cmd & fcntl.LOCK_SH else fcntl.F_WRLCK
    _set_record(file, kind, _record(file, None, kind, start, length, whence), wait=not cmd & fcntl.LOCK_NB)


def _os_lockf(machine: Machine, real: Real, fd: int, command: int, length: int) -> None:
    file = file_of(machine, fd)
    if file is None:
        real(fd, command, length)
    elif command == os.F_TEST:
        if file.files.file_locks.conflict(file.node, _record(file, None, fcntl.F_RDLCK, 0, length, os.SEEK_CUR)):
            fail(errno.EACCES)
    else:
        kind = {os.F_ULOCK: fcntl.F_UNLCK, os.F_LOCK: fcntl.F_WRLCK, os.F_TLOCK: fcntl.F_WRLCK}.get(command, -1)
        _set_record(file, kind, _record(file, None, kind, 0, length, os.SEEK_CUR), wait=command == os.F_LOCK)


def _lock_command(file: OpenFile, command: int, argument: Any) -> bytes:
    """Carry out `F_GETLK`, `F_SETLK`, `F_SETLKW` or their `F_OFD_` forms, and return the `struct flock`."""
    if isinstance(argument, int):
        fail(errno.EFAULT)
    given, size = bytes(argument), struct.calcsize(_LAYOUT)
    fields = dict(zip(_FIELDS.split(), struct.unpack_from(_LAYOUT, given.ljust(size, b"\0")), strict=True))
    owner = file if command in (_OFD_GET, _OFD_SET, _OFD_WAIT) else None
    if (owner is not None and fields["pid"]) or (command == fcntl.F_GETLK and fields["type"] == fcntl.F_UNLCK):
        fail(errno.EINVAL)
    lock = _record(file, owner, fields["type"], fields["start"], fields["length"], fields["whence"])
    if command not in (fcntl.F_GETLK, _OFD_GET):
        _set_record(file, fields["type"], lock, wait=command in (fcntl.F_SETLKW, _OFD_WAIT))
        return given
    other = file.files.file_locks.conflict(file.node, lock)
    if other is None:
        fields["type"] = fcntl.F_UNLCK
    else:
        fields.update(type=fcntl.F_WRLCK if other.exclusive else fcntl.F_RDLCK, whence=os.SEEK_SET, start=other.start)
        fields.update(length=0 if other.end == inf else other.end - other.start, pid=os.getpid() if other.owner is None else -1)
    return struct.pack(_LAYOUT, *fields.values())[: len(given)] + given[size:]


def _fcntl(machine: Machine, real: Real, fd: Any, cmd: int, arg: Any = 0) -> Any:
    number = number_of(fd)
    file = file_of(machine, number)
    if file is None:
        return real(fd, cmd, arg)
    files = file.files
    if cmd in (fcntl.F_GETLK, fcntl.F_SETLK, fcntl.F_SETLKW, _OFD_GET, _OFD_SET, _OFD_WAIT):
        return _lock_command(file, cmd, arg)
    if cmd in (fcntl.F_DUPFD, getattr(fcntl, "F_DUPFD_CLOEXEC", None)):
        copy = files.install(file, least=arg) if arg >= 0 else fail(errno.EINVAL)
        if cmd == fcntl.F_DUPFD:
            files.inheritable.add(copy)
        return copy
    if cmd == fcntl.F_GETFD:
        return 0 if number in files.inheritable else fcntl.FD_CLOEXEC
    if cmd == fcntl.F_GETFL:
        return file.flags & ~_ONLY_FOR_OPEN | _LARGE_FILE
    if cmd == fcntl.F_SETFD:
        (files.inheritable.discard if arg & fcntl.FD_CLOEXEC else files.inheritable.add)(number)
    elif cmd == fcntl.F_SETFL:
        file.flags = file.flags & ~_SETTABLE | arg & _SETTABLE
    elif cmd == getattr(fcntl, "F_FULLFSYNC", None):  # what careful programs use on macOS
        file.sync()
    else:
        fail(errno.EINVAL)
    return 0


def _ioctl(machine: Machine, real: Real, fd: Any, *args: Any) -> Any:
    if file_of(machine, number_of(fd)) is None:
        return real(fd, *args)
    is_clone = hasattr(fcntl, "FICLONE") and args[:1] == (fcntl.FICLONE,)
    return fail(errno.EOPNOTSUPP if is_clone else errno.ENOTTY)  # as on ext4, so that `Path.copy` falls back to copying


PATCHES = (
    *patch_each(fcntl, for_hosts_with_real, {"flock": _flock, "lockf": _lockf, "fcntl": _fcntl, "ioctl": _ioctl}),
    *patch_each(os, for_hosts_with_real, {"lockf": _os_lockf}),
)
