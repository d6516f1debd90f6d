"""Find the state that a marked test changes and that outlives its runs.

A snapshot maps a path such as `test_pool.CACHE` to a scalar or a size.  It calls no code of the user, and has a fixed depth and size.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from itertools import islice
from types import FunctionType, ModuleType
from typing import Any

__all__ = ["find_changes", "take_snapshot"]

_DEPTH, _WIDTH, _SIZE = 4, 200, 5000

_SCALARS = (type(None), bool, int, str, bytes)
_CONTAINERS = (dict, list, set, deque, bytearray, tuple)
_IGNORED = ("_pytest", "pytest_asyncio", "pluggy", "logging", "killpoint", "pathlib", "typing", "asyncio", "enum")
"""Packages whose objects change for reasons of their own."""


def take_snapshot(roots: Mapping[str, object]) -> dict[str, object]:
    """Describe the objects that can be reached from `roots`.  Of modules and classes, only the roots and their own classes are entered."""
    modules = {root.__name__ for root in roots.values() if isinstance(root, ModuleType)}
    snapshot: dict[str, object] = {}
    pending = deque((name, root, 0) for name, root in roots.items())
    while pending and len(snapshot) < _SIZE:
        path, value, depth = pending.popleft()
        if _is_foreign(value, modules):
            continue
        snapshot[path] = _summarize(value)
        if depth < _DEPTH:
            pending.extend((path + step, part, depth + 1) for step, part in islice(_list_parts(value), _WIDTH))
    return snapshot


def find_changes(before: Mapping[str, object], after: Mapping[str, object]) -> list[str]:
    """Return the paths whose values differ, without those inside another that differs."""
    changed: list[str] = []
    for path, summary in after.items():
        inside = any(path.startswith((f"{outer}.", f"{outer}[")) for outer in changed)
        if path in before and before[path] != summary and not inside:
            changed.append(path)
    return changed


def _is_foreign(value: object, modules: set[str]) -> bool:
    kind = type(value)
    if issubclass(kind, ModuleType):
        return vars(value).get("__name__") not in modules
    if issubclass(kind, type):
        return vars(value).get("__module__") not in modules
    return kind is FunctionType or str(kind.__module__).partition(".")[0] in _IGNORED


def _summarize(value: Any) -> object:
    kind = type(value)
    if kind in _SCALARS:
        return value
    if kind is float:
        return repr(value)  # NaN is not equal to itself
    for container in _CONTAINERS:
        if issubclass(kind, container):
            return kind, container.__len__(value)
    return kind


def _list_parts(value: Any) -> Iterator[tuple[str, object]]:
    """Yield the items and attributes of an object, each with the text that selects it."""
    kind = type(value)
    if issubclass(kind, dict):
        yield from ((f"[{key!r}]", part) for key, part in dict.items(value) if type(key) in _SCALARS)
    elif kind in (list, tuple, deque):
        yield from ((f"[{index}]", part) for index, part in enumerate(value))
    try:
        attributes = vars(value) if issubclass(kind, type) else object.__getattribute__(value, "__dict__")
    except AttributeError:
        return
    yield from ((f".{name}", part) for name, part in attributes.items() if not str(name).startswith(("__", "@")))
