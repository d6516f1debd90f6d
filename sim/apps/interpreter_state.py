"""The interpreter state that belongs to one incarnation of an app: its arguments, environment, import path, modules and global hooks.

The state is swapped in whenever the host runs, and out again afterwards.  Cost: a few microseconds per switch, plus about 0.2 us for each
of the user's modules.
"""

import multiprocessing.util
import os
import sys
import typing
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import contextmanager
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from ..interpose import current as running
from ..interpose.filesystem.project_files import ProjectFiles
from ..threaded.context import here
from .fork_globals import renew_fork_globals
from .imports import HostModules, Swap
from .probe import active_probe

__all__ = ["InterpreterState"]

if TYPE_CHECKING:
    from ..machine import MachineWorld


_HOOKS = tuple(
    (vars(import_module(module)), name)
    for module, names in (
        ("sys", ("stdin", "stdout", "stderr", "excepthook")),
        ("threading", ("excepthook",)),
        ("warnings", ("showwarning",)),
        ("logging", ("_logRecordFactory", "_loggerClass", "_warnings_showwarning")),
        ("asyncio.events", ("_event_loop_policy",)),
    )
    for name in names
)
"""Globals of the standard library that programs replace at startup, often with a wrapper of the previous value."""


def _ignore(*_: object) -> None:
    """Stand in for `os.putenv` and `os.unsetenv`, which only matter to child processes and C code."""


def _clear_typing_caches() -> None:
    """Empty the caches of subscripted types.  Each class in them keeps a dead incarnation's copy of a whole package alive."""
    for clear in vars(typing)["_cleanups"]:
        clear()


def _exchange(swaps: list[Swap]) -> None:
    """Exchange each value with the one in its namespace.  A second call undoes the first, and keeps what the program has assigned."""
    for place, (namespace, name, value) in enumerate(swaps):
        swaps[place] = namespace, name, namespace[name]
        namespace[name] = value


class InterpreterState:
    """The state of one incarnation.  Calls of `enter` and `leave` alternate.

    Args:
        world: The host's world.
        argv: The initial `sys.argv`.
        env: The initial `os.environ`.
        path: The initial `sys.path`.
        packages: Installed top-level packages that are re-executed, like the user's modules and those in `world.config.reload`.
        project: The real files that the app sees.
    """

    def __init__(
        self,
        world: MachineWorld,
        argv: Sequence[str],
        env: Mapping[str, str],
        path: Sequence[str],
        packages: frozenset[str],
        project: ProjectFiles,
    ) -> None:
        self._world = world
        renewed = sorted(name for name in world.config.reload if name.endswith(":fork"))
        stateful = world.config.reload.difference(renewed)
        if stateful:
            _clear_typing_caches()
        probe = active_probe()
        probed = None if probe is None else probe.start(packages)
        reloaded: Container[str] = packages | stateful if probed is None else probed
        self._modules = HostModules(reloaded, self._outside, project, hidden=probed is not None or bool(stateful))
        self._is_outside = False
        variables = {os.fsencode(name): os.fsencode(value) for name, value in env.items()}
        self._identity: list[Swap] = [
            (vars(sys), "argv", list(argv)),
            (vars(os.environ), "_data", variables),
            (vars(os.environb), "_data", variables),
            (vars(os), "putenv", _ignore),
            (vars(os), "unsetenv", _ignore),
            (vars(multiprocessing.util), "_afterfork_registry", WeakValueDictionary()),  # its keys would keep the app's modules alive
        ]
        for name in renewed:
            if name.partition(".")[0].removesuffix(":fork") not in reloaded:
                self._identity += renew_fork_globals(name.removesuffix(":fork"))
        self._hooks: list[Swap] = [(namespace, name, namespace[name]) for namespace, name in _HOOKS]
        self._imports: list[Swap] = [
            (vars(sys), "path", list(path)),
            (sys.modules, "__main__", ModuleType("__main__")),
            *self._modules.swaps,
            *(() if probed is None else probed.swaps),
        ]

    def enter(self) -> None:
        """Make this the state of the interpreter."""
        self._modules.install()
        _exchange(self._imports)
        _exchange(self._identity)
        _exchange(self._hooks)

    def leave(self) -> None:
        """Restore the previous state of the interpreter."""
        _exchange(self._hooks)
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
        _exchange(self._hooks)
        inherited = [namespace[name] is value for namespace, name, value in self._hooks]
        try:
            with running.outside():
                yield
        finally:
            # Later starts inherit a hook that a shared package has set on import, so this start must get it too.
            for place, (namespace, name, _) in enumerate(self._hooks):
                if inherited[place]:
                    self._hooks[place] = namespace, name, namespace[name]
            _exchange(self._hooks)
            _exchange(self._identity)
            (world.running, here.thread), self._is_outside = before, False
