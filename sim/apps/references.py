"""Rule out that a program starts an app, without running it.

A test that drives one run by hand may count what its programs do, and an unexpected trial run would change the count.  Such a test gets
the trial only if an app is within reach of a program.  A search runs programs many times anyway, and does not use this module.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterable, Iterator
from types import CodeType, FunctionType, ModuleType

from ..state.holders import SCALARS, globals_of
from ..state.packages import is_user_module
from ..state.watch import find_module
from .entry import App, app

__all__ = ["can_reach_app"]

_CONTAINERS = ("builtins", "collections", "functools", "types")
_DEPTH = 8
"""The most references to follow.  A wrapper is a few hops from its app, and a longer chain leads into the test's own data."""


def can_reach_app(programs: Iterable[object]) -> bool:
    """Return True if the user's functions, objects and containers lead from a program to an app or to `killpoint.app`."""
    level = list(programs)
    modules = {*_CONTAINERS, *(find_module(program) for program in level if type(program) is FunctionType)}
    seen: dict[int, object] = {}
    for _ in range(_DEPTH):
        if any(value is app or type(value) is App for value in level):
            return True
        new = {id(value): value for value in level if type(value) not in SCALARS and id(value) not in seen}
        seen |= new
        level = []
        for value in new.values():
            module = find_module(value)
            if module in modules or is_user_module(module):
                level += _list_references(value)
    return False


def _list_references(value: object) -> list[object]:
    if issubclass(type(value), ModuleType):
        return []  # a function selects the attributes that it uses
    if type(value) is not FunctionType:
        return gc.get_referents(value)
    names = list(_list_names(value.__code__))
    found = [value.__globals__.get(name, sys.modules.get(name)) for name in names]
    for module in [each for each in found if type(each) is ModuleType]:
        attributes = {"app": app} if module.__name__ == "killpoint" else globals_of(module)  # its names are loaded on first use
        found += map(attributes.get, names)
    return [*found, value.__closure__, value.__defaults__, value.__kwdefaults__]


def _list_names(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _list_names(constant)
