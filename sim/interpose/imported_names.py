"""Replace references such as `from os import rename`, which patching `os` does not reach.

Each module is searched once for globals and class attributes that hold a replaced function or class.  These references get the replacement
while a world is driven, and the original afterwards.  A module that is first imported during a run starts with the replacements, and gets
the originals too.

Cost: one pass over each module, and a few lookups per reference each time that driving starts and stops.
"""

from __future__ import annotations

import asyncio
import atexit
import sys
import time
from builtins import id  # noqa: A004  # its replacement during runs is several times slower
from collections.abc import Iterable, Mapping
from types import ModuleType
from typing import Any

from ..state.holders import attributes_of, globals_of
from . import current as running

__all__ = ["Replacements", "forget_module", "restore_originals", "search_modules"]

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
_searched: dict[str, object] = {}
_last_state: list[object] = []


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
        for name in [name for name, module in _searched.items() if not _is_standard(name, globals_of(module))]:
            del _searched[name]
        _last_state.clear()

    def install(self) -> None:
        """Give every reference to one of the originals its replacement."""
        search_modules()
        for owner, namespace, name in _references.values():
            value = _unwrap(namespace.get(name))
            replacement = self._by_original.get(id(_originals.get(id(value), value)))
            if replacement is not None:
                _assign(owner, namespace, name, replacement)


def restore_originals() -> None:
    """Give every reference its original, unless the program has assigned something else to it."""
    search_modules()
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


def search_modules() -> None:
    """Find the references in the modules that were imported since the last call."""
    modules = sys.modules
    main = globals_of(modules.get("__main__"))
    state = [len(modules), next(reversed(modules.values())), len(main)]
    if state == _last_state:
        return
    _last_state[:] = state
    _searched.pop("__main__", None)  # a script or a notebook can import more names between two runs
    for name, module in list(modules.items()):
        if _searched.get(name) is not module:
            _searched[name] = module
            _search_module(name, globals_of(module))


def forget_module(name: str) -> None:
    """Let the next call of `search_modules` search a module again."""
    _searched.pop(name, None)
    _last_state.clear()


@atexit.register
def _release_modules() -> None:
    """Drop the references to modules, so that the interpreter can finalize their objects before it sets their globals to None."""
    _searched.clear()
    _references.clear()
    _last_state.clear()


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
    if type(owner) is dict and wanted.isdisjoint(map(id, namespace.values())):
        return
    for name, value in list(namespace.items()):
        if id(_unwrap(value)) in wanted and (id(owner), name) not in _patched:
            _references[id(owner), name] = owner, namespace, name
