"""Find out which of a host's limits the kernel cannot enforce.  `library/confine.c` applies them."""

import ctypes
import sys
from functools import cache
from pathlib import Path

from ..base.platform import require_platform

__all__ = ["has_seccomp", "list_missing_guards"]

_CREATE_RULESET, _QUERY_VERSION = 444, 1
_GUARDS_FILES, _GUARDS_SIGNALS = 2, 6
"""Versions of Landlock."""


def _read_landlock_version() -> int:
    require_platform()
    return int(ctypes.CDLL(None).syscall(ctypes.c_long(_CREATE_RULESET), None, ctypes.c_long(0), ctypes.c_long(_QUERY_VERSION)))


def has_seccomp() -> bool:
    """Return True if the kernel can filter system calls."""
    return "\nSeccomp:" in Path("/proc/self/status").read_text(encoding="utf-8", errors="replace")


@cache
def list_missing_guards() -> tuple[str, ...]:
    """Return a warning for each limit that only the preloaded library enforces on this machine."""
    if sys.platform != "linux":
        return ()
    version = _read_landlock_version()
    missing = []
    if version < _GUARDS_FILES:
        missing.append(("writing outside its folder", "Landlock of Linux 5.19"))
    if version < _GUARDS_SIGNALS:
        missing.append(("signalling other processes", "Landlock of Linux 6.12"))
    if not has_seccomp():
        missing.append(("reaching the real network", "seccomp"))
    rest = "only calls through the C library are guarded"
    return tuple(f"the kernel cannot keep an app's process from {what}, because it lacks {feature}: {rest}" for what, feature in missing)
