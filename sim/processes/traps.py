"""Find out whether this machine can trap the system calls that bypass glibc.  `library/traps.c` does that."""

import ctypes
import os
import re
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path

from ..base.c_library import BuildError, list_macros
from ..base.platform import require_platform
from .guards import has_seccomp

__all__ = ["can_trap_calls", "name_system_call"]

_CARRIER = Path("/usr/bin/env")
"""This must match `library/lockstep.h`."""
_SET_DISPATCH = 59
_MOVABLE = b"\3\0"
"""The type of an executable that the kernel places far above the addresses of static ones."""


def _has_carrier() -> bool:
    try:
        with _CARRIER.open("rb") as file:
            header = file.read(4096)
    except OSError:
        return False
    return header[16:18] == _MOVABLE and b"/ld-linux" in header


@cache
def can_trap_calls() -> bool:
    """Return True on x86-64 with Linux 5.11, seccomp, and a `/usr/bin/env` that can carry a static executable."""
    if sys.platform != "linux" or os.uname().machine != "x86_64":
        return False
    require_platform()
    off = [ctypes.c_long(0)] * 4
    has_dispatch = ctypes.CDLL(None).prctl(_SET_DISPATCH, *off) == 0
    return has_dispatch and has_seccomp() and _has_carrier()


@cache
def _list_names() -> dict[str, str]:
    with suppress(BuildError):
        return {number: name for name, number in re.findall(r"#define __NR(?:3264)?_(\w+) (\d+)", list_macros("sys/syscall.h"))}
    return {}


def name_system_call(number: str) -> str:
    """Return a phrase such as `the system call adjtimex`.  The first call runs the C compiler."""
    return f"the system call {_list_names().get(number, number)}"
