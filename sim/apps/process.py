"""The interpreter state that belongs to one incarnation of an app: its arguments, environment, import path and modules.

The state is swapped in whenever the host runs, and out again afterwards.  Cost: a few microseconds per switch, plus about 0.2 us for each
of the user's modules.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from types import ModuleType
from typing import TYPE_CHECKING, Any

from ..interpose import current as running
from ..runtime.trio_driver import Engine, HostClock
from ..threaded.context import here
from .imports import HostModules, Swap

__all__ = ["Process", "ProcessEngine"]

if TYPE_CHECKING:
    from ..world import World


def _ignore(*_: object) -> None:
    """Stand in for `os.putenv` and `os.unsetenv`, which only matter to child processes and C code."""


def _exchange(swaps: list[Swap]) -> None:
    """Exchange each value with the one in its namespace.  A second call undoes the first, and keeps what the program has assigned."""
    for place, (namespace, name, value) in enumerate(swaps):
        swaps[place] = namespace, name, namespace[name]
        namespace[name] = value


class Process:
    """The state of one incarnation.  Calls of `enter` and `leave` alternate.

    Args:
        world: The host's world.
        argv: The initial `sys.argv`.
        env: The initial `os.environ`.
        path: The initial `sys.path`.
        packages: Installed top-level packages that are executed anew, like the user's modules.
    """

    def __init__(self, world: World, argv: Sequence[str], env: Mapping[str, str], path: Sequence[str], packages: frozenset[str]) -> None:
        self._world = world
        self._modules = HostModules(packages, self._outside)
        self._is_outside = False
        variables = {os.fsencode(name): os.fsencode(value) for name, value in env.items()}
        self._identity: list[Swap] = [
            (vars(sys), "argv", list(argv)),
            (vars(os.environ), "_data", variables),
            (vars(os.environb), "_data", variables),
            (vars(os), "putenv", _ignore),
            (vars(os), "unsetenv", _ignore),
        ]
        self._imports: list[Swap] = [
            (vars(sys), "path", list(path)),
            (sys.modules, "__main__", ModuleType("__main__")),
            *self._modules.swaps,
        ]

    def enter(self) -> None:
        """Make this the state of the interpreter."""
        self._modules.install()
        _exchange(self._imports)
        _exchange(self._identity)

    def leave(self) -> None:
        """Restore the previous state of the interpreter."""
        _exchange(self._identity)
        _exchange(self._imports)
        self._modules.uninstall()

    @contextmanager
    def _outside(self) -> Iterator[None]:
        """Run the block with the real environment, files, clocks and locks.  The watchdog does not count its time."""
        if self._is_outside:
            yield
            return
        world = self._world
        before = world.running, here.thread
        world.running, here.thread, self._is_outside = None, None, True
        _exchange(self._identity)
        try:
            with running.outside():
                yield
        finally:
            _exchange(self._identity)
            (world.running, here.thread), self._is_outside = before, False


class ProcessEngine(Engine):
    """The trio engine for an app with an `async def` entry point."""

    __slots__ = ("_process",)

    def __init__(self, program: Callable[[], Awaitable[None]], clock: HostClock, process: Process) -> None:
        super().__init__(program, clock)
        self._process = process

    def _inside(self, call: Callable[[], Any]) -> Any:
        self._process.enter()
        try:
            return call()
        finally:
            self._process.leave()

    def slice(self) -> float | None:
        """Run a slice with the app's state in place."""
        return self._inside(super().slice)  # type: ignore[no-any-return]

    def bury(self) -> None:
        """Close the tasks with the app's state in place, because their cleanup code may change it."""
        self._inside(super().bury)
