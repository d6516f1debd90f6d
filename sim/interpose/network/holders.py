"""Decide whether an object is as old as a shared object that it holds.

A process may store an object of its own in a global too.  But it has then taken the shared object from a second place.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterable
from types import ModuleType, SimpleNamespace

from ...base.frames import is_installed, is_program

__all__ = ["is_only_holder"]


def is_only_holder(holder: object, subject: object, roots: Iterable[object]) -> bool:
    """Return True if the roots reach `subject`, and only through `holder`.  Cost: linear in the program's data below the roots."""
    if id(subject) not in _find_reachable([holder]):
        return False
    reached = _find_reachable(roots, barrier=holder)
    return id(holder) in reached and (subject is holder or id(subject) not in reached)


def _find_reachable(roots: Iterable[object], barrier: object = None) -> dict[int, object]:
    reached: dict[int, object] = {}
    pending = list(roots)
    while pending:
        value = pending.pop()
        if id(value) in reached:
            continue
        reached[id(value)] = value
        if value is not barrier and _is_program_data(value):
            pending += gc.get_referents(value)
    return reached


def _is_program_data(value: object) -> bool:
    """Return True for a container, and for the user's modules, classes and instances."""
    kind = type(value)  # `isinstance` would evaluate a lazy proxy
    if issubclass(kind, dict | list | tuple | set | SimpleNamespace):
        return True
    owner = value if issubclass(kind, type) else kind
    module = value if kind is ModuleType else sys.modules.get(str(getattr(owner, "__module__", "")))
    filename = getattr(module, "__dict__", {}).get("__file__")
    return isinstance(filename, str) and is_program(filename) and not is_installed(filename)
