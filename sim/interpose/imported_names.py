"""Replace references such as `from os import rename`, which patching `os` does not reach.

Each module is searched once for globals and class attributes that hold a replaced function or class.  These references get the replacement
while a world is driven, and the original afterwards.  A module that is first imported during a run starts with the replacements, and gets
the originals too.  A name from `lazy from` counts as a reference, because it may be bound at any time.

Cost: one pass over each module, and a few lookups per reference each time that driving starts and stops.
"""

import asyncio
import atexit
import sys
import time
from builtins import id  # noqa: A004  # its replacement during runs is several times slower
from collections.abc import Callable, Iterable, Mapping
from operator import is_
from types import LazyImportType, ModuleType
from typing import Any

from ..state.holders import attributes_of, globals_of
from . import current as running

__all__ = ["ModuleScan", "Replacements", "copy_modules", "restore_originals", "search_modules"]

_EARLY = ("tarfile", "bz2", "tokenize")
"""Modules of the standard library that keep their own reference to `open`."""

_KEPT = (asyncio.Task, asyncio.TimerHandle, time)
"""Classes and modules that work in a host as they are, and whose replacements would fail `isinstance`."""

_originals: dict[int, Any] = {}
"""The original of each replacement, by the replacement's address.  Both live as long as the process."""
_wanted: set[int] = set()
"""The addresses of all originals and replacements."""
_references: dict[tuple[int, str], tuple[Any, Mapping[str, Any], str]] = {}
"""Each reference, as (module or class, its namespace, name)."""
_patched: set[tuple[int, str]] = set()
"""The attributes that are patched directly, and are therefore not references."""
_main_values: list[int] = []
"""The addresses of the globals of `__main__` at its last search."""


class ModuleScan:
    """The modules that one kind of search has covered.  They are compared by identity, because a name can get another module."""

    def __init__(self) -> None:
        self._scanned: dict[str, object] = {}
        self._loaded: dict[str, object] | None = None
        """The argument of the last scan, or None if some modules must be scanned again."""
        self._unfinished: dict[str, object] = {}
        """The specs of the modules that were scanned during their import.  The garbage collector can tear a world down at any time."""
        atexit.register(self.forget, lambda _name, _module: True)  # or the interpreter would finalize the modules' objects too late

    def take_new(self, loaded: dict[str, object]) -> list[tuple[str, object]]:
        """Return the names and modules that no earlier call has returned in their final state.  `loaded` is from `copy_modules`."""
        if not all(map(_is_importing, self._unfinished.values())):
            self.forget(lambda name, _module: name in self._unfinished)
            self._unfinished.clear()
        if loaded is self._loaded:
            return []
        self._loaded = loaded
        new = [(name, module) for name, module in loaded.items() if self._scanned.get(name) is not module]
        self._scanned.update(new)
        for name, module in new:
            if _is_importing(spec := globals_of(module).get("__spec__")):
                self._unfinished[name] = spec
        return new

    def forget(self, selects: Callable[[str, object], bool]) -> None:
        """Let `take_new` return the modules again that `selects` accepts."""
        self._scanned = {name: module for name, module in self._scanned.items() if not selects(name, module)}
        self._loaded = None


_copies: list[dict[str, object]] = []
"""The latest result of `copy_modules`, if there is one."""
atexit.register(_copies.clear)


def copy_modules() -> dict[str, object]:
    """Return a copy of `sys.modules`, which is the same object until a module changes.  Cost: about 20 ns per loaded module."""
    current = list(sys.modules.values())  # another thread may import meanwhile
    for known in _copies:
        if len(known) == len(current) and all(map(is_, current, known.values(), strict=False)):
            return known
    copy: dict[str, object] = dict(sys.modules)
    _copies[:] = [copy]
    return copy


def _is_importing(spec: object) -> bool:
    return getattr(spec, "_initializing", False) is True


_scan = ModuleScan()
atexit.register(_references.clear)


class Replacements:
    """A set of replacements, given as (owner, name, replacement).  Create it before the owners are patched with them.

    A replaced object may itself be a replacement from an earlier set.
    """

    def __init__(self, entries: Iterable[tuple[Any, str, Any]]) -> None:
        self._pairs: list[tuple[Any, Any]] = []  # keeps the addresses valid
        for owner, name, replacement in entries:
            if isinstance(owner, ModuleType):
                _patched.add((id(vars(owner)), name))
                self._pairs.append((getattr(owner, name), replacement))
        self._by_original: dict[int, Any] = {}
        for replaced, replacement in self._pairs:
            original = _originals.get(id(replaced), replaced)
            _originals[id(replacement)] = original
            _wanted.add(id(replacement))
            if original not in _KEPT:
                self._by_original[id(original)] = replacement
                _wanted.add(id(original))
        # The new originals can be in modules that were searched already.
        _scan.forget(lambda name, module: not _is_standard(name, globals_of(module)))

    def install(self) -> None:
        """Give every reference to one of the originals its replacement.  `search_modules` must have found the references."""
        for owner, namespace, name in _references.values():
            value = _unwrap(namespace.get(name))
            replacement = self._by_original.get(id(_originals.get(id(value), value)))
            if replacement is not None:
                _assign(owner, namespace, name, replacement)


def restore_originals() -> None:
    """Give every reference its original, unless the program has assigned something else to it."""
    search_modules(copy_modules())
    for owner, namespace, name in _references.values():
        original = _originals.get(id(_unwrap(namespace.get(name))))
        if original is not None:
            _assign(owner, namespace, name, original)


def _is_wrapper(value: object) -> bool:
    """Return True for a `staticmethod` of the program.  Some replacements are such objects too."""
    return type(value) is staticmethod and id(value) not in _wanted


def _unwrap(value: Any) -> Any:
    return value.__func__ if _is_wrapper(value) else value


def _assign(owner: Any, namespace: Mapping[str, Any], name: str, value: Any) -> None:
    if _is_wrapper(namespace[name]):
        value = staticmethod(value)
    if type(owner) is dict:
        owner[name] = value
    else:
        type.__setattr__(owner, name, value)


def search_modules(loaded: dict[str, object]) -> None:
    """Find the references in the modules that were imported since the last call.  `loaded` is from `copy_modules`."""
    for name, module in _scan.take_new(loaded):
        _search_module(name, globals_of(module))
    main = globals_of(sys.modules.get("__main__"))
    values = list(map(id, main.values()))
    if values != _main_values:  # a script or a notebook can import more names between two runs
        _main_values[:] = values
        _search_module("__main__", main)


def _packages(name: str, namespace: dict[str, Any]) -> set[str]:
    """Return the top-level package of a module by both its names.  Packages such as `six` enter other modules under new names."""
    return {name.partition(".")[0], str(namespace.get("__name__")).partition(".")[0]}


def _is_standard(name: str, namespace: dict[str, Any]) -> bool:
    """Return True for a module that uses the originals on purpose, or is patched directly."""
    packages = _packages(name, namespace)
    return "trio" in packages or (name not in _EARLY and not packages.isdisjoint(sys.stdlib_module_names))


def _search_module(name: str, namespace: dict[str, Any]) -> None:
    if "killpoint" in _packages(name, namespace):
        return
    wanted: Any = _wanted
    if _is_standard(name, namespace):
        if not running.driven():
            return
        wanted = _originals.keys()  # it was imported during a run, so it may have taken replacements
    _search(namespace, namespace, wanted)
    for kind in _list_classes(name, namespace):
        _search(kind, attributes_of(kind), wanted)


def _list_classes(module: str, namespace: Mapping[str, Any]) -> list[type]:
    """Return the classes that a module defines, including nested ones."""
    found: dict[int, type] = {}
    namespaces = [namespace]
    for names in namespaces:
        for value in list(names.values()):
            if issubclass(type(value), type) and id(value) not in found and attributes_of(value).get("__module__") == module:
                found[id(value)] = value
                namespaces.append(attributes_of(value))
    return list(found.values())


def _search(owner: Any, namespace: Mapping[str, Any], wanted: Any) -> None:
    if type(owner) is dict and wanted.isdisjoint(map(id, namespace.values())) and LazyImportType not in map(type, namespace.values()):
        return
    for name, value in list(namespace.items()):
        if (id(_unwrap(value)) in wanted or type(value) is LazyImportType) and (id(owner), name) not in _patched:
            _references[id(owner), name] = owner, namespace, name
