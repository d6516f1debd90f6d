"""Find the state that some code can refer to, so that the variables of properties and invariants do not count as the hosts' state.

Comparing all state around each check would cost more than the run.  So this follows the names in the user's functions and the references
of objects.  A module that is used as an object counts whole, and so does an installed package.  The result only decides a warning.
"""

import gc
from collections.abc import Iterable, Iterator
from itertools import islice
from types import FrameType, FunctionType, ModuleType
from typing import Any

from .holders import attributes_of, globals_of
from .references import find_globals, is_user_code, list_captured, list_imports, list_named, walk
from .watch import Change, find_module

__all__ = ["Reach"]

_MOST_OBJECTS = 100_000
"""The objects that a walk may visit, in a fraction of a second.  A program's large data must not delay a warning."""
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
        self._barriers = {id(each): each for each in barriers}
        self.packages: set[str] = set()
        self.is_complete = True
        self._globals: set[tuple[int, str]] = set()
        reached = walk(roots, self._visit)
        self.objects = self._barriers | {id(each): each for each in islice(reached, _MOST_OBJECTS)}
        if next(reached, None) is not None:
            self.is_complete = False

    def includes(self, change: Change) -> bool:
        """Return True if the roots lead to the changed variable or object."""
        owner = change.holder.owner
        if id(owner) in self.objects or change.path.partition(".")[0] in self.packages:
            return True
        return issubclass(type(owner), ModuleType) and (id(globals_of(owner)), change.key) in self._globals

    def _visit(self, value: Any) -> Iterator[object]:
        """Note an object's package, and yield the objects that it leads to."""
        if id(value) in self._barriers:
            return
        kind, module = type(value), find_module(value)
        is_own = is_user_code(module)
        if not is_own:
            self.packages.add(module.partition(".")[0])
        if kind is FunctionType:
            yield from (*list_captured(value), vars(value))
            if is_own:
                yield from self._follow_names(value)
        elif issubclass(kind, type):
            if is_own:
                yield from (*attributes_of(value).values(), *type.__getattribute__(value, "__mro__"), kind)
        elif issubclass(kind, ModuleType):
            if is_own:
                yield from (each for name, each in globals_of(value).items() if not name.startswith("__"))
        elif kind is not FrameType:
            yield from gc.get_referents(value)

    def _follow_names(self, function: FunctionType) -> list[object]:
        """Return the globals that a function may use, and the modules that it may import."""
        names = list_named(function)
        if not _DYNAMIC.isdisjoint(names):
            self.is_complete = False
        self._globals.update((id(function.__globals__), name) for name in names)
        return [*find_globals(function, names).values(), *list_imports(function, names)]
