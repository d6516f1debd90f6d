"""Find the installed packages whose state an app changes.

During a probe, each start of an app executes its own copy of every package that allows it.  The copies are new, so the result does not
depend on what the process has run before, and the shared packages stay as they were.  A package is stateful if it changes outside the
import of an installed module, or if its import creates a socket, a thread or an event loop.
"""

import asyncio
import builtins
import selectors
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from types import BuiltinMethodType, MethodType
from typing import Any

from ..base.frames import part_of_importlib
from ..cpython.lazy_imports import list_lazy_imports
from ..interpose import current as running
from ..state.caches import is_state
from ..state.holders import SCALARS, Holder, globals_of
from ..state.packages import can_reload, is_library, is_user_path
from ..state.watch import Change, StateWatch, list_standard_objects
from ..threaded.context import as_real_thread
from .fork_globals import list_renewable
from .imports import BOOTSTRAP, Swap

__all__ = ["Probe", "ProbedStart", "active_probe", "probing"]

_RESOURCES = (socket.socket, selectors.BaseSelector, asyncio.AbstractEventLoop, threading.Thread)
"""The objects that belong to one process."""

_active: list[Probe] = []


def active_probe() -> Probe | None:
    """Return the probe that the current run serves, if any."""
    return _active[-1] if _active else None


@contextmanager
def probing(probe: Probe) -> Iterator[None]:
    """Let the apps that start inside the block report to `probe`."""
    _active.append(probe)
    try:
        yield
    finally:
        _active.pop()


class Probe:
    """The findings of one run.  As a container, it has the packages that each start executes.

    Args:
        shared: Packages that stay shared, because they could not be executed in a host.

    Attributes:
        executed: The packages that a host has executed.
        failed: The packages whose import raised an error.
    """

    def __init__(self, shared: frozenset[str]) -> None:
        self._reloadable = dict.fromkeys(shared, False)
        self._starts: list[ProbedStart] = []
        self.executed: set[str] = set()
        self.failed: set[str] = set()
        self.renewed: set[str] = set()
        """The modules whose changed globals `fork_globals.py` can renew."""
        self.stateful: dict[str, str] = {}
        """For each stateful package, the first attribute that was seen to change."""
        self.importers: dict[str, set[str]] = {}
        """For each package, the packages whose modules import it at their top level."""
        self.changed_by: dict[str, set[str]] = {}
        """For each package, the packages whose state its import changes."""

    def __contains__(self, package: object) -> bool:
        assert isinstance(package, str)
        if not is_library(package):
            return False
        if package not in self._reloadable:
            self._reloadable[package] = False  # the search may import something
            with as_real_thread(), running.outside():
                self._reloadable[package] = can_reload(package)
        return self._reloadable[package]

    def start(self, named: frozenset[str]) -> ProbedStart:
        """Begin to follow an incarnation that executes the packages in `named` in any case."""
        self._starts.append(ProbedStart(self, named))
        return self._starts[-1]

    def conclude(self) -> tuple[str, ...]:
        """Return the stateful packages, with those that import them or that their import changes.  Call this before teardown.

        A module that needs only `renew_fork_globals` is listed as `module:fork`.
        """
        for start in self._starts:
            start.note_changes()
        named = {package for start in self._starts for package in start.named}
        found = set(self.stateful)
        pending = [*found, *named]
        while pending:
            package = pending.pop()
            related = (self.importers.get(package, set()) | self.changed_by.get(package, set())) - found
            found |= related
            pending += related
        found |= {f"{module}:fork" for module in self.renewed if module.partition(".")[0] not in found | named}
        return tuple(sorted(found))


class ProbedStart:
    """One incarnation during a probe.  As a container, it has the packages that it executes.

    Attributes:
        swaps: The hooks that must be in the import system while the host runs.
    """

    def __init__(self, probe: Probe, named: frozenset[str]) -> None:
        self._probe = probe
        self.named = named
        self._watches: dict[str, StateWatch] = {}
        self._seen = list_standard_objects()
        self._own = {"__main__"}
        self._new: list[Any] = []
        self._holders: list[Holder] = []
        self._renewable: dict[str, object] = {}
        """The values that `fork_globals.py` can renew, by their paths."""
        self._importing: list[str] = []
        self._import: Callable[..., Any] = builtins.__import__
        self.swaps: tuple[Swap, ...] = (
            (BOOTSTRAP, "_load_unlocked", partial(self.execute, BOOTSTRAP["_load_unlocked"])),
            (vars(builtins), "__import__", self.note_import),
        )

    def __contains__(self, package: object) -> bool:
        return package in self.named or package in self._probe

    def note_changes(self) -> None:
        """Record the packages that the host has changed since the last import."""
        if self._importing:
            return
        for package in self._list_watched():
            change = self._find_change(package)
            if change is not None:
                self._probe.stateful[package] = change.path

    def _list_watched(self) -> list[str]:
        return [package for package in self._watches if package not in self._probe.stateful]

    def _find_change(self, package: str) -> Change | None:
        changes = (change for change in self._watches[package].find_changes() if is_state(change, self._is_own))
        return next((change for change in changes if not self._note_fork_global(change)), None)

    def _note_fork_global(self, change: Change) -> bool:
        """Return True if a change is within a global that each incarnation can get for itself."""
        for path, value in self._renewable.items():
            if _is_within(change, path) and not self._has_alias(value):
                self._probe.renewed.add(path.rpartition(".")[0])
                return True
        return False

    def _has_alias(self, value: object) -> bool:
        """Return True if the imports have stored an object or its methods in several places.  Renewing one would leave the others shared."""
        saved = (held for holder in self._holders for _, held in holder.saved)
        return sum((held.__self__ if type(held) in (MethodType, BuiltinMethodType) else held) is value for held in saved) > 1

    def _is_own(self, module: str) -> bool:
        package = module.partition(".")[0]
        return package in self.named or package in self._own

    @part_of_importlib
    def note_import(self, name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0) -> Any:  # noqa: A002
        """Call `__import__`, and record which package imports which."""
        try:
            module = self._import(name, globals, locals, fromlist, level)
        except ImportError as error:
            # Python has already removed the frames of importlib, but not this one.
            error.__traceback__ = getattr(error.__traceback__, "tb_next", None)
            raise
        if level == 0 and globals is not None and globals is locals:
            importer = str(globals.get("__name__")).partition(".")[0]
            if importer in self._probe.executed:
                self._probe.importers.setdefault(name.partition(".")[0], set()).add(importer)
        return module

    @part_of_importlib
    def execute(self, load: Callable[[Any], Any], spec: Any) -> Any:
        """Execute a module with `load`, and accept what that does to the packages."""
        package = spec.name.partition(".")[0]
        if spec.has_location and is_user_path(spec.origin) and is_library(package):
            self._own.add(package)
        if running.machine() is None or package in self.named or package not in self._probe:
            return load(spec)
        self._probe.executed.add(package)
        crosses = self._importing[-1:] != [package]
        if crosses:
            self._settle()
        self._importing.append(package)
        failures = len(self._probe.failed)
        try:
            module = load(spec)
        except Exception as error:
            if len(self._probe.failed) == failures and not isinstance(error, ImportError):
                self._probe.failed.add(package)
            raise
        else:
            self._new.append((package, module))
            for name in list_lazy_imports(spec, globals_of(module)):
                self._probe.importers.setdefault(name.partition(".")[0], set()).add(package)
        finally:
            if crosses:
                self._settle()
            self._importing.pop()
        return module

    def _settle(self) -> None:
        """Attribute the changes since the last call to the package that is being imported, or else to the host."""
        for _, module in self._new:  # as the host, like the import
            namespace = globals_of(module)
            self._renewable |= {f"{namespace['__name__']}.{name}": namespace[name] for name in list_renewable(namespace)}
        with as_real_thread(), running.outside():
            if self._importing:
                self._note_effects(self._importing[-1])
                self._watch_new_modules()
            else:
                self.note_changes()
                for package in sorted({path.partition(".")[0] for path in self._renewable} & self._watches.keys()):
                    self._watches[package].accept()  # or the host's changes of those values would count as the next import's

    def _note_effects(self, importer: str) -> None:
        """Record the packages that an import has changed.  If `importer` is reloaded, each start would change them again."""
        for package in self._list_watched():
            paths = [path for path in self._renewable if path.startswith(f"{package}.")]
            changes = self._watches[package].find_changes() if paths else ()
            if changed := next((change.path for change in changes if any(_is_within(change, path) for path in paths)), None):
                self._probe.stateful[package] = changed  # a renewed value would lack what this import has added
            elif package == importer:
                self._watches[package].accept()
            elif importer in self._probe.importers.get(package, ()) or len(self._importing) == 1:
                if self._find_change(package) is not None:
                    self._probe.changed_by.setdefault(importer, set()).add(package)
                self._watches[package].accept()

    def _watch_new_modules(self) -> None:
        for package, module in self._new:
            if package not in self._probe.stateful:
                if package not in self._watches:
                    self._watches[package] = StateWatch(is_library, self._seen)
                holders = self._watches[package].add_module(module)
                self._holders += holders
                resource = _find_resource(holders)
                if resource is not None:
                    self._probe.stateful[package] = resource
        self._new.clear()


def _is_within(change: Change, path: str) -> bool:
    return change.path == path or change.path.startswith((f"{path}.", f"{path}["))


def _find_resource(holders: list[Holder]) -> str | None:
    """Return the path of a socket, a selector, an event loop or a thread that one of the holders has."""
    for holder in holders:
        for key, value in holder.saved:
            if type(value) not in SCALARS and issubclass(type(value), _RESOURCES):
                return holder.name(key)
    return None
