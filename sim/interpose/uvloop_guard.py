"""Keep hosts away from uvloop, whose sockets and clocks are in C and therefore real.

While a world with threads is driven, `import uvloop` fails as if it were not installed.  uvicorn and others then fall back to the standard
loop.  A program that imported uvloop before the run gets an error when it creates or installs such a loop.
"""

from __future__ import annotations

import importlib.util
import sys
from typing import Any, NoReturn

from ..base.frames import part_of_importlib
from ..runtime.refused_calls import note_refusal
from .unsupported import describe_caller

__all__ = ["UvloopGuard"]

_ABSENT = object()
_BOOTSTRAP = sys.modules["_frozen_importlib"]
_real_load, _real_find_spec = _BOOTSTRAP._find_and_load_unlocked, importlib.util.find_spec


def _explain() -> str:
    return f'uvloop cannot run on a simulated host{describe_caller()}; use the standard loop, such as asyncio.run or loop="asyncio"'


def _refuse(*_: object, **__: object) -> NoReturn:
    raise note_refusal(RuntimeError(_explain()), "uvloop")


def _find_spec(name: str, package: str | None = None) -> Any:
    return None if name == "uvloop" else _real_find_spec(name, package)


@part_of_importlib
def _load(name: str, import_: object) -> Any:
    if name == "uvloop":
        raise ModuleNotFoundError(_explain(), name=name)
    return _real_load(name, import_)


class UvloopGuard:
    """The patches that hide uvloop.  Creating this object installs them, and `restore` removes them."""

    def __init__(self) -> None:
        self._before: list[tuple[Any, str, object]] = []
        self._module = module = sys.modules.pop("uvloop", None)
        self._replace(_BOOTSTRAP, "_find_and_load_unlocked", _load)
        self._replace(importlib.util, "find_spec", _find_spec)
        if module is not None:
            self._replace(module, "install", _refuse)
            for name in ("Loop", "EventLoopPolicy"):
                if name in vars(module):
                    self._replace(vars(module)[name], "__init__", _refuse)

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
