"""Give hosts asyncio's loop in place of uvloop, whose sockets and clocks are in C and therefore real.

While a world with threads is driven, `import uvloop` gives a module with the same interface, if uvloop is installed.  A module that was
imported before the run gets the same functions.  Only a class that was taken from it before the run cannot be replaced, and raises an error.
"""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Callable
from functools import cache, partial
from importlib.machinery import PathFinder
from pathlib import Path
from types import ModuleType
from typing import Any, NoReturn

from ..base.decisions import CodeUse
from ..base.frames import part_of_importlib
from ..runtime import driving as running
from ..runtime.refused_calls import note_refusal
from ..threaded.context import as_real_thread
from .unsupported import describe_caller

__all__ = ["UvloopGuard"]

_ABSENT = object()
_BOOTSTRAP = sys.modules["_frozen_importlib"]
_real_load = _BOOTSTRAP._find_and_load_unlocked
_SUBSTITUTE = Path(__file__).resolve().parents[1] / "processes" / "guest" / "plain_uvloop.py"


def _refuse(*_: object, **__: object) -> NoReturn:
    message = f"a class of uvloop cannot run on a simulated host{describe_caller()}; import it inside the host, or call uvloop.run"
    raise note_refusal(RuntimeError(message), "uvloop")


@cache
def _load_substitute() -> ModuleType:
    spec = importlib.util.spec_from_file_location("uvloop", _SUBSTITUTE)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    with as_real_thread(), running.outside():
        spec.loader.exec_module(module)
    return module


def _use_substitute() -> ModuleType:
    """Return the module that replaces uvloop, and note that for the summary."""
    machine = running.machine()
    if machine is not None:
        machine.world.noise.threaded_code.add((CodeUse.UVLOOP, machine.name))
    return _load_substitute()


def _call_substitute(name: str, *arguments: Any, **options: Any) -> Any:
    function: Callable[..., Any] = getattr(_use_substitute(), name)
    return function(*arguments, **options)


@part_of_importlib
def _load(name: str, import_: object) -> Any:
    if name == "uvloop":
        with as_real_thread(), running.outside():
            is_installed = PathFinder.find_spec(name) is not None
        if is_installed:
            return _use_substitute()
    return _real_load(name, import_)


class UvloopGuard:
    """The patches that replace uvloop.  Creating this object installs them, and `restore` removes them."""

    def __init__(self) -> None:
        self._before: list[tuple[Any, str, object]] = []
        self._module = module = sys.modules.pop("uvloop", None)
        self._replace(_BOOTSTRAP, "_find_and_load_unlocked", _load)
        if module is not None:
            for name in ("Loop", "EventLoopPolicy"):
                if name in vars(module):
                    self._replace(vars(module)[name], "__init__", _refuse)
            for name in ("Loop", "EventLoopPolicy", "install", "new_event_loop", "run"):
                self._replace(module, name, partial(_call_substitute, name))

    def _replace(self, owner: object, name: str, replacement: object) -> None:
        self._before.append((owner, name, vars(owner).get(name, _ABSENT)))
        setattr(owner, name, replacement)

    def restore(self) -> None:
        """Make uvloop available again."""
        for owner, name, before in self._before:
            if before is _ABSENT:
                delattr(owner, name)
            else:
                setattr(owner, name, before)
        if self._module is not None:
            sys.modules["uvloop"] = self._module
