"""Report a host's C code as an escape when it writes real files, opens sockets or starts processes.

C code raises no audit event.  So while a world is driven, each extension module and shared library gets *hooks* in place of the functions
in `_GUARDED` (see `elf.py`).  cffi gets them when it looks a function up.  A hook forwards every call that does not come from a host.
The calls of libpq and its drivers are simulated instead (see `libpq/`), and so are the wall clocks (see `c_clocks.py`).

No exception can pass through C.  The hook therefore records the crash and stops the host itself, makes the call fail, and raises
`EscapeError` once Python code runs again.

Cost: about 10 ms per process to find the slots, and 0.1 us per slot whenever a world starts or stops being driven.
"""

import _imp
import ctypes
import errno
import os
import re
import sys
from collections.abc import Callable, Iterator
from functools import cache, partial, wraps
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple

from ...base.doubts import Doubt, Severity
from ...cpython.objects import keep_forever
from ...engines.patches import Patch, Toggle
from ...engines.refused_calls import advise_host
from .. import current as running
from .. import escapes
from ..filesystem.host_files import files_of
from ..packages import libpq
from . import elf
from .c_clocks import CLOCKS, find_clock_hook

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["HOOKS", "PATCHES", "VARIABLE", "find_hook_doubts", "hook_for_cffi"]

VARIABLE = "KILLPOINT_C_HOOKS"
"""The environment variable that turns the hooks off if it is 0."""


class _Guarded(NamedTuple):
    """How to treat one function.

    Attributes:
        path: The position of the argument that names a file, host or program, or None.
        mode: The position of the flags of `open` or of the mode of `fopen`, or None.
        failure: The result that means failure.  None lets the call proceed, because libraries abort the process if it fails.
    """

    path: int | None = None
    mode: int | None = None
    failure: int | None = -1


_GUARDED = {
    f"{name}{suffix}": guarded
    for names, guarded in {
        "open __open_2 __open64_2": _Guarded(0, 1),
        "openat __openat_2 __openat64_2": _Guarded(1, 2),
        "fopen freopen": _Guarded(0, 1, failure=0),
        "creat mkstemp mkostemp mkdir rmdir rename link symlink unlink remove truncate system": _Guarded(0),
        "mkdirat renameat renameat2 linkat unlinkat": _Guarded(1),
        "mkdtemp popen gethostbyname": _Guarded(0, failure=0),
        "tmpfile": _Guarded(failure=0),
        "pwrite pwritev ftruncate fallocate fsync fdatasync msync flock socket connect bind send sendto": _Guarded(),
        "getaddrinfo": _Guarded(0, failure=-4),  # EAI_FAIL
        "posix_spawn posix_spawnp": _Guarded(1, failure=errno.EPERM),
        "epoll_create epoll_create1 eventfd socketpair": _Guarded(failure=None),  # they precede a thread that does the real I/O
    }.items()
    for name in names.split()
    for suffix in ("", "64")
}

_EXEMPT = re.compile(
    r"/lib-dynload/(?!_sqlite3|_dbm|_gdbm)[^/]*$"  # the standard library has audit events and replacements
    r"|/(libpython|ld-|lib(c|dl|rt|pthread|resolv|ffi)[.-]|libnss_)[^/]*$"
    r"|/lib(ssl|crypto)[.-][^/]*$"  # `ssl` loads certificates through them
    r"|/lib[^/]*(malloc|[almt]san\.)[^/]*$"  # a hook allocates memory, so it cannot run inside the allocator
)
"""Matches the paths of libraries that get no hooks."""

_Function = ctypes.CFUNCTYPE(ctypes.c_ssize_t, *[ctypes.c_ssize_t] * 6, use_errno=True)
"""The type of every hook.  All guarded functions take at most six integers or pointers, which are passed in registers."""

_ADVICE = (
    "run the library unmodified in a host with killpoint.app(..., process=True), use a pure-Python alternative, "
    "or give the library bytes instead of a path"
)
_GEVENT_ADVICE = "gevent's event loop is C code, which needs a process host; run the program with killpoint.app(..., process=True)"
_SQLITE_ADVICE = "call `sqlite3.connect` inside the host's program and without `vfs=`, or run the module through `killpoint.app`"


def _is_escape(machine: Machine, name: str, path: str, arguments: tuple[int, ...]) -> bool:
    """Return False for devices, and for reading a file that the host does not have, such as a font or a library's settings."""
    position = _GUARDED[name].mode
    if position is None:
        return True
    if path.startswith("/dev/") and not path.startswith("/dev/shm/"):  # noqa: S108
        return False
    mode = arguments[position]
    if set(ctypes.string_at(mode)) & set(b"wa+") if name.startswith("f") else mode & escapes.WRITING:
        return True
    try:
        return files_of(machine).locate(path, copy=False).node is not None
    except OSError:
        return False


def _check_call(library: str, name: str, arguments: tuple[int, ...], caller: FrameType) -> bool:
    """Return True if a call must fail.  If it is an escape, report it."""
    machine = running.machine()
    if machine is None:
        return False
    position = _GUARDED[name].path
    path = os.fsdecode(ctypes.string_at(arguments[position])) if position is not None and arguments[position] else ""
    if not _is_escape(machine, name, path, arguments) or escapes.is_importing_package(caller):
        return False
    return not machine.alive or escapes.stop_host(machine, f"{library}: {name.removesuffix('64')}", path, _advise(library), caller)


def _advise(library: str) -> str:
    if "sqlite" in library:
        return advise_host(_SQLITE_ADVICE, for_test="call `sqlite3.connect` without `vfs=`, in the test or a function-scoped fixture")
    if library == "gevent":
        return advise_host(_GEVENT_ADVICE)
    if library.startswith(("psycopg", "libpq")):
        return libpq.find_build_error() or advise_host(_ADVICE)
    return advise_host(_ADVICE)


def _call(library: str, name: str, real: Callable[..., int], *arguments: int) -> int:
    failure, caller = _GUARDED[name].failure, sys._getframe().f_back
    if caller is None:  # a thread that C code has started
        return real(*arguments)
    try:
        refused = _check_call(library, name, arguments, caller)
    except BaseException as error:  # noqa: BLE001  # such as Ctrl-C: ctypes would drop it and return an arbitrary result
        escapes.raise_after_c_call(caller, error)
        refused = True
    if refused and failure is not None:
        ctypes.set_errno(errno.EPERM)
        return failure
    return real(*arguments)


def _make_callback(function: Callable[..., int]) -> int:
    """Return the address of a C function that calls `function`.  It is never freed, because a library may have copied the address."""
    callback = _Function(function)
    keep_forever(callback)
    return ctypes.cast(callback, ctypes.c_void_p).value or 0


@cache
def _real_functions() -> dict[str, int]:
    return {name: address for name in (*_GUARDED, "dlsym") if (address := elf.address_of(name))}


@cache
def _make_hook(library: str, name: str) -> int:
    real = _Function(_real_functions()[name])
    return _make_callback(partial(_look_up, real) if name == "dlsym" else partial(_call, library, name, real))


def hook_for_cffi(address: int) -> int:
    """Return the hook for the function at `address`, or `address` if that function is not guarded."""
    names = (name for name, real in _real_functions().items() if real == address and name in _GUARDED)
    return next((_make_hook("cffi", name) for name in names), address)


def _look_up(dlsym: Callable[..., int], *arguments: int) -> int:
    """Replace `dlsym` for cffi, which may just have loaded a library."""
    HOOKS.add_new_libraries()
    return hook_for_cffi(dlsym(*arguments))


def _name_library(path: str) -> str:
    """Return the installed package that a library belongs to, or else the library's name."""
    inside = re.search(r"-packages/([^/.]+)", path)
    return inside[1] if inside else path.rpartition("/")[2].partition(".")[0]


class _Hooks:
    """The hooks of all libraries."""

    def __init__(self) -> None:
        self.enabled = elf.SUPPORTED and os.environ.get(VARIABLE) != "0"
        self._libraries = elf.LoadedLibraries() if self.enabled else None
        self._slots: list[tuple[ctypes.c_size_t, int, int]] = []
        self._active = False

    def add_new_libraries(self) -> None:
        """Find the slots of newly loaded libraries.  Hook them at once if a world is driven."""
        for library in self._libraries.find_new() if self._libraries else ():
            if not _EXEMPT.search(library.path):
                self._add_library(library)

    def _add_library(self, library: elf.Library) -> None:
        short = _name_library(library.path)
        simulated = libpq.find_functions(library.path)
        if simulated and libpq.find_build_error() is not None:
            simulated = {}  # the first connection is then an escape, whose advice has the reason
        for name, slot in library.open_slots({*_real_functions(), *CLOCKS, *simulated}):
            hook: int | None = None
            if name in simulated:
                hook = libpq.make_hook(name, simulated[name], slot.value)
            elif name in CLOCKS:
                hook = find_clock_hook(short, name)
            elif name != "dlsym" or short == "_cffi_backend":
                hook = _make_hook(short, name)
            if hook is None:
                continue
            self._slots.append((slot, slot.value, hook))
            if self._active:
                slot.value = hook

    def replace(self) -> None:
        """Install the hooks."""
        self.add_new_libraries()
        self._active = True
        for slot, _, hook in self._slots:
            slot.value = hook

    def restore(self) -> None:
        """Remove the hooks."""
        self._active = False
        for slot, real, _ in self._slots:
            slot.value = real


HOOKS = _Hooks()


def find_hook_doubts() -> Iterator[Doubt]:
    """Yield a doubt if the hooks are off."""
    if HOOKS.enabled:
        return
    message = "The check of C code is off, so an extension could use real files and sockets unnoticed."
    remedy = f"Unset {VARIABLE}." if elf.SUPPORTED else "Run the test on Linux too, on x86-64 or ARM64."
    yield Doubt("guard-off", Severity.NOTE, message, remedy)


def _then_hook(load: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(load)
    def load_and_hook(*args: Any, **kwargs: Any) -> Any:
        result = load(*args, **kwargs)
        HOOKS.add_new_libraries()
        return result

    return load_and_hook


PATCHES = (
    Toggle(HOOKS.replace, HOOKS.restore),
    Patch(_imp, "exec_dynamic", _then_hook(_imp.exec_dynamic)),
    Patch(ctypes.CDLL, "__init__", _then_hook(ctypes.CDLL.__init__)),
)
"""The last two hook the libraries that are loaded while a world is driven."""
