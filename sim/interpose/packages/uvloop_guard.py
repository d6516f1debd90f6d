"""Give hosts asyncio's loop in place of uvloop, whose sockets and clocks are in C and therefore real.

While a world with threads is driven, `import uvloop` gives a module with the same interface, if uvloop is installed.  A module that was
imported before the run gets the same functions.  Only a class that was taken from it before the run cannot be replaced, and raises an error.
"""

import importlib.util
import sys
from collections.abc import Callable
from functools import cache, partial
from importlib.machinery import PathFinder
from pathlib import Path
from types import ModuleType
from typing import Any, NoReturn

from ...base.decisions import CodeUse
from ...base.frames import part_of_importlib
from ...engines import driving as running
from ...engines.patches import Installer, Patch, Toggle
from ...engines.refused_calls import note_refusal
from ...threaded.context import as_real_thread
from ..process.unsupported import describe_caller

__all__ = ["PATCHES"]

_CLASSES = ("Loop", "EventLoopPolicy")
_BOOTSTRAP = sys.modules["_frozen_importlib"]
_real_load = _BOOTSTRAP._find_and_load_unlocked
_SUBSTITUTE = Path(__file__).resolve().parents[2] / "processes" / "guest" / "plain_uvloop.py"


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
def _load(name: str, import_: object, **options: bool) -> Any:
    if name == "uvloop":
        with as_real_thread(), running.outside():
            is_installed = PathFinder.find_spec(name) is not None
        if is_installed:
            return _use_substitute()
    return _real_load(name, import_, **options)


_hidden: list[tuple[ModuleType, Installer]] = []
"""The real module while it is out of `sys.modules`, with its patches."""


def _hide_module() -> None:
    module = sys.modules.pop("uvloop", None)
    if module is None:
        return
    classes = [vars(module)[name] for name in _CLASSES if name in vars(module)]
    patches = [Patch(kind, "__init__", _refuse) for kind in classes]
    patches += [Patch(module, name, partial(_call_substitute, name)) for name in (*_CLASSES, "install", "new_event_loop", "run")]
    installer = Installer(patches)
    installer.install()
    _hidden.append((module, installer))


def _restore_module() -> None:
    while _hidden:
        sys.modules["uvloop"], installer = _hidden.pop()
        installer.undo()


PATCHES = (Patch(_BOOTSTRAP, "_find_and_load_unlocked", _load), Toggle(_hide_module, _restore_module))
