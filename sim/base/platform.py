"""Check that the operating system and the interpreter have what the simulator needs.

The simulator writes into CPython's objects and thread states, and replaces parts of its import system.  On a layout that it does not know,
that could crash the process.  So every module that does it is behind a call of `require_platform`, its own or its package's.
"""

import select
import sys
import sysconfig

__all__ = ["PYTHON", "UnsupportedPlatformError", "require_platform"]

PYTHON = (3, 15)


class UnsupportedPlatformError(ImportError):
    """A part of Killpoint cannot work with this operating system, interpreter or version of trio."""


def require_platform(what: str = "the simulator") -> None:
    """Check for the POSIX interfaces that Windows lacks, and for an interpreter whose memory layout is known.

    Raises:
        UnsupportedPlatformError: either is missing.  The message names `what` and the way around it.
    """
    if not hasattr(select, "POLLIN"):
        raise UnsupportedPlatformError(f"{what} needs Linux or macOS; on Windows, run it under WSL")
    unknown = _describe_unknown_python()
    if unknown is not None:
        known = "CPython {}.{} (64-bit, with the GIL)".format(*PYTHON)
        raise UnsupportedPlatformError(f"{what} needs {known}, and this is {unknown}: use that build, or look for a newer Killpoint")


def _describe_unknown_python() -> str | None:
    """Return the name of this interpreter if it is not supported."""
    if sys.implementation.name != "cpython":
        return sys.implementation.name
    if sys.version_info[:2] != PYTHON:
        return "Python {}.{}".format(*sys.version_info[:2])
    if sys.maxsize < 2**32:
        return "a 32-bit build"
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        return "a free-threaded build"
    return None
