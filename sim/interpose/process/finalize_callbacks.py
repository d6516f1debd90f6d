"""Tie the callbacks of `weakref.finalize` to the world of the host that registers them.  `engines/finalizers.py` gives the reason."""

import weakref
from collections.abc import Callable
from functools import wraps
from typing import Any

from ...engines import driving as running
from ...engines.patches import Patch

__all__ = ["PATCHES"]


def _wrap_finalize_init(real: Callable[..., None]) -> Callable[..., None]:
    @wraps(real)
    def begin(call: weakref.finalize[Any, Any], thing: Any, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> None:
        machine = running.machine()
        real(call, thing, function if machine is None else _while_hosts_run(function), *args, **kwargs)
        if machine is not None:
            machine.world.finalizers.callbacks.append(call)

    return begin


def _while_hosts_run(function: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a host's `weakref.finalize` callback so that it does nothing outside hosts."""

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        return None if running.machine() is None else function(*args, **kwargs)

    return call


PATCHES = (Patch(weakref.finalize, "__init__", _wrap_finalize_init(weakref.finalize.__init__)),)
