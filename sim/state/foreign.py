"""Look into the objects of packages that the user's code holds.

An object such as an `LRUCache` or a Prometheus counter keeps all its state to itself, so its content can be replaced like a dictionary's.
A framework's object does not: an ORM or an application also notes in its package's globals what it has set up, and undoing only a part of
that would break it.  So an object is **simple** if it consists of few of a package's classes.  The changes of any other are not undone,
and `shared.py` reports them, so this choice decides no verdict.
"""

import gc
import sys
from builtins import id  # noqa: A004  # its replacement during runs is several times slower
from collections.abc import Container, Iterable
from functools import cache
from itertools import islice
from types import AsyncGeneratorType, CoroutineType, FrameType, FunctionType, GeneratorType, MethodType, ModuleType, TracebackType

from .holders import CACHE, globals_of
from .packages import is_library
from .references import is_user_code, list_captured, walk
from .resets import DRIVERS
from .watch import find_module

__all__ = ["CONTAINERS", "ForeignObjects", "is_package", "is_written_by_user"]

CONTAINERS = frozenset({"builtins", "collections", "queue", "types", "argparse", "asyncio.queues", "configparser", "shelve"})
"""The modules of the standard library whose instances only hold their owner's data."""

_MOST_CLASSES, _MOST_OBJECTS = 8, 20_000
"""The limits of a simple object.  They are judgements: a `TTLCache` has three classes, and a Flask application has dozens."""
_OPAQUE = (type, ModuleType, FrameType, TracebackType, GeneratorType, CoroutineType, AsyncGeneratorType)


def is_package(module: str) -> bool:
    """Return True for a module of an installed package.  Of those that Killpoint itself needs, only one has containers."""
    return (is_library(module) or module.startswith("sortedcontainers.")) and not is_user_code(module)


def is_written_by_user(value: object) -> bool:
    """Return True for the user's function, method, class or instance.  A wrapper with the name of the user's function is not one."""
    if type(value) is MethodType:
        return is_written_by_user(value.__func__) or is_written_by_user(value.__self__)
    if type(value) is FunctionType:
        return is_user_code(str(value.__globals__.get("__name__")))
    return is_user_code(str(value.__module__) if type(value) is CACHE else find_module(value))


class ForeignObjects:
    """The objects of packages that one walk has met.  It does not look into those in `skipped`, which has addresses."""

    def __init__(self, skipped: Container[int]) -> None:
        self._skipped = skipped
        self._is_package = cache(is_package)
        self._simple: dict[int, object] = {}
        self._searched: dict[int, object] = {}
        """The objects whose callbacks have been listed."""

    def is_simple(self, value: object) -> bool:
        """Return True if all the state of a package's object is its own."""
        if id(value) in self._simple:
            return True
        if any(each is value for each in globals_of(sys.modules.get(find_module(value))).values()):
            return False  # it is the package's, like Django's settings
        parts, classes = {}, set()
        for number, part in enumerate(walk([value], lambda each: () if type(each) is FunctionType else self._list_parts(each, value))):
            module = find_module(part)
            if self._is_package(module) and not issubclass(type(part), (type, ModuleType, FunctionType)):
                parts[id(part)] = part
                classes.add(id(type(part)))
                if module.partition(".")[0] in DRIVERS or len(classes) > _MOST_CLASSES:
                    return False
            if number > _MOST_OBJECTS:
                return False
        self._simple |= parts
        return True

    def list_callbacks(self, value: object) -> list[object]:
        """Return the user's functions and objects that an object or a wrapper has, such as a table of routes."""

        def list_new(each: object) -> Iterable[object]:
            if id(each) in self._searched:
                return ()
            self._searched[id(each)] = each
            return self._list_parts(each, value)

        return [each for each in islice(walk([value], list_new), _MOST_OBJECTS) if each is not value and is_written_by_user(each)]

    def _list_parts(self, value: object, root: object) -> Iterable[object]:
        if (value is not root and id(value) in self._skipped) or issubclass(type(value), _OPAQUE) or is_written_by_user(value):
            return ()
        if type(value) is FunctionType:
            return list_captured(value)
        module = find_module(value)
        return gc.get_referents(value) if module in CONTAINERS or module == "functools" or self._is_package(module) else ()
