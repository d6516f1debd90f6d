"""Rule out that a program starts an app, without running it.

A test that drives one run by hand may count what its programs do, and an unexpected trial run would change the count.  Such a test gets
the trial only if an app is within reach of a program.  A search runs programs many times anyway, and does not use this module.
"""

import gc
from collections.abc import Collection, Iterable
from functools import partial
from types import FunctionType, ModuleType

from ..state.holders import globals_of
from ..state.references import find_globals, is_user_code, list_captured, list_imports, list_named, walk
from ..state.watch import find_module
from .entry import App, app

__all__ = ["can_reach_app"]

_CONTAINERS = ("builtins", "collections", "functools", "types")
_DEPTH = 7
"""The most references to follow.  A wrapper is a few hops from its app, and a longer chain leads into the test's own data."""


def can_reach_app(programs: Iterable[object]) -> bool:
    """Return True if the user's functions, objects and containers lead from a program to an app or to `killpoint.app`."""
    roots = list(programs)
    # The module of a program is followed even if it is installed.
    others = {*_CONTAINERS, *(find_module(program) for program in roots if type(program) is FunctionType)}
    return any(value is app or type(value) is App for value in walk(roots, partial(_list_references, others), _DEPTH))


def _list_references(others: Collection[str], value: object) -> list[object]:
    module = find_module(value)
    if module not in others and not is_user_code(module):
        return []
    if issubclass(type(value), ModuleType):
        return []  # a function selects the attributes that it uses
    if type(value) is not FunctionType:
        return gc.get_referents(value)
    names = list_named(value)
    found = [*find_globals(value, names).values(), *list_imports(value, names)]
    for imported in [each for each in found if type(each) is ModuleType]:
        attributes = {"app": app} if imported.__name__ == "killpoint" else globals_of(imported)  # its names are loaded on first use
        found += map(attributes.get, names)
    return [*found, *list_captured(value)]
