"""Run the functions of the standard library that describe the installation outside the simulation.

Some start a helper program: `platform.platform` runs `uname`, and servers print its result at startup.  `importlib.metadata` lists folders
and caches the result, so only the first run would have those disk operations.  The answers are the same in every run.
"""

from __future__ import annotations

import ctypes.util
import importlib.metadata
import platform
import sys
from collections.abc import Callable
from functools import cache
from types import FrameType
from typing import Any

from ...base.frames import is_simulator
from ...runtime.patches import Patch, for_hosts
from ...threaded.context import as_real_thread
from .. import current as running

__all__ = ["PATCHES", "is_metadata_search"]


def _from_outside(real: Callable[..., Any], *, cached: bool = True) -> Callable[..., Any]:
    """Return a function that calls `real` outside the simulation.  With `cached`, hosts share its results."""
    for_hosts = cache(real) if cached else real

    def either(*args: Any, **kwargs: Any) -> Any:
        if running.machine() is None:
            return real(*args, **kwargs)
        with as_real_thread(), running.outside():
            return for_hosts(*args, **kwargs)

    return either


def is_metadata_search() -> bool:
    """Return True if the simulator's caller is the package `importlib_metadata`.

    It is the backport of `importlib.metadata`, and has the same cache.  Each app may have its own copy, so it cannot be patched once.
    """
    frame: FrameType | None = sys._getframe()
    while frame is not None and is_simulator(frame.f_code.co_filename):
        frame = frame.f_back
    return frame is not None and frame.f_globals.get("__name__") == "importlib_metadata"


_PROCESSOR = platform._Processor  # type: ignore[attr-defined]
_FOLDER = importlib.metadata.FastPath  # type: ignore[attr-defined]

PATCHES = (
    Patch(_PROCESSOR, "get", staticmethod(_from_outside(_PROCESSOR.get))),
    Patch(platform, "architecture", _from_outside(platform.architecture)),
    Patch(ctypes.util, "find_library", _from_outside(ctypes.util.find_library)),
    Patch(platform, "node", lambda machine: machine.name, for_hosts),
    Patch(_FOLDER, "search", _from_outside(_FOLDER.search, cached=False)),
)
