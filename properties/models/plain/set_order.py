"""Run a class's code with its sets iterated backwards, to show whether its answers depend on the hash seed.

A process cannot change its seed, and another could not import every class.  So the functions that the class refers to are compiled again
from their source, with a hook around each iterable and each callee.  A function without a source stays as it is.
"""

import ast
import linecache
import threading
import warnings
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import lru_cache, partial
from itertools import chain, islice
from types import BuiltinMethodType, CodeType, FunctionType
from typing import Any

from ..._support.interruption import check_watcher
from .exceptions import is_standard

__all__ = ["iterating_sets", "may_iterate_sets"]

_CONSUMERS = (iter, list, tuple, deque, enumerate, zip, map, filter, min, max, sorted, dict, chain, islice)
_CONSUMING_METHODS = ("join", "extend", "extendleft", "fromkeys")
_SET_NAMES = ("set", "frozenset", "keys", "items")
_ITERABLE, _CALLEE = "<killpoint iterable>", "<killpoint callee>"
"""The constants that stand for the hooks until the code is compiled."""

_is_backwards = ContextVar("is_backwards", default=False)
_lock = threading.RLock()
"""Held while functions have their other code.  That code behaves as before in any other thread."""


def _is_reversed(value: Any) -> bool:
    """Return True for a set to iterate backwards.  The order of numbers does not depend on the seed."""
    return type(value) in (set, frozenset) and _is_backwards.get() and not all(type(item) in (int, bool, float) for item in value)


def _hook_iterable(value: Any) -> Any:
    return [*value][::-1] if _is_reversed(value) else value


def _hook_callee(function: Any) -> Any:
    is_method = type(function) is BuiltinMethodType
    if is_method and function.__name__ == "pop" and _is_reversed(function.__self__):
        return partial(_pop_last, function.__self__)
    if any(function is each for each in _CONSUMERS) or (is_method and function.__name__ in _CONSUMING_METHODS):
        return partial(_consume, function)
    return function


def _pop_last(items: set[Any]) -> Any:
    *_, last = items
    items.remove(last)
    return last


def _consume(function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
    if function in (min, max) and len(arguments) > 1:  # it compares its arguments
        return function(*arguments, **keywords)
    return function(*map(_hook_iterable, arguments), **keywords)


def _wrap(hook: str, node: ast.expr) -> ast.expr:
    call = ast.Call(ast.Attribute(ast.Constant(hook), "__call__", ast.Load()), [node], [])
    return ast.copy_location(call, node)


def _add_hooks(module: ast.Module) -> None:
    for node in list(ast.walk(module)):
        match node:
            case ast.For() | ast.comprehension():
                node.iter = _wrap(_ITERABLE, node.iter)
            case ast.Starred(ctx=ast.Load()) | ast.YieldFrom() | ast.Assign(targets=[ast.Tuple() | ast.List()]):
                node.value = _wrap(_ITERABLE, node.value)
            case ast.Call():
                node.func = _wrap(_CALLEE, node.func)
    ast.fix_missing_locations(module)


def _link_hooks(constant: Any) -> Any:
    if isinstance(constant, CodeType):
        return constant.replace(co_consts=tuple(map(_link_hooks, constant.co_consts)))
    return {_ITERABLE: _hook_iterable, _CALLEE: _hook_callee}.get(constant, constant) if type(constant) is str else constant


def _walk_code(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _walk_code(constant)


def _identify(code: CodeType) -> tuple[object, ...]:
    return code.co_qualname, code.co_firstlineno, code.co_freevars, code.co_argcount


@lru_cache(maxsize=16)
def _compile_file(filename: str, source: str) -> tuple[dict[tuple[object, ...], CodeType], list[int]]:
    """Return the hooked code of a file's functions, and the lines that have a set display or a set comprehension."""
    with suppress(SyntaxError, RecursionError), warnings.catch_warnings(action="ignore"):  # the file may have changed since its import
        module = ast.parse(source)
        _add_hooks(module)
        code = _link_hooks(compile(module, filename, "exec", dont_inherit=True))
        displays = [node.lineno for node in ast.walk(module) if isinstance(node, ast.Set | ast.SetComp)]
        uses = Counter(map(_identify, _walk_code(code)))  # two lambdas in one line cannot be told apart
        return {_identify(each): each for each in _walk_code(code) if uses[_identify(each)] == 1}, displays
    return {}, []


def _list_referents(value: Any) -> list[Any]:
    """Return the objects that a class or a function of the user's refers to."""
    kind: type = type(value)  # `isinstance` would ask a lazy proxy for its class
    if issubclass(kind, type):
        return [] if str(value.__module__).startswith(("builtins", "killpoint.")) else [*value.__bases__, *vars(value).values()]
    if kind in (staticmethod, classmethod):
        return [value.__func__]
    if kind is property:
        return [value.fget]
    if not _is_users(value):
        return []
    found = [value.__globals__.get(name) for code in _walk_code(value.__code__) for name in code.co_names]
    for cell in value.__closure__ or ():
        with suppress(ValueError):  # the variable is not assigned
            found.append(cell.cell_contents)
    return found


def _is_users(value: Any) -> bool:
    if type(value) is not FunctionType:
        return False
    return not str(value.__globals__.get("__name__")).startswith("killpoint.") and not is_standard(value.__code__.co_filename)


@lru_cache(maxsize=64)
def _list_replacements(kind: type) -> list[tuple[FunctionType, CodeType]]:
    """Return the functions of a class with their hooked code, or none if nothing in them can make a set."""
    objects: list[Any] = [kind]
    seen = {id(kind)}
    for value in objects:
        for referent in _list_referents(value):
            if id(referent) not in seen:
                seen.add(id(referent))
                objects.append(referent)
    replacements, has_sets = [], any(type(value) in (set, frozenset) for value in objects)
    for function in filter(_is_users, objects):
        code = function.__code__
        with check_watcher.outside_hosts():
            source = "".join(linecache.getlines(code.co_filename, function.__globals__))
            hooked, displays = _compile_file(code.co_filename, source)
        if _identify(code) in hooked:
            replacements.append((function, hooked[_identify(code)]))
        for part in _walk_code(code):
            has_sets |= any(name in _SET_NAMES for name in part.co_names) or any(line in displays for _, _, line in part.co_lines())
    return replacements if has_sets else []


def may_iterate_sets(kind: type) -> bool:
    """Return True if `iterating_sets` could change the answers of a class.  The first call for a file compiles it."""
    return bool(_list_replacements(kind))


@contextmanager
def iterating_sets(kind: type, *, backwards: bool) -> Iterator[None]:
    """Give a class its hooked code inside the block."""
    replacements = _list_replacements(kind)
    with _lock:
        originals = [(function, function.__code__) for function, _ in replacements]
        token = _is_backwards.set(backwards)
        try:
            for function, code in replacements:
                function.__code__ = code
            yield
        finally:
            for function, code in originals:
                function.__code__ = code
            _is_backwards.reset(token)
