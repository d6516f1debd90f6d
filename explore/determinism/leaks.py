"""What outlives a run: attributes of modules and of their classes, and caches of functions, that are no longer as before the first one.

All hosts share one interpreter, so what a module holds survives their kills, is shared between them, and is there in the next run.  Of the
system under test every attribute is looked at; of installed packages, which hold much that matters to nobody, only what fills up or counts.
A cached function (`functools.lru_cache`) is found wherever it is, since it is mostly no attribute's value that shows it.
"""

from __future__ import annotations

import functools
import gc
import sys
from binascii import crc32
from collections import deque
from collections.abc import Iterator, Mapping
from itertools import count, cycle
from types import FunctionType, MethodType, ModuleType
from typing import Any

from ...sim.scenario import Scenario

__all__ = ["Leaks"]

_TOOLS = {"trio"}.union(
    ("attr", "attrs", "coverage", "hypothesis", "killpoint", "msgspec", "outcome", "pluggy", "pytest", "sniffio", "sortedcontainers")
)
"""Packages that run the schedules: what they keep is no host's."""

_DULL = (type, ModuleType, FunctionType, MethodType, property, classmethod, staticmethod)
_GROWING = (dict, list, set, deque, count, cycle, int)
_CACHED = type(functools.lru_cache(lambda: None))
_PACKAGES_DEPTH = 1


class Leaks:
    """What modules hold now, to be compared with what they hold later."""

    def __init__(self, scenario: type[Scenario]) -> None:
        self._scenario = scenario
        self._caches: dict[int, Any] = {}
        self._modules = frozenset(sys.modules)
        self._before = self._state()

    def found(self) -> Iterator[str]:
        """Every difference in words: first attributes of the system under test, then the rest."""
        after = self._state()
        for name, text in after.items():
            if self._before.get(name) != text:
                yield f"{name}: {self._before.get(name, 'absent')} before the first run, {text} after this one"

    def _state(self) -> dict[str, str]:
        found: dict[str, str] = {}
        packages = []
        for name in sorted(sys.modules):
            module = sys.modules[name]
            if _is_of_the_system(name, module, self._scenario):
                _note_module(found, name, module, _note)
            elif name in self._modules and _is_package(name, module):
                packages.append((name, module))
        found.update(self._cached())
        for name, module in packages:
            _note_module(found, name, module, _note_if_it_grows)
        return found

    def _cached(self) -> dict[str, str]:
        """How full the caches of functions are.  Those seen before are kept: the collector no longer tells of what it has frozen."""
        self._caches.update((id(thing), thing) for thing in gc.get_objects() if type(thing) is _CACHED)
        found = {}
        for cache in self._caches.values():
            name = getattr(cache, "__module__", None) or ""
            if _is_package(name, sys.modules.get(name)) or name.startswith("killpoint.model."):
                info = cache.cache_info()
                found[f"{name}.{cache.__qualname__}"] = f"a cache of {info.currsize} results, {info.misses} made"
        return dict(sorted(found.items()))


def _is_of_the_system(name: str, module: ModuleType, scenario: type[Scenario]) -> bool:
    """Whether a module is of the system under test, and not of Python, of a library, or of Killpoint itself."""
    own = {base.__module__.partition(".")[0] for base in scenario.__mro__} - {"killpoint", "builtins"}
    if name.partition(".")[0] in own or name.startswith("killpoint.model."):
        return True
    source = getattr(module, "__file__", None) or ""
    elsewhere = not source or "site-packages" in source or source.startswith((sys.base_prefix, sys.prefix))
    return not elsewhere and not name.startswith(("killpoint", "__main__"))


def _is_package(name: str, module: ModuleType | None) -> bool:
    """Whether a module may be one that hosts use: neither the standard library's nor of what runs the schedules."""
    top = name.partition(".")[0]
    return module is not None and top not in sys.stdlib_module_names and top not in _TOOLS and not top.startswith("_")


def _note_module(found: dict[str, str], name: str, module: ModuleType, note: Any) -> None:
    for attribute, value in list(vars(module).items()):
        if isinstance(value, type) and value.__module__ == name:
            for inner, held in list(vars(value).items()):
                note(found, f"{name}.{attribute}.{inner}", held)
        else:
            note(found, f"{name}.{attribute}", value)


def _note(found: dict[str, str], name: str, value: object) -> None:
    if not name.rpartition(".")[2].startswith("__") and not isinstance(value, (*_DULL, _CACHED)):
        found[name] = _shape(value, 3)


def _note_if_it_grows(found: dict[str, str], name: str, value: object) -> None:
    if not name.rpartition(".")[2].startswith("__") and isinstance(value, _GROWING):
        found[name] = _shape(value, _PACKAGES_DEPTH)


def _shape(value: object, depth: int) -> str:
    """A value as text: without addresses, and without the order of sets."""
    if value is None or isinstance(value, bool | int | float | str | bytes | count | cycle):
        text = repr(value)
    elif depth == 0:
        text = type(value).__name__
    elif isinstance(value, Mapping):
        text = "{" + ", ".join(f"{_shape(k, depth - 1)}: {_shape(v, depth - 1)}" for k, v in list(value.items())[:1000]) + "}"
        text += f" of {len(value)}"
    elif isinstance(value, set | frozenset):
        text = "{" + ", ".join(sorted(_shape(item, depth - 1) for item in value)[:1000]) + f"}} of {len(value)}"
    elif isinstance(value, list | tuple):
        text = "[" + ", ".join(_shape(item, depth - 1) for item in value[:1000]) + f"] of {len(value)}"
    else:
        text = f"{type(value).__name__} {_shape(getattr(value, '__dict__', {}), depth - 1)}"
    return text if len(text) <= 200 else f"{text[:60]}... ({len(text)} characters, {crc32(text.encode(errors='replace')):08x})"
