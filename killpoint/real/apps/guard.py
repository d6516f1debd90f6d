"""Refuse an app's writes outside its host's folder.

CPython raises an audit event (PEP 578) before it changes a file.  Redirected calls arrive here with paths inside the folder.  Any other
path comes from a function that was not replaced, such as one that a library stored before the app started.
"""

import os
import socket
import sys
import traceback
from typing import Any

from ...sim.apps.imports import is_user_path
from ...sim.base.frames import is_program
from ...sim.interpose.escapes import WRITING, EscapeError
from .paths import REAL_DEVICES, HostRoot, resolve_real

__all__ = ["guard_writes"]

_PATHS: dict[str, tuple[tuple[int, int | None], ...]] = {
    **dict.fromkeys(("open", "os.truncate", "os.setxattr", "os.removexattr", "sqlite3.connect"), ((0, None),)),
    **dict.fromkeys(("os.remove", "os.rmdir"), ((0, 1),)),
    **dict.fromkeys(("os.mkdir", "os.chmod"), ((0, 2),)),
    **dict.fromkeys(("os.chown", "os.utime"), ((0, 3),)),
    **dict.fromkeys(("os.rename", "os.link"), ((0, 2), (1, 3))),
    "os.symlink": ((1, 2),),
    "socket.bind": ((1, None),),
}
"""For each audit event, the positions of each path argument and of its `dir_fd`."""

_NOT_FOLLOWING = ("os.remove", "os.rmdir", "os.mkdir", "os.rename", "os.link", "os.symlink")
_IMPORT_SYSTEM = "<frozen importlib._bootstrap_external>"


def guard_writes(root: HostRoot, host: str, *, sqlite_is_redirected: bool) -> None:
    """Raise `EscapeError` from now on in each call that would change a file outside `root`.  Bytecode caches are exempt."""

    def audit_hook(event: str, arguments: tuple[Any, ...]) -> None:
        if event not in _PATHS or not _may_write(event, arguments) or sys._getframe(1).f_code.co_filename == _IMPORT_SYSTEM:
            return
        if event == "sqlite3.connect":
            if not sqlite_is_redirected:
                raise EscapeError(f"sqlite3.connect at {_user_location()}: this build of Python cannot keep databases in {host}'s folder")
            return
        for place, dir_place in _PATHS[event]:
            dir_fd = arguments[dir_place] if dir_place is not None and arguments[dir_place] >= 0 else None
            if not _is_allowed(root, event, arguments[place], dir_fd):
                raise EscapeError(
                    f"{event}({os.fsdecode(arguments[place])!r}) at {_user_location()} would write outside the folder of {host}, "
                    f"{root.path}; call the function through `os`, `io` or `pathlib`, which are redirected there"
                )

    sys.addaudithook(audit_hook)


def _may_write(event: str, arguments: tuple[Any, ...]) -> bool:
    if event == "open":
        return bool(arguments[2] & WRITING)
    if event == "socket.bind":
        return bool(arguments[0].family == socket.AF_UNIX and os.fsencode(arguments[1])[:1] not in (b"", b"\0"))
    return event != "sqlite3.connect" or arguments[0] not in (":memory:", "")


def _is_allowed(root: HostRoot, event: str, path: Any, dir_fd: int | None) -> bool:
    if isinstance(path, int):
        return True  # a descriptor, which was checked when it was opened
    try:
        real = resolve_real(path, dir_fd, follow=event not in _NOT_FOLLOWING)
    except FileNotFoundError, NotADirectoryError:
        return True  # the call fails with the same error
    return root.contains(real) or (event == "open" and real in REAL_DEVICES)


def _user_location() -> str:
    """Return `file:line` for the innermost frame of the user's code, or else of a library."""
    places = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_stack(sys._getframe())]
    programs = [place for place in places if is_program(place[0])]
    file, line = next((place for place in programs if is_user_path(place[0])), (programs or places)[0])
    return f"{file}:{line}"
