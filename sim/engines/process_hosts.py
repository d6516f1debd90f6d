"""What a machine and its faults need from a process host.

`processes/` implements these protocols.  It builds on the world and works only on Linux, so a machine never imports it.
"""

from collections.abc import Callable, Collection
from typing import Protocol

from ..disk import DiskImage
from ..fs.entries import Tree
from .engine import Engine

__all__ = ["Damage", "ProcessHostEngine", "ProcessHostInstance"]

Damage = Callable[[DiskImage, Collection[str]], str | None]
"""A function that damages a disk, except the given paths.  It returns a description, or None if no file qualifies."""


class ProcessHostInstance(Protocol):
    """The real files of a process host, which outlast its incarnations (see `processes/`).  `version` is "" for an app."""

    version: str
    is_used: bool

    def has_stores(self) -> bool:
        """Return True if a mapped file has changes that the machine's disk does not have yet."""

    def open_tree(self) -> Tree | None:
        """Return the host's files, or None if they are on the machine's disk."""

    def damage(self, disk: DiskImage, damage: Damage) -> str | None:
        """Apply `damage` to the real files, and return its result.  `disk` is the machine's."""

    def lose_power(self, keep: str) -> tuple[int, int] | None:
        """Drop a server's unsynced sectors, except those that `keep` selects.  Return the numbers of kept and of all unsynced sectors.

        For an app, return None.  Its files follow the machine's disk, which must lose power next.
        """

    def close(self) -> None:
        """End the processes and free the files."""


class ProcessHostEngine(Engine, Protocol):
    """The engine of a process host.  A program asks for one by having a method `create_engine`."""

    kill_sites: dict[int | None, tuple[str, ...]]
    """The lines at which children were killed, by the index of the fault's event.  It is complete only in a traced run."""

    def terminate(self) -> None:
        """Ask the first process to stop."""

    def kill_child(self, choice: int, *, running: bool = False) -> int | None:
        """Kill the `running` child, or else the one that `choice` selects.  Return its id, or None if there is no child."""

    def notice_clock_change(self) -> None:
        """Let the threads that wait for a time on the wall clock read it again."""

    def describe_busy_threads(self) -> str:
        """Return a line with the loops and stacks of the threads that keep running, to report a livelock or a flood."""

    def describe_stacks(self) -> list[str]:
        """Return lines with the stack of each thread."""
