"""Distinguish caches from state.  A cache holds only what every process would compute for itself, so sharing it is harmless."""

import gc
import re
import sys
from collections.abc import Callable
from enum import Enum
from functools import partial
from types import BuiltinFunctionType, CodeType, FunctionType, MethodType, ModuleType
from typing import Any
from weakref import ref

from ..cpython.lazy_imports import find_lazy_target
from .holders import MISSING, SCALARS, Attributes, FunctionCache, Items, attributes_of, globals_of
from .watch import Change, find_module

__all__ = ["HOST_FACTS", "is_lazy_import", "is_state"]

HOST_FACTS = frozenset(
    {"environ", "getenv", "argv", "getpid", "getcwd", "open", "read_text", "read_bytes", "listdir"}
    | {"socket", "gethostname", "getfqdn", "getaddrinfo", "gethostbyname"}
    | {"time", "time_ns", "monotonic", "now", "utcnow", "random", "urandom", "token_hex", "token_bytes"}
    | {"getnode", "uuid1", "uuid4", "uuid6", "uuid7", "uuid8"}
)
"""The names through which a function learns something that differs between hosts or starts."""

_PLAIN = (*SCALARS, frozendict, frozenset, Enum)
_METHODS = (MethodType, BuiltinFunctionType)
_CODE = (type, ModuleType, FunctionType, BuiltinFunctionType, CodeType, re.Pattern, Enum, classmethod, staticmethod, property)


def is_state(change: Change, is_own: Callable[[str], bool]) -> bool:
    """Return True if another host or a later start could behave differently because of a change.

    `is_own` returns True for the name of a module of the user's.
    """
    holder, key, old, new = change
    if type(holder) is FunctionCache:
        return new is not MISSING and _is_plain(key) and _is_host_specific(holder.owner, key, new)
    if type(holder) is Items and (not _is_plain(key) or _is_address(key)):
        return False  # the key is a class, whose entry is a memo, or an object that no other process has
    if type(key) is ref:
        return False  # a weak set only tracks the objects of its callers
    if type(holder) is Attributes and old is MISSING and _is_lazy_attribute(holder.owner, key, new, is_own):
        return False
    if type(holder) is Items and old is MISSING and _is_derived_from_value(holder.parent, key, is_own):
        return False
    if type(holder) is Attributes and _is_empty(old) and _is_empty(new):
        return False
    return not is_lazy_import(change, is_own) and not _is_own_patch(new)


def _is_own_patch(value: object) -> bool:
    """Return True for a function with which the simulator has replaced one of a package."""
    return type(value) is partial and find_module(value.func).startswith("killpoint.sim.interpose.")


def is_lazy_import(change: Change, is_own: Callable[[str], bool]) -> bool:
    """Return True if a change only binds a name to a library's code, to a submodule, or to the target of its `lazy from`."""
    _, key, old, new = change
    if _is_target(old, new):
        return True
    if _is_same_function(old, new):
        return True  # such as `random.choice`, which the simulation replaces
    return key is not new and (type(new) is ModuleType or _is_library_code(new, is_own))


def _is_target(placeholder: object, value: object) -> bool:
    """Return True if `value` is the object that the placeholder of a lazy import stands for."""
    target = find_lazy_target(placeholder)
    if target is None:
        return False
    module, _, name = target.rpartition(".")
    return value is not MISSING and globals_of(sys.modules.get(module)).get(name, MISSING) is value


def _is_same_function(old: Any, new: Any) -> bool:
    """Return True for two methods, and for a method and the function that wraps it."""
    if type(old) in _METHODS and type(new) in _METHODS:
        return True
    return any(type(one) is FunctionType and vars(one).get("__wrapped__") is other for one, other in ((old, new), (new, old)))


def _is_code(value: object) -> bool:
    """Return True for a module, a class, a function, or another result of importing or compiling."""
    return issubclass(type(value), _CODE) or find_module(value) == "typing"


def _is_library_code(value: Any, is_own: Callable[[str], bool]) -> bool:
    """Return True for code that is not the user's, and for a table of it."""
    if type(value) is dict and not all(map(_is_code, value)):
        parts = list(value.values())
    elif type(value) in (dict, tuple, frozenset, list):
        parts = list(value)
    else:
        parts = [value]
    return bool(parts) and all(_is_code(part) and not is_own(find_module(part)) for part in parts)


def _is_empty(value: object) -> bool:
    return value is None or (type(value) in (dict, list, set) and not value)


def _is_plain(value: Any) -> bool:
    """Return True for data that another process could have too."""
    kind = type(value)
    if issubclass(kind, tuple):
        return all(map(_is_plain, tuple.__iter__(value)))
    return kind is object or issubclass(kind, _PLAIN) or find_module(value) in ("uuid", "datetime", "pathlib")


def _is_address(key: Any) -> bool:
    """Return True for a result of `id`, and for a tuple with one."""
    if type(key) is tuple:
        return any(map(_is_address, key))
    return type(key) is int and key >= 2**32 and key % 8 == 0 and any(abs(key - id(near)) < 2**36 for near in (_CODE, Change))


def _is_lazy_attribute(owner: Any, name: str, value: object, is_own: Callable[[str], bool]) -> bool:
    """Return True if a new attribute was computed on first use.  A library's class declares its state, except for its one instance."""
    if issubclass(type(owner), ModuleType):
        return "__getattr__" in globals_of(owner)
    if issubclass(type(owner), type):
        is_singleton = any(base is owner for base in type.__getattribute__(type(value), "__mro__"))
        return not (is_singleton or is_own(find_module(owner)) or is_own(find_module(value)))
    for base in type.__getattribute__(type(owner), "__mro__"):
        if name in attributes_of(base):
            return hasattr(type(attributes_of(base)[name]), "__get__")  # such as `functools.cached_property`
    return False


def _is_derived_from_value(instance: object, key: object, is_own: Callable[[str], bool]) -> bool:
    """Return True if `key` names the hash or a cached property of a library's immutable value, such as a URL.

    A class with slots keeps these in a dictionary of its own.  By hashing its content, it promises that the content never changes.
    """
    members = attributes_of(type(instance))
    hasher = members.get("__hash__")
    if type(key) is not str or type(hasher) is not FunctionType or is_own(find_module(instance)):
        return False
    if key not in members:
        return key.strip("_") == "hash" and key in hasher.__code__.co_consts
    if issubclass(type(members[key]), _CODE):
        return False  # a method or an ordinary property may only read what another method has stored
    parts = gc.get_referents(members[key])
    parts += [value for part in parts if type(part) is dict for value in part.values()]
    functions = [part for part in parts if type(part) is FunctionType]
    return [function.__name__ for function in functions] == [key] and not _reads_host(functions[0], 2)


def _is_host_specific(cache: Any, arguments: object, result: object) -> bool:
    """Return True if a cached function creates a singleton, or reads the environment, the files, the network, the clock or entropy."""
    if _is_library_code(result, lambda _: False):
        return False
    if type(arguments) is tuple and not arguments and not _is_plain(result):
        return True
    return _reads_host(cache.__wrapped__, 2)


def _reads_host(function: object, depth: int) -> bool:
    if type(function) is not FunctionType:
        return False
    names = function.__code__.co_names
    if not HOST_FACTS.isdisjoint(names):
        return True
    return depth > 0 and any(_reads_host(function.__globals__.get(name), depth - 1) for name in names)
