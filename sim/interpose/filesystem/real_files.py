"""Report a host's write to a real file that was opened outside the simulation, usually at import, as an escape.

No audit event covers such a write, so the methods of the C file types are replaced.  The buffered types need that too, because their data
would otherwise reach the file after the run.

Cost: about 0.5 microseconds for each `write` of a file object while a world is driven.
"""

import fcntl
import io
import os
import stat
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from typing import Any

from ...engines.patches import Patch
from .. import current as running
from .. import escapes

__all__ = ["PATCHES", "report_change"]

_FILE_IO, _fstat, _fcntl = io.FileIO, os.fstat, fcntl.fcntl


def _is_data_file(descriptor: int) -> bool:
    """Return True for a regular file that is open for writing, unless the standard output or error goes to it, as under pytest."""
    try:
        status = _fstat(descriptor)
    except OSError, OverflowError:
        return False
    for stream in (1, 2):
        with suppress(OSError):
            if os.path.samestat(status, _fstat(stream)):
                return False
    with running.outside():
        is_writable = _fcntl(descriptor, fcntl.F_GETFL) & (os.O_WRONLY | os.O_RDWR)
    return stat.S_ISREG(status.st_mode) and bool(is_writable)


def report_change(function: str, descriptor: object, name: object = None) -> None:
    """Report an escape if `descriptor`, which `function` is about to change, is a real file."""
    if isinstance(descriptor, int) and _is_data_file(descriptor):
        escapes.report(function, (name or descriptor,))


def _guard(real: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(real)
    def guarded(file: Any, /, *args: Any, **kwargs: Any) -> Any:
        buffered = getattr(file, "buffer", file)
        raw = getattr(buffered, "raw", buffered)
        if _FILE_IO in type(raw).__mro__ and running.machine() is not None and not raw.closed and raw.writable():
            caller = sys._getframe(1).f_globals.get("__name__", "")
            if not caller.startswith(("importlib._bootstrap", "_frozen_importlib", "killpoint.sim.")):  # bytecode caches, and our output
                report_change(f"file.{real.__name__}", raw.fileno(), raw.name)
        return real(file, *args, **kwargs)

    return guarded


_METHODS: dict[type, tuple[str, ...]] = {
    io.FileIO: ("write", "truncate"),
    io.BufferedWriter: ("write",),
    io.BufferedRandom: ("write",),
    io.TextIOWrapper: ("write",),
}

PATCHES = tuple(Patch(kind, name, _guard(vars(kind)[name])) for kind, names in _METHODS.items() for name in names)
