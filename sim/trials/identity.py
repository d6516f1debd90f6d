"""Describe a scenario as it is in memory, so that another process can recognize an equal one.

Source files are not enough.  A factory, a fixture or a data file can give one class statement many values.  So the description follows the
scenario's attributes, and the closures and globals of the user's functions.  The classes and functions of libraries count by name.
"""

import copyreg
import hashlib
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from types import (
    BuiltinFunctionType,
    CellType,
    CodeType,
    FunctionType,
    GetSetDescriptorType,
    MappingProxyType,
    MemberDescriptorType,
    ModuleType,
)
from typing import Any

from ..apps.command import Command
from ..cpython.bytecode import list_code_parts
from ..processes import ProcessProgram
from ..scenario import Scenario
from ..scenario.argument_pools import argument_pool
from ..state.references import find_globals, is_user_code, list_captured, list_named
from ..state.watch import find_module

__all__ = ["digest_value"]

_SCALARS = (type(None), bool, int, float, complex, str, bytes, type(...))
_BOOKKEEPING = ("__slotnames__", "__annotations__", "__annotations_cache__", "__orig_bases__", "_abc_impl", "_kp_sizes")
"""The entries of a class that no run reads, and that may appear or change when it is used."""
_IMMUTABLE_TYPE = 1 << 8
"""The flag of the types that are written in C."""
_MOST_VALUES = 100_000
"""The values that a description may visit, in about 0.2 s."""


def digest_value(value: object) -> str | None:
    """Return a digest of a value and of the objects that it reaches.  Return None if one has unreadable state, as a socket does."""
    try:
        description = _Describer().describe(value)
    except Exception:  # noqa: BLE001  # `__reduce_ex__` may raise anything
        return None
    return hashlib.sha256(description.encode()).hexdigest()


class _Describer:
    """Turns values into text.  It uses `type` and not `isinstance`, which would evaluate a lazy proxy."""

    def __init__(self) -> None:
        self._seen: dict[int, tuple[int, object]] = {}
        """The number of each visited object, and the object itself, so that its address is not reused."""
        self._visits = 0

    def describe(self, value: Any) -> str:
        self._visits += 1
        if self._visits > _MOST_VALUES:
            raise OverflowError
        kind = type(value)
        if kind in _SCALARS:
            return ascii(value)
        if kind is frozenset or kind is set:
            return f"{kind.__name__}({sorted(map(self.describe, value))})"
        if kind is not tuple:  # whether equal constants are one object depends on the cache of bytecode
            if id(value) in self._seen:
                return f"#{self._seen[id(value)][0]}"
            self._seen[id(value)] = len(self._seen), value
        return f"{kind.__qualname__}({','.join(map(self.describe, _list_parts(value)))})"


def _list_parts(value: Any) -> Iterator[object]:
    kind = type(value)
    if kind is tuple or kind is list:
        yield from value
    elif kind is dict or kind is MappingProxyType:
        yield from list(value.items())
    elif issubclass(kind, ModuleType):
        yield from _list_module_parts(value)
    elif issubclass(kind, type):
        yield from _list_class_parts(value)
    elif kind is FunctionType:
        yield from _list_function_parts(value)
    elif kind is CodeType:
        yield from list_code_parts(value)
    elif kind is CellType:
        with suppress(ValueError):  # the variable is not assigned
            yield value.cell_contents
    elif kind is classmethod or kind is staticmethod:
        yield value.__func__
    elif kind is property:
        yield from (value.fget, value.fset, value.fdel)
    elif kind is GetSetDescriptorType or kind is MemberDescriptorType:
        yield value.__name__
    else:
        yield from _list_instance_parts(value)


def _is_named_by_library(value: Any) -> bool:
    """Return True for a class or a function that a library defines at import, and not in a call."""
    if is_user_code(find_module(value)):
        return False
    found: object = sys.modules[value.__module__]
    for name in value.__qualname__.split("."):
        found = getattr(found, "__dict__", {}).get(name)
    return found is value


def _list_module_parts(module: ModuleType) -> Iterator[object]:
    yield module.__name__
    is_namespace = "__path__" in vars(module) and not vars(module).get("__file__")
    if is_namespace or is_user_code(module.__name__):
        yield {name: value for name, value in vars(module).items() if not name.startswith("__")}


def _list_class_parts(kind: type) -> Iterator[object]:
    yield from (kind.__module__, kind.__qualname__)
    is_declaration = issubclass(kind, Scenario) and kind is not Scenario
    if is_declaration or not (kind.__flags__ & _IMMUTABLE_TYPE or _is_named_by_library(kind)):
        yield kind.__bases__
        yield {name: value for name, value in vars(kind).items() if name not in _BOOKKEEPING}


def _list_function_parts(function: FunctionType) -> Iterator[object]:
    yield from (function.__module__, function.__qualname__)
    if _is_named_by_library(function):
        return
    yield from (function.__code__, *list_captured(function), vars(function))
    if is_user_code(function.__globals__.get("__name__", "")):  # `functools.wraps` replaces `__module__`
        yield find_globals(function, list_named(function))


def _list_instance_parts(value: Any) -> Iterator[object]:
    kind = type(value)
    strategies = sys.modules.get("hypothesis.strategies")
    if strategies is not None and issubclass(kind, strategies.SearchStrategy):
        yield argument_pool(value)
        return
    yield kind
    if kind is Command:
        yield from _list_command_parts(value)
    elif issubclass(kind, ProcessProgram):  # the rest is in `describe_start`
        yield {name: each for name, each in vars(value).items() if isinstance(each, str | int | Command)}
    elif any(map(_has_hidden_state, kind.__mro__[:-1])):
        yield from _reduce(value)
    else:
        yield from _list_attributes(value)


def _list_command_parts(command: Command) -> Iterator[object]:
    """Yield the declaration of an app.  Its other attributes are caches."""
    yield from (command.identify(), command.patterns)


def _has_hidden_state(kind: type) -> bool:
    """Return True if the attributes of an instance may be less than its state, as in C, or far more, as in a logger."""
    if kind.__flags__ & _IMMUTABLE_TYPE or isinstance(vars(kind).get("__new__"), BuiltinFunctionType):
        return True
    is_standard = kind.__module__.partition(".")[0] in sys.stdlib_module_names
    return is_standard and ("__reduce__" in vars(kind) or "__reduce_ex__" in vars(kind))


def _reduce(value: Any) -> Iterator[object]:
    """Yield the state that `copy` would take from an object."""
    reducers: Mapping[type, Any] = copyreg.dispatch_table
    reduced = reducers.get(type(value), lambda each: each.__reduce_ex__(4))(value)
    if isinstance(reduced, str):  # a global, such as a function with `functools.cache`
        yield from (reduced, getattr(value, "__module__", None), getattr(value, "__wrapped__", None))
        return
    yield from reduced[:3]
    for items in reduced[3:5]:
        yield list(items or ())


def _list_attributes(value: object) -> Iterator[object]:
    """Yield the slots and the dictionary of an instance, without running its code."""
    for base in type(value).__mro__:
        for name, slot in vars(base).items():
            if type(slot) is MemberDescriptorType:
                with suppress(AttributeError):
                    yield name, slot.__get__(value)
    with suppress(AttributeError):
        yield object.__getattribute__(value, "__dict__")
