"""Report calls of the C library through `ctypes` as escapes, if they reach real files, sockets or processes.

CPython raises no audit event for such a call.  So the function objects with the names below get a class whose `__call__` checks for a host.
A function that was made from a `CFUNCTYPE` prototype has no name, so the prototype gets a `__call__` that checks its address.
Looking a function up is no escape, because libraries probe for functions that they never call.
"""

import ctypes
import sys
from collections.abc import Iterable
from functools import cache, wraps
from typing import Any

from ...base.frames import is_simulator
from ...engines.patches import Patch, Toggle
from .. import escapes

__all__ = ["PATCHES", "guard_all"]

_NAMES = """
    open openat creat fopen freopen opendir mkstemp mkdtemp close dup dup2 dup3 read pread readv write pwrite writev pwritev pwritev2
    lseek stat lstat fstat fstatat statx statfs statvfs access faccessat readlink readlinkat realpath rename renameat renameat2 renamex_np
    link linkat symlink symlinkat unlink unlinkat remove mkdir mkdirat rmdir mkfifo mknod truncate ftruncate fallocate posix_fallocate
    chmod fchmod fchmodat chown fchown lchown utime utimes utimensat futimens getxattr setxattr removexattr chdir fchdir flock lockf fcntl
    fsync fdatasync sync syncfs sync_file_range msync sendfile copy_file_range inotify_add_watch
    socket connect bind getaddrinfo system popen fork execv execve execvp kill syscall
    setuid seteuid setreuid setresuid setgid setegid setregid setresgid setgroups setsid setpgid chroot unshare umask
    nice setpriority sched_setaffinity setrlimit prlimit
"""
_GUARDED = frozenset(f"{name}{suffix}" for name in _NAMES.split() for suffix in ("", "64"))
_FUNCTION: Any = ctypes._CFuncPtr  # type: ignore[attr-defined]
_look_up = ctypes.CDLL.__getitem__
_create_prototype = ctypes.CFUNCTYPE
_PROTOTYPES: dict[object, type] = vars(ctypes)["_c_functype_cache"]


def _call(function: Any, *args: Any, **kwargs: Any) -> Any:
    escapes.report(f"ctypes: {function.__name__}", args)
    return _FUNCTION.__call__(function, *args, **kwargs)


def _guard(function: Any) -> Any:
    kind: Any = type(function)
    if getattr(function, "__name__", None) in _GUARDED and "__call__" not in vars(kind):
        members = {"_flags_": kind._flags_, "_restype_": kind._restype_, "__call__": _call}
        function.__class__ = type(kind)(kind.__name__, (kind,), members)
    return function


def guard_all(values: Iterable[object]) -> None:
    """Guard the functions among the globals of a module, and those that its libraries have cached."""
    for value in values:
        if issubclass(type(value), (ctypes.CDLL, _FUNCTION)):
            for function in list(vars(value).values()) if isinstance(value, ctypes.CDLL) else (value,):
                if isinstance(function, _FUNCTION):
                    _guard(function)


def _read_address(function: Any) -> int | None:
    return ctypes.c_void_p.from_address(ctypes.addressof(function)).value


@cache
def _list_addresses() -> dict[int | None, str]:
    """Return the name of each guarded function by its address.  Of two names, such as `open` and `open64`, the first is taken."""
    library = ctypes.CDLL(None)
    return {_read_address(getattr(library, name)): name for name in sorted(_GUARDED, reverse=True) if hasattr(library, name)}


def _guard_prototype(kind: Any) -> Any:
    """Guard all functions of a prototype, including those that exist already.  The guard stays, because it ignores calls outside hosts."""
    if "__call__" in vars(kind):
        return kind
    names, call_real = _list_addresses(), _FUNCTION.__call__

    def call(function: Any, *args: Any, **kwargs: Any) -> Any:
        name = names.get(_read_address(function))
        caller = sys._getframe().f_back if name is not None else None
        if caller is not None and not is_simulator(caller.f_code.co_filename):  # the hooks of C code forward calls in this way
            escapes.report(f"ctypes: {name}", args)
        return call_real(function, *args, **kwargs)

    kind.__call__ = call
    return kind


def _guard_prototypes() -> None:
    for kind in list(_PROTOTYPES.values()):
        _guard_prototype(kind)


PATCHES = (
    Patch(ctypes.CDLL, "__getitem__", lambda library, name: _guard(_look_up(library, name))),
    Patch(ctypes, "CFUNCTYPE", wraps(_create_prototype)(lambda *types, **flags: _guard_prototype(_create_prototype(*types, **flags)))),
    Toggle(_guard_prototypes, lambda: None),
)
"""Guards the functions that are looked up while a world is driven, and all prototypes."""
