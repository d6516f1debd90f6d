"""Find out whether a fault of one machine changed anything, from the counters in `Machine.affected`."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Protocol

__all__ = ["watch_machine"]


class _Machine(Protocol):
    def count_affected(self, names: Collection[str]) -> int: ...


class _World(Protocol):
    strike_action: int

    def watch_effect(self, action: int, count: Callable[[], int]) -> Callable[[], None]: ...


def watch_machine(world: _World, machine: _Machine, names: Collection[str], undo: Callable[[], None]) -> Callable[[], None]:
    """Count the fault being injected as effective only if one of the named counters of `machine` grows.

    Returns:
        The function that ends the fault.  It stops watching and calls `undo`.
    """
    stop_watching = world.watch_effect(world.strike_action, lambda: machine.count_affected(names))

    def end() -> None:
        stop_watching()
        undo()

    return end
