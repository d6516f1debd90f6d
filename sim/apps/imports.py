"""Give each incarnation its own copies of the user's modules, and import everything else once.

While the host runs, `sys.modules` has its copies and none of the user's modules that other code has loaded.  Every way of importing
therefore works, including lazy imports and `importlib.import_module`.

The standard library and the installed packages without state (see `probe.py`) are shared, because that is faster and many cannot be imported
twice.  Only the first run executes their bodies, so that happens outside the simulation.  Otherwise it would use up random numbers and disk
operations of that one run.
"""

import _thread
import importlib.util
import os
import sys
from collections.abc import Callable, Container, Iterable
from contextlib import AbstractContextManager
from functools import cache, partial
from importlib.machinery import EXTENSION_SUFFIXES, SourceFileLoader
from itertools import takewhile
from types import CodeType, ModuleType, SimpleNamespace
from typing import Any

from ..base.frames import part_of_importlib
from ..base.opened_files import note_host_file
from ..base.read_log import active_read_log
from ..cpython.lazy_imports import LazyMode, PendingSubmodules
from ..interpose import current as running
from ..interpose.filesystem.project_files import ProjectFiles
from ..state.holders import globals_of
from ..state.packages import RUNTIME_PACKAGES, is_checkout_path, is_library, is_user_path
from ..state.watch import find_module
from ..threaded.context import as_real_thread, here

__all__ = ["BOOTSTRAP", "HostModules", "Swap", "is_user_path", "user_folders"]

Swap = tuple[dict[str, Any], str, object]
"""A namespace, a name in it, and the value that the name has while the host runs."""

BOOTSTRAP: dict[str, Any] = vars(sys.modules["_frozen_importlib"])
_load, _find_spec = BOOTSTRAP["_find_and_load"], BOOTSTRAP["_find_spec"]

_SHARED = ("__main__", *RUNTIME_PACKAGES)
_MARKER = ModuleType(f"{__name__}.marker")
"""An entry of `sys.modules` while a host runs.  The entries after it are the host's modules and its new imports."""

_THREAD_FUNCTIONS = dict(vars(_thread))
_real_ident = _thread.get_ident


def _locations(spec: Any) -> Iterable[str]:
    """Return the file of a module, or the folders of a namespace package."""
    return (spec.origin,) if getattr(spec, "has_location", False) else getattr(spec, "submodule_search_locations", None) or ()


def user_folders() -> Iterable[str]:
    """Yield the folder of each of the user's modules in `sys.modules`."""
    for name, module in list(sys.modules.items()):
        file = globals_of(module).get("__file__")
        if isinstance(file, str) and file.startswith("/") and is_checkout_path(file) and name.partition(".")[0] not in RUNTIME_PACKAGES:
            yield file.rpartition("/")[0]


class _CachingLoader(SourceFileLoader):
    """A loader that reads and compiles each version of a file once per process, although each start executes it again."""

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the module's code.  The compiler's warnings are not the host's, because only the first run would log them."""
        with as_real_thread(), running.outside():
            status = os.stat(self.path)  # noqa: PTH116
            return _compile(fullname, self.path, status.st_mtime_ns, status.st_size)


@cache
def _compile(name: str, path: str, *_version: int) -> CodeType | None:
    return SourceFileLoader(name, path).get_code(name)


def _fingerprint() -> tuple[int, str]:
    return len(sys.modules), next(reversed(sys.modules))


def _pop_modules(names: list[str]) -> dict[str, ModuleType]:
    """Remove entries from `sys.modules` and return them.  This runs twice per slice, so it has no loop in Python."""
    return dict(zip(names, map(sys.modules.pop, names), strict=True))


class HostModules:
    """The modules of one incarnation.

    Args:
        packages: Top-level packages that count as the user's, even if they are installed.
        outside: Returns a context in which code runs outside the simulation.
        hidden: Whether a shared package is imported without this incarnation's modules, so that it never keeps one of them.
        project: Receives the folders of the user's modules that the host imports.

    Attributes:
        swaps: The parts of the import system that must be replaced while the host runs.
    """

    def __init__(
        self, packages: Container[str], outside: Callable[[], AbstractContextManager[None]], project: ProjectFiles, *, hidden: bool = False
    ) -> None:
        self._packages, self._outside = packages, outside
        self._hides = hidden
        self._is_hidden = False
        self._finders = len(sys.meta_path)
        self._project = project
        self._own: dict[str, ModuleType] = {}
        self._others: dict[str, ModuleType] = {}
        self._other_names: list[str] = []
        self._scanned = 0, ""
        self._pending = PendingSubmodules()
        self._lazy_mode = LazyMode()
        self._found: dict[str, Any] = {}  # the specs of modules that are about to be imported
        self._importers: dict[int, int] = {}  # the simulated identity of each OS thread that imports outside
        self.swaps: tuple[Swap, ...] = (
            (BOOTSTRAP, "_find_and_load", self._import),
            (BOOTSTRAP, "_find_spec", self._find),
            (vars(importlib.util), "_find_spec", self._find),
            (BOOTSTRAP, "_module_locks", {}),  # a host can wait or be killed in the middle of an import
            (BOOTSTRAP, "_blocking_on", type(BOOTSTRAP["_blocking_on"])()),
            (BOOTSTRAP, "_thread", SimpleNamespace(**_THREAD_FUNCTIONS | {"get_ident": self._get_ident})),
        )

    def install(self) -> None:
        """Replace the user's modules in `sys.modules` with this incarnation's."""
        modules = sys.modules
        has_imported = self._scanned != _fingerprint()
        if has_imported:
            self._other_names = [name for name, module in list(modules.items()) if self._is_own(name, module)]
        self._others = _pop_modules(list(filter(modules.__contains__, self._other_names)))
        modules[_MARKER.__name__] = _MARKER
        modules.update(self._own)
        self._pending.switch(self._others, has_imported=has_imported)
        self._lazy_mode.switch()

    def uninstall(self) -> None:
        """Undo `install`, and keep the user's modules that the host has imported meanwhile."""
        modules, known = sys.modules, self._own
        recent = list(takewhile(_MARKER.__name__.__ne__, reversed(modules)))
        recent.reverse()
        has_imported = recent != list(known)
        if has_imported:  # most slices import nothing
            recent = [name for name in recent if name in known or self._is_own(name, modules[name])]
        self._own = _pop_modules(recent)
        del modules[_MARKER.__name__]
        modules.update(self._others)
        self._lazy_mode.switch()
        self._pending.switch(self._own, has_imported=has_imported)
        self._scanned = _fingerprint()
        if self._hides and len(sys.meta_path) != self._finders:
            self._drop_repeated_finders()

    def _drop_repeated_finders(self) -> None:
        """Keep one of the import hooks that a reloaded package adds at each start.  It stays, because it may have replaced another."""
        kinds = set()
        for finder in list(sys.meta_path):
            kind = find_module(finder), type(finder).__qualname__
            if kind in kinds and kind[0] in self._own and not isinstance(finder, type):
                sys.meta_path.remove(finder)
            kinds.add(kind)
        self._finders = len(sys.meta_path)

    def _is_own(self, name: str, module: object) -> bool:
        top = name.partition(".")[0]
        if top in _SHARED:
            return False
        # During a probe, the second test searches all of `sys.path`.  A large test suite has hundreds of modules that the first one settles.
        return self._is_user_module(module) or top in self._packages

    @staticmethod
    def _is_user_module(module: object) -> bool:
        names = globals_of(module)
        if isinstance(file := names.get("__file__"), str):
            return os.path.isabs(file) and is_user_path(file)  # noqa: PTH117
        # A namespace package computes its path from its parent, which may be hidden now.  `_path` is the last result.
        return any(map(is_user_path, getattr(names.get("__path__"), "_path", ())))

    @part_of_importlib
    def _find(self, name: str, *args: Any) -> Any:
        """Search the real disk for a module.  Import hooks, such as pytest's, use `os` and `pathlib` for that."""
        if name in self._found:
            return self._found.pop(name)
        with self._outside():
            spec = _find_spec(name, *args)
            for location in _locations(spec):
                note_host_file(location)
        if (log := active_read_log()) is not None:
            folders = (args[0] if args else None) or sys.path
            log.paths.update({(str(folder), True): None for folder in folders})
            log.paths.update({(location, False): None for location in _locations(spec)})
        if self._is_hidden:
            return spec
        loader = getattr(spec, "loader", None)
        if type(loader) is SourceFileLoader and (name.partition(".")[0] in self._packages or is_user_path(loader.path)):
            spec.loader = _CachingLoader(loader.name, loader.path)
        for location in _locations(spec):
            if is_user_path(location) and name.partition(".")[0] not in _SHARED:
                self._project.add(os.path.dirname(location) if spec.has_location else location)  # noqa: PTH120
        return spec

    @part_of_importlib
    def _import(self, name: str, import_: Callable[..., Any], **options: bool) -> Any:
        load = partial(_load, name, import_, **options)  # such as the option for lazy imports
        if name in sys.modules or self._is_hidden:
            return load()
        parent = name.rpartition(".")[0]
        if parent and parent not in sys.modules:
            import_(parent)
        if name in sys.modules:
            return load()
        if self._may_run_in_host(name, parent):
            spec = self._find(name, getattr(sys.modules[parent], "__path__", ()) if parent else None)
            if self._runs_in_host(name, spec):
                return self._load_found(name, spec, load)
        before, self._importers = self._importers, self._importers | {_real_ident(): self._get_ident()}
        try:
            with self._outside():
                if self._hides and is_library(name) and not self._is_own(parent, sys.modules.get(parent)):
                    return self._import_hidden(load)
                return load()
        finally:
            self._importers = before

    def _get_ident(self) -> int:
        """Identify the caller to the import locks, so that a simulated thread waits for a module that another is still executing.

        A thread keeps its identity while it imports outside the simulation.  Python takes the lock of the parent package again there.
        """
        if here.thread is not None:
            return here.thread.ident
        real = _real_ident()
        return self._importers.get(real, real)

    @part_of_importlib
    def _import_hidden(self, load: Callable[[], Any]) -> Any:
        """Import a shared module, and give it the shared copy of every package that it imports."""
        self.uninstall()
        self._is_hidden = True
        try:
            return load()
        finally:
            self._is_hidden = False
            self.install()

    @part_of_importlib
    def _load_found(self, name: str, spec: Any, load: Callable[[], Any]) -> Any:
        """Import a module without searching for it again."""
        self._found[name] = spec
        try:
            return load()
        finally:
            self._found.pop(name, None)

    def _may_run_in_host(self, name: str, parent: str) -> bool:
        """Return False if a module that is not loaded yet belongs to a shared package."""
        if name.partition(".")[0] in _SHARED:
            return False
        return not parent or self._is_own(parent, sys.modules[parent])

    def _runs_in_host(self, name: str, spec: Any) -> bool:
        """Return True if the module is Python code of the user's or of a reloaded package."""
        locations = list(_locations(spec))
        if any(location.endswith(tuple(EXTENSION_SUFFIXES)) for location in locations):
            return False
        return name.partition(".")[0] in self._packages or any(map(is_user_path, locations))
