"""Find the state that a model keeps outside its process, which a fork does not isolate.

The guards cannot be removed, so they are only for a child that exits after one call.
"""

import os
import signal
import sys
import traceback
from collections.abc import Callable
from itertools import takewhile
from typing import Any
lazy import resource

from .watching import find_package, locate_caller

__all__ = ["call_guarded"]

_CHANGE = "changes a file"

_EFFECTS = {
    **dict.fromkeys(("os.link", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.symlink", "os.truncate"), _CHANGE),
    **dict.fromkeys(("os.posix_spawn", "os.system", "subprocess.Popen"), "starts a process"),
    **dict.fromkeys(("socket.connect", "socket.sendto"), "uses the network"),
}
"""The effect of each audit event.  `open` has one only with some flags."""


def call_guarded[Result](function: Callable[[], Result]) -> tuple[Result | None, str]:
    """Return the result of a function, and its first effect outside the process with the line, or an empty string.  Refuse each effect."""
    effects: list[str] = []

    def note(effect: str) -> None:
        stack = (frame for frame, _ in traceback.walk_stack(sys._getframe()))
        inside = takewhile(lambda frame: frame.f_code is not call_guarded.__code__, stack)
        if {"importlib", "logging"}.isdisjoint(map(find_package, inside)):  # neither a cached module nor a log is the model's state
            effects.append(effect + locate_caller())
            raise PermissionError(effects[-1])

    def audit(event: str, arguments: tuple[Any, ...]) -> None:
        if event in _EFFECTS:
            note(_EFFECTS[event])
        elif event == "open" and arguments[2] & (os.O_CREAT | os.O_TRUNC):
            note(_CHANGE)

    # A library in C, such as SQLite, raises no audit event for a write.  With this limit, the kernel signals each one.
    signal.signal(signal.SIGXFSZ, lambda *_: note(_CHANGE))
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))
    sys.dont_write_bytecode = True
    sys.addaudithook(audit)
    result = None
    try:
        result = function()
    except Exception:
        if not effects:
            raise
    return result, next(iter(effects), "")
