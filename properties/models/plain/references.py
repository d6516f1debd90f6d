"""Find the objects that the code of a model names: its exception classes, and the data that all its instances share."""

from __future__ import annotations

import builtins
import inspect
import sys
from collections import deque
from collections.abc import Callable, Hashable, Iterator
from contextlib import suppress
from copy import copy
from functools import partial
from types import CodeType, FunctionType, ModuleType

from .calls import list_subclasses
from .instances import Fingerprinter

__all__ = ["References"]

_SIMPLE = (int, float, str, type(None), dict, list, set, deque)


class References:
    """The objects that a class names in its body and its methods, or in the functions and classes of its module that they use.

    Attributes:
        errors: The names of the exception classes among them, and of the subclasses of the user's.
    """

    def __init__(self, kind: type) -> None:
        self.errors: set[str] = set()
        self._modules = {base.__module__ for base in kind.__mro__} - sys.stdlib_module_names
        self._visited: set[object] = set()
        self._readers: dict[str, Callable[[], object]] = {}
        self._visit(kind.__name__, lambda: kind)
        self._simple = {name: read for name, read in self._readers.items() if isinstance(read(), _SIMPLE)}
        self._copies: dict[str, object] = {}

    def _visit(self, name: str, read: Callable[[], object]) -> None:
        value = read()
        value = getattr(value, "__func__", value) if isinstance(value, staticmethod | classmethod) else value
        value = value.fget if isinstance(value, property) else value
        if isinstance(value, type) and issubclass(value, BaseException):
            self._add_error(value)
        elif isinstance(value, type | FunctionType):
            value = value if isinstance(value, type) else inspect.unwrap(value)
            if value.__module__ in self._modules and value not in self._visited:
                self._visited.add(value)
                for inner in _list_attributes(value) if isinstance(value, type) else _list_variables(value):
                    self._visit(*inner)
        elif not callable(value) and not isinstance(value, ModuleType):
            self._readers[name] = read

    def _add_error(self, kind: type) -> None:
        if kind.__module__ != "builtins":
            self.errors.update(each.__name__ for each in list_subclasses([kind]))
        elif kind not in (Exception, BaseException):
            self.errors.add(kind.__name__)

    def find_change(self) -> str | None:
        """Return the name of a shared scalar or container that has changed since the last call.  This is cheap, but shallow."""
        changed = None
        for name, read in self._simple.items():
            value, known = read(), self._copies.get(name)
            if value is not known and value != known:
                changed, self._copies[name] = name, copy(value)
        return changed

    def describe_shared(self) -> dict[str, Hashable]:
        """Return the fingerprints of the shared data, by name."""
        described = {}
        for name, read in self._readers.items():
            with suppress(Exception):  # a lock or a file has none
                described[name] = Fingerprinter(is_ordered=True).describe(read())
        return described


def _list_attributes(kind: type) -> Iterator[tuple[str, Callable[[], object]]]:
    for base in kind.__mro__[:-1]:
        for name, value in vars(base).items():
            if isinstance(value, FunctionType):  # `super()` reaches the overridden ones too
                yield name, partial(vars(base).get, name)
            elif not name.startswith("__"):
                yield (
                    f"{kind.__name__}.{name}",
                    partial(getattr if isinstance(value, _SIMPLE) else inspect.getattr_static, kind, name, None),
                )


def _list_variables(function: FunctionType) -> Iterator[tuple[str, Callable[[], object]]]:
    """Yield the name and the reader of each global, free variable and default argument, and of the exceptions in modules."""
    names = dict.fromkeys(_list_names(function.__code__))
    for name in names:
        namespace = function.__globals__ if name in function.__globals__ else vars(builtins)
        if name in namespace:
            yield name, partial(namespace.get, name)
        if isinstance(module := namespace.get(name), ModuleType):
            yield from ((each, partial(getattr, module, each)) for each in names if isinstance(vars(module).get(each), type))
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable is not assigned
            cell.cell_contents  # noqa: B018
            yield name, partial(getattr, cell, "cell_contents")
    if function.__defaults__:
        yield f"a default argument of {function.__name__}", partial(getattr, function, "__defaults__")


def _list_names(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _list_names(constant)
