"""Find the state that some code can refer to, so that the variables of properties and invariants do not count as the hosts' state.

Comparing all state around each check would cost more than the run.  So this follows the names in the user's functions and the references
of objects.  A module that is used as an object counts whole, and so does an installed package.  The result only decides a warning.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterable, Iterator
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import Any

from .holders import SCALARS, attributes_of, globals_of
from .packages import is_user_module
from .watch import Change, find_module

__all__ = ["Reach"]

_MOST_OBJECTS = 100_000
_DYNAMIC = frozenset({"globals", "eval", "exec", "import_module", "__import__", "modules"})
"""The names through which a function can use a variable or a module without naming it."""


class Reach:
    """The objects, globals and packages that `roots` lead to, except through `barriers`.

    Attributes:
        objects: The objects by their address.
        packages: The top-level names of the modules that are not the user's.
        is_complete: False if the roots may lead to more.
    """

    def __init__(self, roots: Iterable[object], barriers: Iterable[object] = ()) -> None:
        self.objects = {id(each): each for each in barriers}
        self.packages: set[str] = set()
        self.is_complete = True
        self._globals: set[tuple[int, str]] = set()
        pending = list(roots)
        while pending and len(self.objects) < _MOST_OBJECTS:
            value = pending.pop()
            if type(value) not in SCALARS and id(value) not in self.objects:
                self.objects[id(value)] = value
                pending += self._visit(value)
        if pending:
            self.is_complete = False

    def includes(self, change: Change) -> bool:
        """Return True if the roots lead to the changed variable or object."""
        owner = change.holder.owner
        if id(owner) in self.objects or change.path.partition(".")[0] in self.packages:
            return True
        return issubclass(type(owner), ModuleType) and (id(globals_of(owner)), change.key) in self._globals

    def _visit(self, value: Any) -> Iterator[object]:
        """Note an object's package, and yield the objects that it leads to."""
        kind, module = type(value), find_module(value)
        is_own = is_user_module(module) or module == "__main__" or module not in sys.modules
        if not is_own:
            self.packages.add(module.partition(".")[0])
        if kind is FunctionType:
            yield from (value.__closure__, value.__defaults__, value.__kwdefaults__, vars(value))
            if is_own:
                yield from self._follow_names(value.__code__, value.__globals__)
        elif issubclass(kind, type):
            if is_own:
                yield from (*attributes_of(value).values(), *type.__getattribute__(value, "__mro__"), kind)
        elif issubclass(kind, ModuleType):
            if is_own:
                yield from (each for name, each in globals_of(value).items() if not name.startswith("__"))
        elif kind is not FrameType:
            yield from gc.get_referents(value)

    def _follow_names(self, code: CodeType, namespace: dict[str, Any]) -> Iterator[object]:
        """Yield the globals that code may use, and the modules that it may import."""
        if not _DYNAMIC.isdisjoint(code.co_names):
            self.is_complete = False
        for name in code.co_names:
            self._globals.add((id(namespace), name))
            yield from (namespace.get(name), sys.modules.get(name))
            package = namespace.get("__package__")
            while package:
                yield sys.modules.get(f"{package}.{name}")
                package = package.rpartition(".")[0]
        for constant in code.co_consts:
            if type(constant) is CodeType:
                yield from self._follow_names(constant, namespace)
