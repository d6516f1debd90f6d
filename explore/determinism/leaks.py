"""Find state that outlives a run: changed module attributes, class attributes and function caches.

All hosts share one interpreter, so this state survives kills, is shared between hosts, and carries over to the next run.  Every attribute
of the system under test is compared.  In installed packages only containers and counters are compared, to avoid irrelevant reports.
`functools.lru_cache` wrappers are found through the garbage collector, wherever they are stored.
"""

from __future__ import annotations

import functools
import gc
import sys
from binascii import crc32
from collections import deque
from collections.abc import Iterator, Mapping
from itertools import count, cycle
from random import Random
from types import FunctionType, MethodType, ModuleType
from typing import Any

from ...sim.scenario import Scenario

__all__ = ["Leaks"]

_TOOLS = {"trio"}.union(
    ("attr", "attrs", "coverage", "hypothesis", "killpoint", "msgspec", "outcome", "pluggy", "pytest", "sniffio", "sortedcontainers")
)
"""Packages that belong to the test harness.  Their state is ignored."""

_IGNORED_TYPES = (type, ModuleType, FunctionType, MethodType, property, classmethod, staticmethod)
_GROWING = (dict, list, set, deque, count, cycle, int)
_CACHED = type(functools.lru_cache(lambda: None))
_PACKAGES_DEPTH = 1


class Leaks:
    """A snapshot of module state, for comparison after some runs."""

    def __init__(self, scenario: type[Scenario]) -> None:
        self._scenario = scenario
        self._caches: dict[int, Any] = {}
        self._modules = frozenset(sys.modules)
        self._before = self._describe_state()
        self._generators = {name: (generator, Random.getstate(generator)) for name, generator in _find_generators()}

    def list_used_generators(self) -> tuple[str, ...]:
        """Return the names of the random generators in modules whose state has changed since the snapshot."""
        return tuple(name for name, (generator, state) in self._generators.items() if Random.getstate(generator) != state)

    def find_changes(self) -> Iterator[str]:
        """Yield a description of each change since the snapshot, starting with the system under test."""
        after = self._describe_state()
        for name, text in after.items():
            if self._before.get(name) != text:
                yield f"{name}: {self._before.get(name, 'absent')} before the first run, {text} after this one"

    def _describe_state(self) -> dict[str, str]:
        found: dict[str, str] = {}
        packages = []
        for name in sorted(sys.modules):
            module = sys.modules[name]
            if _is_of_the_system(name, module, self._scenario):
                _note_module(found, name, module, _note)
            elif name in self._modules and _is_package(name, module):
                packages.append((name, module))
        found.update(self._describe_caches())
        for name, module in packages:
            _note_module(found, name, module, _note_if_it_grows)
        return found

    def _describe_caches(self) -> dict[str, str]:
        """Describe the size of each function cache.  Caches found earlier are remembered, because `gc` does not list frozen objects."""
        self._caches.update((id(thing), thing) for thing in gc.get_objects() if type(thing) is _CACHED)
        found = {}
        for cache in self._caches.values():
            name = getattr(cache, "__module__", None) or ""
            if _is_package(name, sys.modules.get(name)) or name.startswith("killpoint.model."):
                info = cache.cache_info()
                found[f"{name}.{cache.__qualname__}"] = f"a cache of {info.currsize} results, {info.misses} made"
        return dict(sorted(found.items()))


def _find_generators() -> Iterator[tuple[str, Random]]:
    """Yield the random generators among the attributes of modules and classes, and the default arguments of their functions."""
    found: dict[str, Any] = {}
    for name, module in sorted(sys.modules.items()):
        if _is_package(name, module) and hasattr(module, "__dict__"):
            _note_module(found, name, module, dict.__setitem__)
    for name, value in found.items():
        held = [value]
        if type(value) is FunctionType:
            held = [*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()]
        yield from ((name, each) for each in held if issubclass(type(each), Random))


def _is_of_the_system(name: str, module: ModuleType, scenario: type[Scenario]) -> bool:
    """Return True if a module belongs to the system under test rather than to Python, a library or Killpoint."""
    own = {base.__module__.partition(".")[0] for base in scenario.__mro__} - {"killpoint", "builtins"}
    if name.partition(".")[0] in own or name.startswith("killpoint.model."):
        return True
    source = getattr(module, "__file__", None) or ""
    elsewhere = not source or "site-packages" in source or source.startswith((sys.base_prefix, sys.prefix))
    return not elsewhere and not name.startswith(("killpoint", "__main__"))


def _is_package(name: str, module: ModuleType | None) -> bool:
    """Return True for a public module outside the standard library and the test harness."""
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
    if not name.rpartition(".")[2].startswith("__") and not isinstance(value, (*_IGNORED_TYPES, _CACHED)):
        found[name] = _describe(value, 3)


def _note_if_it_grows(found: dict[str, str], name: str, value: object) -> None:
    if not name.rpartition(".")[2].startswith("__") and isinstance(value, _GROWING):
        found[name] = _describe(value, _PACKAGES_DEPTH)


def _describe(value: object, depth: int) -> str:
    """Return a short, stable description of a value that does not depend on addresses or set order."""
    if value is None or isinstance(value, bool | int | float | str | bytes | count | cycle):
        text = repr(value)
    elif depth == 0:
        text = type(value).__name__
    elif isinstance(value, Mapping):
        text = "{" + ", ".join(f"{_describe(k, depth - 1)}: {_describe(v, depth - 1)}" for k, v in list(value.items())[:1000]) + "}"
        text += f" of {len(value)}"
    elif isinstance(value, set | frozenset):
        text = "{" + ", ".join(sorted(_describe(item, depth - 1) for item in value)[:1000]) + f"}} of {len(value)}"
    elif isinstance(value, list | tuple):
        text = "[" + ", ".join(_describe(item, depth - 1) for item in value[:1000]) + f"] of {len(value)}"
    else:
        text = f"{type(value).__name__} {_describe(getattr(value, '__dict__', {}), depth - 1)}"
    return text if len(text) <= 200 else f"{text[:60]}... ({len(text)} characters, {crc32(text.encode(errors='replace')):08x})"
