"""Patch a built-in function in place, so that every reference to it is affected.

Replacing `time.monotonic` in its module misses code that ran `from time import monotonic`.  So the function object itself is changed while
a world is driven.

Cost: 0.2 microseconds per call while a world is driven.
"""

from collections.abc import Callable
from typing import Any

from ..cpython.builtin_functions import Redirection, takes_arguments
from ..engines.patches import Toggle
from . import current as running

__all__ = ["Native", "in_place"]


class Native(Redirection):
    """A patch for one built-in function.

    Hosts get `simulated(machine, real, *arguments)`, where `real` is the original function.  `caller` returns the calling machine, or None
    outside hosts.
    """

    __slots__ = ()

    def __init__(self, function: Any, simulated: Callable[..., Any], caller: Callable[[], Any] = running.machine) -> None:
        def dispatch(*args: Any, **kwargs: Any) -> Any:
            machine = caller()
            return real(*args, **kwargs) if machine is None else simulated(machine, real, *args, **kwargs)

        def dispatch_without_arguments() -> Any:
            # Forwarding `*args` would double the cost of reading a clock.
            machine = caller()
            return real() if machine is None else simulated(machine, real)

        super().__init__(function, dispatch if takes_arguments(function) else dispatch_without_arguments)
        real = self.real


def in_place(real: Any, simulated: Callable[..., Any]) -> Toggle:
    """Return a `Native` as a toggle.  This is the kind of patch for a built-in function that no reference may reach."""
    native = Native(real, simulated)
    return Toggle(native.replace, native.restore)
