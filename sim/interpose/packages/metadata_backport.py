"""Recognize the calls of `importlib_metadata`.  `process/system_info.py` patches the standard library's version."""

import sys
from types import FrameType

from ...base.frames import is_simulator

__all__ = ["is_metadata_search"]


def is_metadata_search() -> bool:
    """Return True if the simulator's caller is the package `importlib_metadata`.

    It is the backport of `importlib.metadata`, and has the same cache.  Each app may have its own copy, so it cannot be patched once.
    """
    frame: FrameType | None = sys._getframe()
    while frame is not None and is_simulator(frame.f_code.co_filename):
        frame = frame.f_back
    return frame is not None and frame.f_globals.get("__name__") == "importlib_metadata"
