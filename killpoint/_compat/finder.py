"""Keep the import paths and names of released versions working after their code has moved.

An old module path imports as a small module that forwards to the new one, so every class keeps a single identity.  No warning is raised,
because that would break projects that turn warnings into errors.  Type checkers and `mock.patch` do not see through the forwarding.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from functools import partial
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

from .moved import MOVED, UNLISTED

__all__ = ["install"]

_PREFIX = "killpoint."


def _entry(old: str) -> tuple[str, Mapping[str, object]]:
    return MOVED.get(old, (old, {}))


def _look_up(old: str, name: str) -> Any:
    new, listed = _entry(old)
    names = {**UNLISTED.get(old, {}), **listed}
    target = names.get(name, name)
    if not isinstance(target, str):
        return target
    module, _, attribute = target.rpartition(":")
    if name in names or (new != old and not name.startswith("__")):
        found = import_module(_PREFIX + (module or new))
        if hasattr(found, attribute):
            return getattr(found, attribute)
    elif name == "__all__" and new != old:
        return list(dict.fromkeys([*getattr(import_module(_PREFIX + new), "__all__", ()), *listed]))
    raise AttributeError(f"module {_PREFIX + old!r} has no attribute {name!r}")


class _Forwarder(Loader):
    """A loader that adds moved names to the module at an old import path.  `real` loads that module if it still exists."""

    def __init__(self, real: Loader | None) -> None:
        self._real = real

    def exec_module(self, module: ModuleType) -> None:
        old = module.__name__.removeprefix(_PREFIX)
        forward = vars(module)["__getattr__"] = partial(_look_up, old)
        if self._real is not None and module.__spec__ is not None:
            module.__loader__ = module.__spec__.loader = self._real
            self._real.exec_module(module)
            own = vars(module)["__getattr__"]
            if own is not forward:  # a package that imports lazily has replaced it
                names = {*_entry(old)[1], *UNLISTED.get(old, ())}
                vars(module)["__getattr__"] = lambda name: forward(name) if name in names else own(name)
            if hasattr(module, "__all__"):  # for `import *`
                vars(module)["__all__"] = list(dict.fromkeys([*module.__all__, *_entry(old)[1]]))


class _Finder(MetaPathFinder):
    def find_spec(self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        old = fullname.removeprefix(_PREFIX)
        if old == fullname or (old not in MOVED and old not in UNLISTED):
            return None
        if _entry(old)[0] != old:
            return ModuleSpec(fullname, _Forwarder(None), is_package=any(other.startswith(f"{old}.") for other in MOVED))
        for finder in sys.meta_path:
            spec = None if isinstance(finder, _Finder) else finder.find_spec(fullname, path, target)
            if spec is not None:
                spec.loader = _Forwarder(spec.loader)
                return spec
        return None


def install() -> None:
    """Add the finder for old paths.  It comes first, because it also adds old names to modules that have stayed."""
    sys.meta_path.insert(0, _Finder())
