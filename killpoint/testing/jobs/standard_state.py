"""Find the state that a test keeps in objects of the standard library, which `StateWatch` enters only if they are containers.

An instance of a class that is written in Python has all its state in attributes, so it can be compared.  Any other instance is unreadable,
unless it is a value or its module is known to hide nothing.
"""

import logging
import sys
from collections.abc import Iterable, Iterator
from itertools import count
from types import FunctionType, ModuleType
from typing import Any

from ...sim.state import is_library
from ...sim.state.reach import Reach
from ...sim.state.watch import find_module

__all__ = ["is_standard", "is_unreadable", "list_keeping_handlers", "list_loggers", "list_standard_instances"]

_WRITTEN_IN_C = 1 << 8
"""`Py_TPFLAGS_IMMUTABLETYPE`, which no `class` statement sets."""

_TRANSPARENT = frozenset(
    {"builtins", "collections", "functools", "types", "typing", "_typing", "operator", "weakref", "_abc", "re", "_struct", "zoneinfo"}
    | {"_thread", "_contextvars"}
)
"""The modules whose C classes are constants, containers, or locks and variables that a finished run has released."""


def is_standard(module: str) -> bool:
    """Return True for the name of a module of the standard library."""
    return module.partition(".")[0] in sys.stdlib_module_names


class _Holdings(Reach):
    """The objects that the user's code holds.  The caches and closures of tools and libraries are not among them."""

    def _visit(self, value: Any) -> Iterator[object]:
        module = find_module(value)
        if is_library(module) or module == "__main__":
            return super()._visit(value)
        if is_standard(module) and type(value) is not FunctionType and not hasattr(type(value), "cache_info"):
            return super()._visit(value)
        return iter(())


def list_standard_instances(own: Iterable[object], barriers: Iterable[object]) -> list[object]:
    """Return the instances of standard classes that the user's objects hold, without values such as paths and dates."""
    excluded = {id(each): each for each in barriers}
    held = _Holdings(own, excluded.values()).objects
    return [each for address, each in held.items() if address not in excluded and _may_change(each)]


def _may_change(value: object) -> bool:
    kind = type(value)
    if issubclass(kind, type | ModuleType | FunctionType) or not is_standard(find_module(value)):
        return False
    if kind.__module__ == "builtins":
        return hasattr(kind, "__next__")
    is_value = kind.__hash__ is not None and kind.__hash__ is not object.__hash__
    return not is_value


def is_unreadable(kind: type) -> bool:
    """Return True if the instances of a standard class can change without a trace in their attributes."""
    if kind is count:  # `StateWatch` reads it
        return False
    if hasattr(kind, "__next__"):
        return True
    return any(base.__flags__ & _WRITTEN_IN_C and base.__module__ not in _TRANSPARENT for base in kind.__mro__)


def list_loggers() -> list[logging.Logger]:
    """Return all loggers of this process."""
    return [logging.root, *(each for each in logging.root.manager.loggerDict.values() if isinstance(each, logging.Logger))]


def list_keeping_handlers() -> list[logging.Handler]:
    """Return the logging handlers whose records a test could read.  Only `caplog` reads the handlers of pytest."""
    handlers = (handler for logger in list_loggers() for handler in logger.handlers)
    return [handler for handler in handlers if not _only_prints(handler)]


def _only_prints(handler: logging.Handler) -> bool:
    if type(handler) is logging.StreamHandler:
        return any(handler.stream is each for each in (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__))
    return type(handler) is logging.NullHandler or find_module(handler).partition(".")[0] in ("_pytest", "killpoint")
