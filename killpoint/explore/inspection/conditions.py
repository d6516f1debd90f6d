"""Find the `host.sometimes("name", ...)` calls in a scenario's code without running it.

A condition in a branch that no run reaches has never held either, and is the one that a user most needs to hear about.  The search starts
at the programs and operations and follows the functions, classes and modules that they name.  It sees only names that are string literals.
"""

import ast
import inspect
import sys
from collections.abc import Iterator
from functools import partial
from types import CodeType, FunctionType, MethodType, ModuleType
from weakref import WeakKeyDictionary

from ...sim.scenario import Scenario
from ...sim.state.references import find_closure, find_globals, is_user_code, list_code, list_named, walk
from ...sim.state.watch import find_module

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
        constants = [constant for code in list_code(function) for constant in code.co_consts]
        keywords = [keyword for constant in constants if isinstance(constant, tuple) for keyword in constant]
        if name in constants or name in keywords:
            return True
    return False


def _reach_code(scenario: type[Scenario], roots: list[object]) -> Iterator[CodeType]:
    """Yield the code of the system's functions that the roots may call."""
    package = scenario.__module__.partition(".")[0]
    for thing in walk(roots, partial(_find_references, package=package)):
        if isinstance(thing, FunctionType) and _is_under_test(thing, package):
            yield thing.__code__


def _is_under_test(thing: object, package: str) -> bool:
    """Return True for a module, class or function of the user or of a bundled system.  `package` has the scenario."""
    module = find_module(thing)
    top = module.partition(".")[0]
    if top == "killpoint":
        return module.startswith("killpoint.model.")
    if top == package:  # an installed package becomes the user's only when the first run enters its project
        return True
    return module in sys.modules and is_user_code(module)  # each further condition may be a doubt, so unknown code is left out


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
        yield from _find_named_objects(thing, package) if _is_under_test(thing, package) else (getattr(thing, "__wrapped__", None),)
    elif isinstance(thing, type):
        if _is_under_test(thing, package) and not issubclass(thing, Scenario):
            yield from (member for _, member in _list_members(thing))
    elif callable(thing):
        yield type(thing)


def _find_named_objects(function: FunctionType, package: str) -> Iterator[object]:
    names = list_named(function)
    for found in find_globals(function, names).values():
        yield found
        if isinstance(found, ModuleType) and _is_under_test(found, package):
            yield from map(vars(found).get, names)
    yield from (*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values())
    yield from find_closure(function).values()


def _list_members(cls: type) -> Iterator[tuple[str, object]]:
    """Yield a class's attributes.  An overridden method is included only if its replacement uses `super`."""
    hidden: set[str] = set()
    for base in cls.__mro__[:-1]:
        for name, member in vars(base).items():
            if name not in hidden:
                yield name, member
                if not (isinstance(member, FunctionType) and "super" in member.__code__.co_names):
                    hidden.add(name)


def _find_literals(code: CodeType) -> Iterator[str]:
    """Yield the literal names in a function's `sometimes` calls.  A function whose source cannot be read yields none."""
    if not any("sometimes" in each.co_names for each in list_code(code)):
        return
    try:
        # The `if` makes an indented method parse as it is.
        source = inspect.getsource(code)
        tree = ast.parse(f"if True:\n{source}" if source[0].isspace() else source)
    except OSError, SyntaxError:
        return
    for node in ast.walk(tree):
        match node:
            case ast.Call(func=ast.Attribute(attr="sometimes"), args=[ast.Constant(value=str(name)), *_]):
                yield name
