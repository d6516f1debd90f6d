"""Summarize what the import of one of the app's own modules has met and made, so that a zygote can compare its import with a host's.

The summaries have only checksums, because they are stored and settings hold secrets.
"""

from __future__ import annotations

import json
import os
import sys
from binascii import crc32
from collections.abc import Callable
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

_DEPTH = 4
_SCALARS = (type(None), bool, float, str, bytes)
_STANDARD = os.path.dirname(os.__file__)  # noqa: PTH120  # pathlib takes long to import


def summarize_environment() -> dict[str, int]:
    """Return a checksum of each environment variable."""
    return {os.fsdecode(name): crc32(value) for name, value in vars(os.environ)["_data"].items()}


def summarize_values(module: object, name: str) -> dict[str, int]:
    """Return a checksum of the plain data in each global of the module `name`."""
    values = _list_attributes(module)
    return {key: crc32(ascii(_reduce(value, name, _DEPTH)).encode()) for key, value in values if type(value) is not ModuleType}


def _list_attributes(owner: object) -> list[tuple[str, object]]:
    try:
        namespace = object.__getattribute__(owner, "__dict__")
    except AttributeError:
        return []
    return [(key, value) for key, value in namespace.items() if type(key) is str and not key.startswith("__")]


def _reduce(value: Any, module: str, depth: int) -> object:
    """Return the scalars in a value, in its containers, and in the classes that `module` defines and their instances."""
    kind = type(value)
    if kind in _SCALARS:
        return value
    if kind is int:
        return hex(value)  # decimal text has a limit on its length
    if str(kind.__module__).startswith("pathlib"):
        return str(value)
    if not depth:
        return None
    if kind in (list, tuple):
        return [_reduce(part, module, depth - 1) for part in value]
    if kind in (set, frozenset):
        return sorted(ascii(_reduce(part, module, depth - 1)) for part in value)
    if kind is dict:
        return [(_reduce(key, module, 0), _reduce(part, module, depth - 1)) for key, part in value.items()]
    owner = value if issubclass(kind, type) else kind
    if owner.__module__ == module:
        return [(key, _reduce(part, module, depth - 1)) for key, part in _list_attributes(value)]
    return kind.__name__


def report_results(load: Callable[[ModuleSpec], object], note: Callable[[str, str], None]) -> Callable[[ModuleSpec], object]:
    """Return a replacement for `load` that sends an `ImportResult` of `apps/own_imports.py` for each module that is not installed."""
    finished: list[str] = []

    def load_and_report(spec: ModuleSpec) -> object:
        origin = spec.origin or ""
        if not origin.startswith("/") or origin.startswith(f"{_STANDARD}/") or "-packages/" in origin:
            return load(spec)
        environment, first = summarize_environment(), len(finished)
        module = load(spec)
        values = summarize_values(sys.modules.get(spec.name), spec.name)
        note("import-result", f"{spec.name} {json.dumps({'environment': environment, 'values': values, 'imported': finished[first:]})}")
        finished.append(spec.name)
        return module

    return load_and_report
