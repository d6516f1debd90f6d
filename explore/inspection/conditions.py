"""Find the `host.sometimes("name", ...)` calls in a scenario's code without running it.

A condition in a branch that no run reaches has never held either, and is the one that a user most needs to hear about.  The search starts
at the programs and operations and follows the functions, classes and modules that they name.  It sees only names that are string literals.
"""

from __future__ import annotations

import ast
import inspect
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from types import CodeType, FunctionType, MethodType, ModuleType
from weakref import WeakKeyDictionary

from ...sim.base.frames import is_installed, is_program
from ...sim.scenario import Scenario

__all__ = ["declared_conditions", "is_mentioned"]

_found: WeakKeyDictionary[type[Scenario], tuple[str, ...]] = WeakKeyDictionary()


def declared_conditions(scenario: type[Scenario]) -> tuple[str, ...]:
    """Return the sorted names of the conditions that the scenario's code can report.  The result is cached."""
    if scenario not in _found:
        pending: list[object] = [program for _, program in scenario._kp_list_programs()]
        pending += [member for _, member in _list_members(scenario) if inspect.isfunction(member)]
        names = {name for code in _reach_code(scenario, pending) for name in _find_literals(code)}
        _found[scenario] = tuple(sorted(names))
    return _found[scenario]


def is_mentioned(scenario: type[Scenario], name: str) -> bool:
    """Return True if the code of a scenario's programs has `name` as a string or as the keyword of an argument."""
    for function in _reach_code(scenario, [program for _, program in scenario._kp_list_programs()]):
        constants = [constant for code in _with_nested(function) for constant in code.co_consts]
        keywords = [keyword for constant in constants if isinstance(constant, tuple) for keyword in constant]
        if name in constants or name in keywords:
            return True
    return False


def _reach_code(scenario: type[Scenario], pending: list[object]) -> Iterator[CodeType]:
    """Yield the code of the user's functions that the `pending` objects may call."""
    package = scenario.__module__.partition(".")[0]
    seen: dict[int, object] = {}
    while pending:
        thing = pending.pop()
        if id(thing) not in seen:
            seen[id(thing)] = thing
            if isinstance(thing, FunctionType) and _is_users(thing, package):
                yield thing.__code__
            pending += _find_references(thing, package)


def _is_users(thing: object, package: str) -> bool:
    """Return True for a module, class or function of the scenario's own package, or of any code that is not an installed library."""
    name = thing.__name__ if isinstance(thing, ModuleType) else getattr(thing, "__module__", None) or ""
    file = getattr(sys.modules.get(name), "__file__", None) or ""
    if name.partition(".")[0] == "killpoint":
        return name.startswith("killpoint.model.")
    return name.partition(".")[0] == package or (bool(file) and is_program(file) and not is_installed(file))


def _find_references(thing: object, package: str) -> Iterator[object]:
    """Yield the objects that `thing` may call."""
    if isinstance(thing, partial):
        yield from (thing.func, *thing.args, *thing.keywords.values())
    elif isinstance(thing, MethodType):
        yield from (thing.__func__, type(thing.__self__))
    elif isinstance(thing, staticmethod | classmethod):
        yield thing.__func__
    elif isinstance(thing, property):
        yield thing.fget
    elif isinstance(thing, FunctionType):
        yield from _find_named_objects(thing, package) if _is_users(thing, package) else (getattr(thing, "__wrapped__", None),)
    elif isinstance(thing, type):
        if _is_users(thing, package) and not issubclass(thing, Scenario):
            yield from (member for _, member in _list_members(thing))
    elif callable(thing):
        yield type(thing)


def _find_named_objects(function: FunctionType, package: str) -> Iterator[object]:
    names = [name for code in _with_nested(function.__code__) for name in code.co_names]
    for name in names:
        found = function.__globals__.get(name)
        yield found
        if isinstance(found, ModuleType) and _is_users(found, package):
            yield from (vars(found).get(attribute) for attribute in names)
    yield from (*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values())
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # the variable is not assigned yet
            yield cell.cell_contents


def _list_members(cls: type) -> Iterator[tuple[str, object]]:
    """Yield a class's attributes.  An overridden method is included only if its replacement uses `super`."""
    hidden: set[str] = set()
    for base in cls.__mro__[:-1]:
        for name, member in vars(base).items():
            if name not in hidden:
                yield name, member
                if not (isinstance(member, FunctionType) and "super" in member.__code__.co_names):
                    hidden.add(name)


def _with_nested(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _with_nested(constant)


def _find_literals(code: CodeType) -> Iterator[str]:
    """Yield the literal names in a function's `sometimes` calls.  A function whose source cannot be read yields none."""
    if not any("sometimes" in each.co_names for each in _with_nested(code)):
        return
    try:
        # The `if` makes an indented method parse as it is.
        source = inspect.getsource(code)
        tree = ast.parse(f"if True:\n{source}" if source[0].isspace() else source)
    except (OSError, SyntaxError):
        return
    for node in ast.walk(tree):
        match node:
            case ast.Call(func=ast.Attribute(attr="sometimes"), args=[ast.Constant(value=str(name)), *_]):
                yield name
