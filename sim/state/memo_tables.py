"""Recognize a dictionary in which a module keeps the results of a pure function, as `functools.cache` would.

    result = _results.get(key)
    if result is None:
        result = compute(key)
        _results[key] = result

The function may also compute the result itself, if the key has all its arguments.
A store or a read-through cache has the same content, so the source decides.  Any other use of the dictionary makes it state.
"""

import ast
import re
from collections.abc import Mapping
from types import ModuleType

from .caches import HOST_FACTS
from .holders import SCALARS

__all__ = ["is_memo_table"]

_PURE_MODULES = ("base64", "functools", "hashlib", "itertools", "math", "operator", "re", "string", "struct")


def is_memo_table(module: ast.Module, namespace: Mapping[str, object], name: str) -> bool:
    """Return True if only one function uses the global or class attribute `name`, and fills it with a pure function of the key."""
    functions = [node for node in ast.walk(module) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
    users = [function for function in functions if any(_get_name(node) == name for node in ast.walk(function))]
    if len(users) != 1:
        return False
    if _caches_itself(users[0], name) and _is_pure(users[0], {**namespace, name: None}):
        return True
    nodes = list(ast.walk(users[0]))
    branches = [node for node in nodes if isinstance(node, ast.If | ast.IfExp)]
    stores = [node for node in nodes if isinstance(node, ast.Subscript) and not isinstance(node.ctx, ast.Load)]
    if len(branches) != 1 or len(stores) != 1 or _get_name(stores[0].value) != name:
        return False
    callee = _find_callee(branches[0], stores[0])
    computes = [function for function in functions if function.name == callee]
    if len(computes) != 1:
        return False
    classes = {node.name for node in ast.walk(module) if isinstance(node, ast.ClassDef) and computes[0] in node.body}
    return _is_pure(computes[0], {key: value for key, value in namespace.items() if key not in classes})


def _get_name(node: ast.AST) -> str | None:
    match node:
        case ast.Name(name) | ast.Attribute(attr=name):
            return name
    return None


def _caches_itself(function: ast.FunctionDef | ast.AsyncFunctionDef, table: str) -> bool:
    """Return True if a function ends by filling in and returning the entry for all its arguments, and has no other use of the table."""
    match function.body:
        case [*before, ast.If(ast.Compare(key, [ast.NotIn()], [ast.Name(tested)]), [*steps, ast.Assign([target], value)], []), last]:
            entry = f"{table}[{ast.unparse(key)}]"
        case _:
            return False
    if (tested, ast.unparse(target), ast.unparse(last)) != (table, entry, f"return {entry}"):
        return False
    if function.col_offset:
        return False  # it could also read an instance, or the variables of an outer function
    if any(_get_name(node) == table for part in (*before, *steps, value) for node in ast.walk(part)):
        return False
    match before:
        case [*_, ast.Assign([ast.Name(variable)], definition)] if variable == ast.unparse(key):
            key = definition
    parts = key.elts if isinstance(key, ast.Tuple) else [key]
    parameters = {node.arg for node in ast.walk(function.args) if isinstance(node, ast.arg)}
    return parameters <= {table, *map(ast.unparse, parts)}


def _find_callee(branch: ast.AST, store: ast.Subscript) -> str | None:
    """Return the name of the function whose result for the key is stored, if the branch does nothing else."""
    match branch:
        case ast.If(_, [ast.Assign(targets, call)], []):
            pass
        case ast.If(_, [ast.Assign([ast.Name(result)], call), ast.Assign(targets, ast.Name(stored))], []) if stored == result:
            pass
        case _:
            return None
    match call:
        case ast.Call(ast.Name(callee) | ast.Attribute(ast.Name("self" | "cls"), callee), [key], []) if store in targets:
            return callee if ast.dump(key) == ast.dump(store.slice) else None
    return None


def _is_pure(function: ast.FunctionDef | ast.AsyncFunctionDef, namespace: Mapping[str, object]) -> bool:
    """Return True if a function uses only its argument, constants, and modules without effects."""
    for node in (node for statement in function.body for node in ast.walk(statement)):
        if _get_name(node) in HOST_FACTS:
            return False
        match node:
            case ast.Global() | ast.Nonlocal() | ast.Import() | ast.ImportFrom() | ast.Attribute(ctx=ast.Store()):
                return False
            case ast.Attribute(ast.Name("self" | "cls"), name) if not name.isupper():
                return False
            case ast.Name(name) if name in namespace and not _is_constant(namespace[name]):
                return False
    return True


def _is_constant(value: object) -> bool:
    if type(value) is ModuleType:
        return value.__name__ in _PURE_MODULES
    if type(value) is type:
        return issubclass(value, tuple)
    return type(value) in (*SCALARS, tuple, frozenset, re.Pattern)
