"""Detect escapes: calls with which a host's program reaches the real operating system.

CPython raises audit events (PEP 578) for opening files, using sockets, starting processes and similar calls.  The simulated functions raise
none.  An audit event during a host's code therefore comes from a C extension or from a function that is not interposed.  Reading source
code is not an escape.

By default an escape raises an error before the call takes effect.  With the `warn` policy the call proceeds and is recorded once per source
line.  `foreign.py` reports calls through `ctypes` in the same way, and `c_calls.py` calls from C code.  Only the determinism check can find C
code that reads real clocks or entropy.
"""

import errno
import os
import sys
import traceback
from typing import TYPE_CHECKING, Any

from ..base.frames import is_installed, is_program, list_crash_frames, locate_own_code, locate_program, walk_host_frames
from ..base.opened_files import OPENED
from ..engines import debugging
from ..recording.outcomes import Handling
from . import current as running
from .filesystem.files import FIRST_DESCRIPTOR, is_code
from .process.signals import UNTRACED_EVENT

if TYPE_CHECKING:
    from types import FrameType

    from ..machine import Machine

__all__ = [
    "POLICIES",
    "VARIABLE",
    "VFS_PREFIX",
    "WRITING",
    "EscapeError",
    "crash_host",
    "is_importing_package",
    "raise_after_c_call",
    "report",
    "stop_host",
    "watch",
]
__all__ += ["allows_escapes", "is_importing_shared_module"]

POLICIES = ("error", "warn")

VFS_PREFIX = "killpoint-host-"
"""The start of the name of each incarnation's SQLite VFS."""

VARIABLE = "KILLPOINT_ESCAPES"
"""The environment variable that holds the policy, so that child processes inherit it."""

_FILES = ("open", "sqlite3.connect", "os.truncate", "os.mkdir", "os.rename", "os.remove", "os.rmdir", "os.link", "os.symlink", "os.chmod")
_METADATA = ("os.chown", "os.chflags", "os.utime", "os.setxattr", "os.removexattr")
_PROCESS = ("os.chdir", "os.putenv", "os.unsetenv", "os._clearenv", "os.system", "os.exec", "os.fork", "os.posix_spawn", "os.kill")
_NETWORK = (
    "socket.__new__",
    "socket.connect",
    "socket.bind",
    "socket.sendto",
    "socket.getaddrinfo",
    "socket.gethostbyname",
    "syslog.openlog",
    "webbrowser.open",
)
_OTHER = ("_thread.start_new_thread", "_thread.start_joinable_thread", "fcntl.fcntl", "fcntl.flock", "fcntl.lockf", "signal.pthread_kill")
_MAPPING = "mmap.__new__"
_EVENTS = frozenset((*_FILES, *_METADATA, *_PROCESS, *_NETWORK, *_OTHER, _MAPPING))
_WATCHED = _EVENTS | debugging.EVENTS | {UNTRACED_EVENT}
"""One hook serves escapes, debuggers and untraced signal handlers, because each hook slows every audited call, including `id()`."""

_OPENED_OUTSIDE = "; this real file was opened outside the host, for example at import, so open it in the program instead"
_INSTEAD = {
    **dict.fromkeys(("file.write", "file.truncate", "os.write", "os.pwrite", "os.writev", "os.fsync", "os.fdatasync"), _OPENED_OUTSIDE),
    "sqlite3.connect": "; call `sqlite3.connect`, with `factory=` for a subclass, to use its simulated disk",
    "socket.__new__": "; `_socket.socket` is a real socket, so use `socket.socket` instead",
}
"""Advice to append to the error, by audit event."""

WRITING = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_APPEND
"""The flags with which `open` can change a file."""

_ENVIRON_MODULES = ("os", "collections.abc", f"{__package__}.process.environment")
"""The modules that have the methods of `os.environ`."""

_installed: list[bool] = []


class EscapeError(RuntimeError):
    """A simulated host tried to use the real operating system."""


def watch() -> None:
    """Install the audit hook once per process.  It cannot be removed.  Outside hosts, it only records the files that are opened."""
    if not _installed:
        _installed.append(True)
        OPENED.begin()
        sys.addaudithook(_audit)


def _audit(event: str, arguments: tuple[Any, ...], watched: frozenset[str] = _WATCHED) -> None:
    # The hook outlives the globals of this module, which become None when the interpreter shuts down.
    if event in watched and running is not None:
        if event in debugging.EVENTS:
            if running.driven():
                debugging.audit(event, arguments)
            return
        if event == UNTRACED_EVENT:
            handler, number, frame = arguments
            handler(number, frame)
            return
        machine = running.machine(own_callbacks=1)
        if event == "open" and len(arguments) == 3:  # a second hook would slow down every `id()` and frame access
            OPENED.note_open(arguments[0], arguments[2], sys._getframe().f_back, in_host=machine is not None)
        if machine is not None and not _is_harmless(machine, event, arguments):
            if not machine.alive:
                raise OSError(errno.EIO, "the program that does this is dead")  # cleanup code that a real kill would not have run
            if event == _MAPPING:
                raise OSError(errno.ENODEV, f"mmap: a file of {machine.name} can be mapped by mmap.mmap itself, and not by a subclass")
            _handle_escape(machine, event, arguments)


def report(what: str, arguments: tuple[Any, ...]) -> None:
    """Treat a call that raises no audit event as an escape, if a host makes it."""
    machine = running.machine()
    if machine is not None:
        if not machine.alive:
            raise OSError(errno.EIO, "the program that does this is dead")
        _handle_escape(machine, what, arguments)


def _is_harmless(machine: Machine, event: str, arguments: tuple[Any, ...]) -> bool:
    """Return True for events that are not escapes: reading code, simulated databases, anonymous maps and import-time setup."""
    if event in ("os.putenv", "os.unsetenv"):
        return _is_package_import(sys._getframe(1).f_back)
    if event == "socket.__new__":
        return type(arguments[0]).__module__ in ("socket", "_socket", "ssl")  # later calls report these, with the address
    if event == _MAPPING:
        return int(arguments[0]) < FIRST_DESCRIPTOR
    if any("__pycache__" in str(argument) or _is_below(sys.pycache_prefix, argument) for argument in arguments[:2]):
        return True  # bytecode caches
    if event == "open":
        path, mode, flags = arguments
        if mode == "rb" and isinstance(path, str) and path.startswith("<") and path.endswith(">"):
            return True  # the parser looks for the line of a SyntaxError in a "file" such as <unknown>
        return isinstance(path, int) or (isinstance(flags, int) and not flags & WRITING and is_code(path, machine))
    return event == "sqlite3.connect" and (str(arguments[0]) == ":memory:" or f"vfs={VFS_PREFIX}" in str(arguments[0]))


def _is_package_import(frame: FrameType | None) -> bool:
    """Return True if the call is in the body of an installed module.  That runs once per process, as if it were imported before the run."""
    while frame is not None and frame.f_globals.get("__name__") in _ENVIRON_MODULES:
        frame = frame.f_back
    return frame is not None and _is_package_body(frame)


def _is_package_body(frame: FrameType) -> bool:
    return frame.f_code.co_name == "<module>" and is_installed(frame.f_code.co_filename)


def is_importing_package(caller: FrameType) -> bool:
    """Return True if `caller` runs as part of the import of an installed module."""
    return any(_is_package_body(frame) and frame.f_globals.get("__name__") != "__main__" for frame in walk_host_frames(caller))


def is_importing_shared_module(caller: FrameType) -> bool:
    """Return True if `caller` is the body of a module of the standard library, or runs as part of the import of an installed module."""
    is_standard = caller.f_globals.get("__name__", "").partition(".")[0] in sys.stdlib_module_names
    return (is_standard and caller.f_code.co_name == "<module>") or is_importing_package(caller)


def stop_host(machine: Machine, function: str, argument: str, advice: str, caller: FrameType) -> bool:
    """Handle an escape like `crash_host`, and raise the error once the C code has returned.  Return False if the policy allows it."""
    error = crash_host(machine, function, argument, advice, caller)
    if error is not None:
        raise_after_c_call(caller, error)
    return error is not None


def crash_host(machine: Machine, function: str, argument: str, advice: str, caller: FrameType) -> EscapeError | None:
    """Handle an escape of C code that `caller` has called.  Return None if the policy allows it.

    Otherwise record a crash and stop the host, because the library may hide the failure of its call.  Return the error to raise.
    """
    frames = [frame for frame in walk_host_frames(caller) if is_program(frame.f_code.co_filename)]
    own = next((frame for frame in frames if not is_installed(frame.f_code.co_filename)), caller)
    where = locate_program(own)
    if allows_escapes():
        machine.world.event_log.escaped(machine, function, where)
        return None
    error = EscapeError(_explain(machine, f"{function}({repr(argument)[:200] if argument else ''})", f"; {advice}"))
    with running.outside():
        summary = traceback.StackSummary.extract((frame, frame.f_lineno) for frame in reversed(frames))
        lines = [*map(str.rstrip, summary.format()), f"EscapeError: {error}"]
    if machine.alive:
        machine.world.errors.note_fatal_refusal(machine, str(error), where)
    machine.world.crash_now(machine, "EscapeError", str(error), where, lines, list_crash_frames(summary))
    return error


def _is_interposed(frame: FrameType) -> bool:
    """Return True for a frame of this package, where ctypes could drop an exception.  The hooks of threads and libpq pass it on."""
    package = str(frame.f_globals.get("__package__"))
    return package.startswith(str(__package__)) and not package.endswith((".threaded", ".libpq"))


def raise_after_c_call(caller: FrameType, error: BaseException) -> None:
    """Raise `error` at the next call or return of `caller`.  If the program went on, it could block in C, where nothing interrupts it."""

    def profile(frame: FrameType, event: str, _argument: object) -> None:
        if frame is caller or (event == "call" and frame.f_back is caller and not _is_interposed(frame)):
            sys.setprofile(None)
            raise error

    sys.setprofile(profile)


def _is_below(folder: str | None, path: object) -> bool:
    return folder is not None and isinstance(path, str) and f"{path}/".startswith(f"{folder}/")


def _handle_escape(machine: Machine, event: str, arguments: tuple[Any, ...]) -> None:
    what = f"{event}({', '.join(repr(argument)[:80] for argument in arguments[:2])})"
    where = locate_program(sys._getframe(2))
    if not allows_escapes():
        error = EscapeError(_explain(machine, what, _INSTEAD.get(event, "")))
        machine.world.errors.count_refusal(Handling.ESCAPED, event, locate_own_code(sys._getframe(2)), error)
        raise error
    machine.world.event_log.escaped(machine, event, where)


def allows_escapes() -> bool:
    """Return True under the `warn` policy."""
    return os.environ.get(VARIABLE, POLICIES[0]) == "warn"


def _explain(machine: Machine, call: str, advice: str) -> str:
    how = f"`--escapes warn`, or {VARIABLE}=warn, allows it"
    return f"{call}: this call escapes from the simulated host {machine.name}{advice} ({how}; the run is then not repeatable)"
