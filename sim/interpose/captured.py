"""Simulate the functions of `os` that a package has stored in a closure, a default argument or a table, as `aiofiles.os` does.

No search of modules finds every such reference, and most of these functions raise no audit event.  So the function objects themselves are
changed while a world is driven.

Cost: one write per function each time that driving starts and stops, and half a microsecond for each call of a real function in between.
"""

import os
import posix
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from typing import Any

from ..base.frames import is_simulator
from ..cpython.builtin_functions import Redirection, can_redirect
from ..engines.patches import Patch, Toggle
from . import current as running

__all__ = ["redirect_captured"]

_IMPLEMENTERS = ("/sim/interpose/filesystem/", "/sim/interpose/network/", "/sim/interpose/process/", "/sim/sqlite/")
"""The folders that implement simulated calls.  The rest of the simulator calls such a function only as a program's job or callback."""


@cache
def _needs_real(filename: str) -> bool:
    """Return True if code in this file gets the real function even while a host runs."""
    if filename.startswith("<frozen importlib._bootstrap"):
        return True
    return is_simulator(filename) and any(folder in filename for folder in _IMPLEMENTERS)


def _redirect(function: Callable[..., Any], replacement: Callable[..., Any]) -> Toggle:
    def dispatch(*args: Any, **kwargs: Any) -> Any:
        if running.machine() is None or _needs_real(sys._getframe(1).f_code.co_filename):
            return redirection.real(*args, **kwargs)
        return replacement(*args, **kwargs)

    redirection = Redirection(function, dispatch)
    return Toggle(redirection.replace, redirection.restore)


def redirect_captured(patches: Iterable[Patch | Toggle]) -> Iterator[Toggle]:
    """Yield the toggles that extend the patches of `os` among `patches` to every reference.  Call this before they are installed."""
    for patch in patches:
        if not isinstance(patch, Patch) or patch.owner is not os or isinstance(patch.replacement, Toggle):
            continue
        function = getattr(os, patch.name)
        # If another tool has wrapped the function, the replacement calls that wrapper, which must reach the real one.
        if function == getattr(posix, patch.name, None) and can_redirect(function):
            yield _redirect(function, patch.replacement)
