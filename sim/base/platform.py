"""Check that the operating system has what the simulator needs."""

from __future__ import annotations

import select

__all__ = ["UnsupportedPlatformError", "require_posix"]


class UnsupportedPlatformError(ImportError):
    """A part of Killpoint cannot work on this operating system."""


def require_posix(what: str = "the simulator") -> None:
    """Check for the POSIX interfaces that Windows lacks.

    Raises:
        UnsupportedPlatformError: they are missing.  The message names `what` and the way around it.
    """
    if not hasattr(select, "POLLIN"):
        raise UnsupportedPlatformError(f"{what} needs Linux or macOS; on Windows, run it under WSL")
