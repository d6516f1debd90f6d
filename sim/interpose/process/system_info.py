"""Run the functions of the standard library that describe the installation outside the simulation.

Some start a helper program: `platform.platform` runs `uname`, and servers print its result at startup.  `importlib.metadata` lists folders
and caches the result, so only the first run would have those disk operations.  The answers are the same in every run.
"""

import ctypes.util
import importlib.metadata
import linecache
import os
import platform
from collections.abc import Callable
from functools import cache
from typing import Any

from ...engines.patches import Patch, Real, for_hosts, for_hosts_with_real
from ...engines.process_state import Incarnation, state_of
from ...threaded.context import as_real_thread
from .. import current as running

__all__ = ["PATCHES"]


def _from_outside(real: Callable[..., Any], *, cached: bool = True) -> Callable[..., Any]:
    """Return a function that calls `real` outside the simulation.  With `cached`, hosts share its results."""
    for_hosts = cache(real) if cached else real

    def either(*args: Any, **kwargs: Any) -> Any:
        if running.machine() is None:
            return real(*args, **kwargs)
        with as_real_thread(), running.outside():
            return for_hosts(*args, **kwargs)

    return either


def _describe_platform(_machine: object, real: Real, *args: Any, **kwargs: Any) -> Any:
    """Call `platform.platform` without its cache, which has the real kernel's release."""
    names = vars(platform)
    names["_platform_cache"].clear()
    try:
        return real(*args, **kwargs)
    finally:
        names["_platform_cache"].clear()


def _check_source(machine: Incarnation, real: Real, filename: str | None = None) -> None:
    """Let a marked test trust the cached source lines.  asyncio's debug mode, which `unittest` turns on, checks them for each callback."""
    if filename is None or state_of(machine).identity is None:
        real(filename)


_PROCESSOR = platform._Processor  # type: ignore[attr-defined]
_FOLDER = importlib.metadata.FastPath  # type: ignore[attr-defined]

PATCHES = (
    Patch(_PROCESSOR, "get", staticmethod(_from_outside(_PROCESSOR.get))),
    Patch(platform, "architecture", _from_outside(platform.architecture)),
    Patch(ctypes.util, "find_library", _from_outside(ctypes.util.find_library)),
    Patch(platform, "node", lambda machine: machine.identity.name, for_hosts),
    Patch(platform, "uname", lambda _machine: platform.uname_result(*os.uname()), for_hosts),
    Patch(platform, "platform", _describe_platform, for_hosts_with_real),
    Patch(linecache, "checkcache", _check_source, for_hosts_with_real),
    Patch(_FOLDER, "search", _from_outside(_FOLDER.search, cached=False)),
)
