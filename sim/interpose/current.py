"""The functions of `engines/driving.py`, with the types that code above `Machine` needs."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol, cast

from ..engines import driving
from ..engines.driving import begin, driven, end, find_world, in_debugger, in_main_thread, in_thread, nested, outside, stopped_by_debugger

if TYPE_CHECKING:
    from ..cpython.tracing import Probe
    from ..machine import Machine, MachineWorld
    from ..threaded.engine import ThreadEngine

__all__ = ["begin", "current", "driven", "end", "in_debugger", "in_main_thread", "in_thread", "machine", "nested", "outside"]
__all__ += ["find_world", "machine_of", "stopped_by_debugger"]


class _FindMachine(Protocol):
    def __call__(self, own_callbacks: int = 0) -> Machine | None: ...


# These are casts and not wrappers, because every simulated call of the standard library goes through them.
machine = cast("_FindMachine", driving.machine)
current = cast("Callable[[], tuple[MachineWorld, Probe] | None]", driving.current)


def machine_of(engine: ThreadEngine) -> Machine:
    """Return the machine on which an engine runs."""
    return cast("Machine", engine.machine)
