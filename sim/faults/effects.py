"""Find out whether a fault changed anything, from counters such as those in `Machine.affected`."""

from collections.abc import Callable, Collection

lazy from ..fault_world import FaultMachine, FaultWorld

__all__ = ["watch_count", "watch_machine"]


def watch_count[MachineT: FaultMachine](
    world: FaultWorld[MachineT], count: Callable[[], int], undo: Callable[[], None]
) -> Callable[[], None]:
    """Count the fault being injected as effective only if `count()` grows.

    Returns:
        The function that ends the fault.  It stops watching and calls `undo`.
    """
    stop_watching = world.watch_effect(world.strike_action, count)

    def end() -> None:
        stop_watching()
        undo()

    return end


def watch_machine[MachineT: FaultMachine](
    world: FaultWorld[MachineT], machine: MachineT, names: Collection[str], undo: Callable[[], None]
) -> Callable[[], None]:
    """Call `watch_count` with the sum of the named counters of `machine`."""
    return watch_count(world, lambda: sum(machine.affected[name] for name in names), undo)
