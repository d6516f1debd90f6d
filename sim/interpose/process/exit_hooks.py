"""`atexit` for hosts.  The hooks run when the process ends by itself, and never after a kill or a crash."""

import atexit
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from ...engines.patches import Patch, for_hosts
from ...engines.process_state import Incarnation, state_of
from .. import escapes

__all__ = ["PATCHES"]


def _register(machine: Incarnation, function: Callable[..., object], /, *args: Any, **kwargs: Any) -> Any:
    if not callable(function):
        raise TypeError("the first argument must be callable")
    # A shared module is imported once, so its hook would belong to whichever run came first.
    if not escapes.is_importing_shared_module(sys._getframe(2)):
        state_of(machine).exit_hooks.append((function, partial(function, *args, **kwargs)))
    return function


def _unregister(machine: Incarnation, function: Callable[..., object], /) -> None:
    hooks = state_of(machine).exit_hooks
    hooks[:] = [hook for hook in hooks if hook[0] != function]


PATCHES = (Patch(atexit, "register", _register, for_hosts), Patch(atexit, "unregister", _unregister, for_hosts))
