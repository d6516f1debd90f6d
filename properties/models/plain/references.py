"""Find the objects that the code of a model names: its exception classes, and the containers that all its instances share."""

from __future__ import annotations

import builtins
import inspect
import os
import sys
from collections import ChainMap, UserDict, UserList, deque
from collections.abc import Hashable, Iterable, Iterator
from contextlib import contextmanager, suppress
from enum import Enum
from functools import lru_cache, partial
from types import CodeType, FunctionType, ModuleType, SimpleNamespace
from typing import Any, TypeGuard
from weakref import WeakKeyDictionary

from ...values.kinds import SCALARS
from .calls import list_refusal_names
from .variables import Change, SharedSlots, SharedVariables

__all__ = ["References", "is_installed", "is_standard", "list_named_errors"]

_CONTAINERS = (dict, list, set, deque)

_HOLDERS = (SimpleNamespace, UserDict, UserList, ChainMap)
"""The installed classes that hold only the user's data.  Undoing a change inside another one, such as a logger, could break it."""

_CHANGED: WeakKeyDictionary[type, dict[Hashable, Change]] = WeakKeyDictionary()
"""By class and key, each shared container or variable that a method has changed.  A change outlasts its check."""

_LATEST: WeakKeyDictionary[type, dict[int, _SharedData]] = WeakKeyDictionary()
"""By class and address, the shared data of the latest check.  Comparing a large table is much faster than walking it for each run."""


@lru_cache(maxsize=1024)
def is_standard(path: str) -> bool:
    """Return True for a file of the standard library.  A user's module may have the name of a standard one."""
    return path.startswith(("<frozen", os.path.dirname(os.__file__) + os.sep)) and "-packages" not in path  # noqa: PTH120


def is_installed(value: type | FunctionType) -> bool:
    """Return True for a class or a function of Python, Killpoint or another installed package."""
    return _is_installed_file(_find_file(value)) or str(value.__module__).startswith("killpoint.")


def _is_installed_file(path: str) -> bool:
    return is_standard(path) or "-packages" in path


def list_named_errors(kind: type, function: str) -> set[type]:
    """Return the exception classes that the text of one method names."""
    method = inspect.unwrap(getattr(kind, function, None))  # type: ignore[arg-type]
    return {value for _, value in _list_variables(method) if _is_error(value)} if isinstance(method, FunctionType) else set()


def _has_type(value: object, kinds: Any) -> bool:
    """Check a type without reading `__class__`, which makes a lazy proxy load its object."""
    return issubclass(type(value), kinds)


def _is_error(value: Any) -> TypeGuard[type]:
    return _has_type(value, type) and issubclass(value, BaseException)


class _SharedData:
    """The objects that one variable leads to, through containers and instances of the user's classes.

    Attributes:
        code: The classes and functions among them.
    """

    def __init__(self, root: object) -> None:
        self._root = root  # the reference keeps its id from being reused
        self._containers: list[Any] = []
        self._slots = SharedSlots()
        self.code: list[object] = []
        seen = set()
        pending: list[Any] = [root]
        for value in pending:  # the list grows
            if type(value) in SCALARS or id(value) in seen:
                continue
            seen.add(id(value))
            if _has_type(value, _CONTAINERS):
                self._containers.append(value)
                pending += value.values() if isinstance(value, dict) else value
            elif _has_type(value, tuple | frozenset):
                pending += value
            elif _has_type(value, type | FunctionType):
                self.code.append(value)
            elif _has_type(value, _HOLDERS) or not (_has_type(value, Enum | ModuleType) or is_installed(type(value))):
                pending += self._slots.add(value)
                with suppress(Exception):  # it has only slots, or is a proxy
                    pending.append(object.__getattribute__(value, "__dict__"))
        self._items = list(map(_copy_items, self._containers))

    def list_changes(self, name: str) -> Iterator[Change]:
        """Yield the changed slots and containers.  Without a change, that costs about 50 ns for each container."""
        yield from self._slots.list_changes(name)
        if _is_equal(self._containers, self._items):
            return
        for container, items in zip(self._containers, self._items, strict=True):
            if not _is_equal(container, items):
                yield Change(id(container), name, items, partial(_copy_items, container), partial(_refill, container))


class References:
    """The objects that a class names in its body and its methods, or in the user's functions and classes that they use.

    Attributes:
        errors: The names of the exception classes that the modules of the class name, and of the subclasses of the user's.
        reachable: The names of the exception classes that other code may raise when the class uses it.
        changed: The shared containers and variables that a method has changed.  A cache is harmless, so they only aim `check_repeatable`.
    """

    def __init__(self, kind: type) -> None:
        self.errors: set[str] = set()
        self.reachable = {"KeyError", "IndexError", "ValueError"}  # those of the built-in containers
        self.changed = _CHANGED.setdefault(kind, {})
        self._modules = {base.__module__ for base in kind.__mro__ if not is_standard(_find_file(base))}
        self._visited: dict[int, object] = {}
        self._earlier = _LATEST.get(kind, {})
        self._shared: dict[int, tuple[str, _SharedData]] = {}
        self._functions: list[FunctionType] = []
        self._classes: dict[int, type] = {}
        self._imported: list[ModuleType] = []
        with suppress(RecursionError):  # functions may name each other without limit
            self._visit(kind.__name__, kind, is_own=True)
        _LATEST[kind] = {address: data for address, (_, data) in self._shared.items()}
        self._variables = SharedVariables(self._functions, self._classes.values(), self._imported)

    def _visit(self, name: str, value: Any, *, is_own: bool) -> None:
        value = value.__func__ if _has_type(value, staticmethod | classmethod) else value
        value = value.fget if _has_type(value, property) else value
        if type(value) in SCALARS or id(value) in self._visited:
            return
        if _is_error(value):
            (self.errors if is_own else self.reachable).update(list_refusal_names(value))
            return
        self._visited[id(value)] = value
        value = inspect.unwrap(value) if type(value) is FunctionType else value
        if _has_type(value, ModuleType) and not _is_installed_file(_find_file(value)):
            self._imported.append(value)
        if not _has_type(value, type | FunctionType):
            self._visit_data(name, value)
            return
        is_own = value.__module__ in self._modules
        if is_own or not is_installed(value):
            if isinstance(value, type):
                self._classes.update((id(base), base) for base in value.__mro__[:-1] if base is value or not is_installed(base))
            else:
                self._functions.append(value)
            for inner in _list_attributes(value) if isinstance(value, type) else _list_variables(value):
                self._visit(*inner, is_own=is_own)
        elif value.__module__ != "builtins" and (library := sys.modules.get(value.__module__)):
            self.reachable.update(name for name, item in list(vars(library).items()) if _is_error(item))

    def _visit_data(self, name: str, value: object) -> None:
        data = self._earlier.get(id(value))
        if data is None or any(data.list_changes(name)):
            data = _SharedData(value)
        self._shared[id(value)] = name, data
        for code in data.code:
            self._visit(name, code, is_own=False)

    def note_changes(self) -> None:
        """Add the shared containers and variables that have changed since the start of this check to `changed`."""
        for name, data in self._shared.values():
            for change in data.list_changes(name):
                self.changed.setdefault(change.key, change)
        self.note_assignments()

    def note_assignments(self) -> None:
        """Add only the variables.  That is cheap enough for each audit, unlike comparing a large table."""
        for change in self._variables.list_changes():
            self.changed.setdefault(change.key, change)

    def keep_setup(self, crashes: Iterable[bool]) -> None:
        """Stop undoing the new changes that the model needs and makes only once, such as those of a cached function.

        Each item of `crashes` runs one call while the changes are undone.  If one crashes, the changes that none has repeated are setup.
        """
        new = {key: change.read() for key, change in self.changed.items() if not change.is_tried}
        if not new:
            return
        unrepeated = [self.changed[key] for key in new]
        has_crashed = False
        with self.undo_changes():
            for is_crash in crashes:
                has_crashed |= is_crash
                unrepeated = [change for change in unrepeated if _is_equal(change.read(), change.first)]
        if has_crashed:
            self.changed.update((change.key, change._replace(first=new[change.key])) for change in unrepeated)
        self.changed.update((key, self.changed[key]._replace(is_tried=True)) for key in new)

    @contextmanager
    def undo_changes(self) -> Iterator[None]:
        """Give the changed containers and variables their first contents during the block."""
        present = [(change, change.read()) for change in self.changed.values()]
        try:
            for change in self.changed.values():
                change.write(change.first)
            yield
        finally:
            for change, content in present:
                change.write(content)


def _copy_items(container: Any) -> Any:
    """Return a container's items in its built-in type.  A subclass may be read-only, or have another constructor."""
    return next(kind for kind in _CONTAINERS if isinstance(container, kind))(container)


def _is_equal(one: object, other: object) -> bool:
    try:
        return bool(one == other)
    except Exception:  # noqa: BLE001  # an array has replaced another
        return False


def _refill(container: Any, items: Any) -> None:
    container.clear()
    (container.update if isinstance(container, dict | set) else container.extend)(items)


def _find_file(value: Any) -> str:
    """Return the file of a function, a class or a module, or an empty string."""
    if isinstance(value, FunctionType):
        return value.__code__.co_filename
    if isinstance(value, ModuleType):
        return "<frozen>" if value.__name__ in sys.builtin_module_names else str(vars(value).get("__file__"))
    module = sys.modules.get(value.__module__)
    return _find_file(module) if getattr(module, value.__name__, None) is value else ""


def _list_attributes(kind: type) -> Iterator[tuple[str, object]]:
    for base in kind.__mro__[:-1]:  # `super()` reaches the overridden methods too
        for name, value in list(vars(base).items()):
            if type(value) is FunctionType or not name.endswith("_"):
                yield f"{base.__name__}.{name}", value


def _list_variables(function: FunctionType) -> Iterator[tuple[str, object]]:
    """Yield the name and the value of each global, free variable and default argument, and of the attributes of modules."""
    names = dict.fromkeys(_list_names(function.__code__))
    for name in names:
        value: Any = function.__globals__.get(name, vars(builtins).get(name))
        yield name, value
        if _has_type(value, ModuleType):
            wanted = type if is_standard(_find_file(value)) else object  # `sys.modules` is not the model's
            yield from ((f"{name}.{each}", found) for each in names if _has_type(found := vars(value).get(each), wanted))
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable is not assigned
            yield name, cell.cell_contents
    for number, default in enumerate(function.__defaults__ or (), 1):
        yield f"default argument {number} of {function.__qualname__}", default
    for name, default in (function.__kwdefaults__ or {}).items():
        yield f"default argument {name} of {function.__qualname__}", default


def _list_names(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _list_names(constant)
