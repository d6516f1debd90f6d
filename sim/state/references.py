"""Walk from functions to the objects that they may use, without running any of the program's code.

A function leads to the variables that it has captured, and to the globals and modules that its code names.  A caller of `walk` chooses the
references of every other object, because one caller must miss nothing and another must add nothing.
"""

import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from math import inf
from types import CodeType, FunctionType

from .holders import SCALARS, globals_of
from .packages import is_user_module

__all__ = ["find_closure", "find_globals", "is_user_code", "list_captured", "list_code", "list_imports", "list_named", "walk"]


def is_user_code(module: str) -> bool:
    """Return True if the classes and functions that name this module are the user's.

    That includes a script, a notebook, and code that was executed without an import.
    """
    if module == "__main__" or is_user_module(module):
        return True
    if module in sys.modules:
        return False
    package = module.partition(".")[0]  # a compiled class may name a module of its package that was never imported
    return globals_of(sys.modules.get(package)).get("__file__") is None or is_user_module(package)


def walk(roots: Iterable[object], list_next: Callable[[object], Iterable[object]], depth: float = inf) -> Iterator[object]:
    """Yield each object that is at most `depth` references from a root, once and the nearest first.  Numbers and strings are left out."""
    seen: dict[int, object] = {}  # it keeps each object alive, so that its address is not reused
    level, distance = list(roots), 0
    while level and distance <= depth:
        following: list[object] = []
        for value in level:
            if type(value) not in SCALARS and id(value) not in seen:
                seen[id(value)] = value
                yield value
                following += list_next(value)
        level, distance = following, distance + 1


def list_code(code: CodeType) -> Iterator[CodeType]:
    """Yield some code, and that of its inner functions and classes."""
    yield code
    for constant in code.co_consts:
        if type(constant) is CodeType:
            yield from list_code(constant)


def list_named(function: FunctionType) -> list[str]:
    """Return the names of the globals, attributes and modules in a function's code, in a fixed order."""
    return list(dict.fromkeys(name for code in list_code(function.__code__) for name in code.co_names))


def find_globals(function: FunctionType, names: Iterable[str]) -> dict[str, object]:
    """Return the function's globals that have one of these names."""
    # pytest's rewritten assertions use modules whose names begin with "@".
    return {name: function.__globals__[name] for name in names if name in function.__globals__ and name.isidentifier()}


def list_imports(function: FunctionType, names: Iterable[str]) -> list[object]:
    """Return the loaded modules that the function could import under one of these names, also by a relative import."""
    prefixes = [""]
    package = function.__globals__.get("__package__")
    while package:
        prefixes.append(f"{package}.")
        package = package.rpartition(".")[0]
    return [sys.modules[prefix + name] for name in names for prefix in prefixes if prefix + name in sys.modules]


def list_captured(function: FunctionType) -> list[object]:
    """Return the containers of a function's closure and defaults.  Each may be None."""
    return [function.__closure__, function.__defaults__, function.__kwdefaults__]


def find_closure(function: FunctionType) -> dict[str, object]:
    """Return the values of the variables that a function shares with an outer one."""
    found = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # it is not assigned yet
            found[name] = cell.cell_contents
    return found
