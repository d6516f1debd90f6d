"""Recognize the caches that libraries write by hand, so that the summary does not name them as shared state.

`memo_tables.py` has the dictionaries.  A function may also remember its latest result, as web servers do for the `Date` header:

    if key != _key:
        _result = compute(key)
        _key = key
    return _result

Every caller gets the result for its own key, whichever host called before.  The values alone look like any other state, so this reads the
module's source.  Cost: one parse of each module whose globals have changed.
"""

import ast
import logging
import sys
import warnings
from collections.abc import Iterable
from datetime import timezone
from enum import EnumType, Flag
from functools import cache
from inspect import Signature
from pathlib import Path, PurePath
from types import FunctionType

from .caches import HOST_FACTS
from .holders import SCALARS, Holder, Items, globals_of
from .memo_tables import is_memo_table
from .packages import is_user_path
from .watch import Change, find_module

__all__ = ["is_lazy_compilation", "is_memo", "is_standard_memo"]


_STANDARD_VALUES = (logging.Logger, timezone)
"""Every process gets an equivalent one: each host has its own handlers, and all hosts are in one time zone."""


_STANDARD_TABLES = (("re", "_cache"), ("re", "_cache2"), ("encodings", "_cache"), ("_strptime", "_regex_cache"))


def is_standard_memo(change: Change) -> bool:
    """Return True for a result that the standard library keeps in an enum, a path, a logger, a generic function or a table of its own."""
    holder, key, _, new = change
    name = change.path.rpartition(".")[2]
    if issubclass(type(holder.parent), EnumType) and name == "_value2member_map_":
        return issubclass(type(new), Flag)  # other enums get new members only from the user's `_missing_`
    if issubclass(type(holder.owner), Flag):
        return name == "_inverted_"
    if issubclass(type(holder.owner), PurePath):
        return key is vars(PurePath).get(name)
    if issubclass(type(holder.parent), logging.Logger):
        return name == "_cache"
    if name == "<cache_token>":
        return find_module(holder.parent) == "functools"
    return any(holder.owner is globals_of(sys.modules.get(module)).get(table) for module, table in _STANDARD_TABLES)


def is_lazy_compilation(change: Change) -> bool:
    """Return True for a global that networkx adds when it compiles a function on first use.  Undoing it would break the function."""
    return change.path.startswith("networkx.utils.decorators.argmap")


def is_memo(change: Change) -> bool:
    """Return True if a change in a library only remembers a result that any host would compute for itself."""
    if is_standard_memo(change):
        return True
    holder, key, old, new = change
    module = path = _locate(holder)
    while module and module not in sys.modules:
        module = module.rpartition(".")[0]
    namespace = globals_of(sys.modules.get(module))
    file = namespace.get("__file__")
    if type(file) is not str or is_user_path(file):
        return False
    if type(holder) is Items:
        return type(new) in (*SCALARS, tuple) and _is_table(module, file, path.rpartition(".")[2])
    if type(new) is Signature:  # a wrapper computes it on first use
        return old is None
    if type(new) in _STANDARD_VALUES:
        return old is None or (type(old) is type(new) and old == new)
    return path == module and type(new) in SCALARS and key in _list_memos(file)


def _locate(holder: Holder) -> str:
    """Return a holder's path.  A function's default may have been found through any importer, so look for it in the function's module."""
    if type(holder.parent) is FunctionType:
        for name, value in holder.parent.__globals__.items():
            if value is holder.owner:
                return f"{holder.parent.__module__}.{name}"
    return holder.path


def _parse(file: str) -> ast.Module:
    try:
        with warnings.catch_warnings(action="ignore"):
            return ast.parse(Path(file).read_bytes())
    except OSError, SyntaxError, ValueError:
        return ast.Module([], [])


@cache
def _is_table(module: str, file: str, name: str) -> bool:
    return is_memo_table(_parse(file), globals_of(sys.modules[module]), name)


@cache
def _list_memos(file: str) -> frozenset[str]:
    module = _parse(file)
    functions = [node for node in ast.walk(module) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)]
    memos: set[str] = set()
    for function in functions:
        names = _find_memo(function) if isinstance(function, ast.FunctionDef) else set()
        if names and names.isdisjoint(_list_names(other for other in functions if other is not function)):
            memos |= names
    return frozenset(memos)


def _find_memo(function: ast.FunctionDef) -> set[str]:
    """Return the names of the key and the result, if the function ends with the pattern and does not use them before."""
    match function.body:
        case [*before, ast.If(ast.Compare(ast.Name(left), [ast.NotEq()], [ast.Name(right)]), refresh, []), ast.Return(ast.Name(result))]:
            shared = {name for statement in before if isinstance(statement, ast.Global) for name in statement.names}
        case _:
            return set()
    key, saved = (left, right) if right in shared else (right, left)
    if shared != {saved, result} or not shared.isdisjoint(_list_names(before)):
        return set()
    if f"{saved} = {key}" not in map(ast.unparse, refresh):
        return set()
    parameters = {node.arg for node in ast.walk(function.args) if isinstance(node, ast.arg)}
    other_inputs = (shared | parameters | _list_names(before, ast.Store)) - {key}
    if other_inputs.isdisjoint(_list_names(refresh, ast.Load)) and all(map(_only_computes, refresh)):
        return shared
    return set()


def _only_computes(statement: ast.stmt) -> bool:
    """Return True for an assignment to variables that asks nothing of the host."""
    if not isinstance(statement, ast.Assign):
        return False
    for node in ast.walk(statement):
        match node:
            case ast.Attribute(ctx=ast.Store()) | ast.Subscript(ctx=ast.Store()):
                return False
            case ast.Attribute(attr=name) | ast.Call(func=ast.Name(name)) | ast.Subscript(value=ast.Name(name)) if name in HOST_FACTS:
                return False
    return True


def _list_names(trees: Iterable[ast.AST], use: type[ast.expr_context] = ast.expr_context) -> set[str]:
    return {node.id for tree in trees for node in ast.walk(tree) if isinstance(node, ast.Name) and isinstance(node.ctx, use)}
