"""Give each incarnation its own value of the globals that a shared module replaces after a fork.

With `os.register_at_fork(after_in_child=reset)`, a module declares that what `reset` assigns belongs to one process, and how to create it.
A change of such a global is no reason to execute its whole package at each start.  The source only shows the candidates.  A global is
renewed only if the handler is seen to recreate the value that the import has left.
"""

import ast
import gc
import linecache
import sys
from collections import Counter
from collections.abc import Iterator
from functools import lru_cache
from importlib import import_module
from types import FunctionType
from typing import Any

from ..interpose import current as running
from ..state.holders import SCALARS
from ..threaded.context import as_real_thread
from .imports import Swap

__all__ = ["list_renewable", "renew_fork_globals"]


def list_renewable(namespace: dict[str, Any]) -> list[str]:
    """Return the globals of a newly imported module for which its fork handlers create equal values."""
    if "os" not in namespace:
        return []
    return [name for _, name, value in _create_values(namespace) if _is_copy(namespace[name], value, set())]


def _is_copy(old: object, new: object, seen: set[int]) -> bool:
    """Return True if two objects have equal content, and no other object refers to a part of the old one."""
    if old is new or id(old) in seen:
        return True
    if type(old) is not type(new) or type(old) in SCALARS:
        return type(old) is type(new) and old == new
    seen.add(id(old))
    old_parts, new_parts = _list_parts(old), _list_parts(new)
    if len(old_parts) != len(new_parts):
        return False
    for place in range(len(old_parts)):  # a variable for a part would count as a reference
        is_shared = sys.getrefcount(old_parts[place]) != sys.getrefcount(new_parts[place])
        if (is_shared and type(old_parts[place]) not in SCALARS) or not _is_copy(old_parts[place], new_parts[place], seen):
            return False
    return True


def _list_parts(value: object) -> list[object]:
    return [*gc.get_referents(value), *(value if type(value) is dict else ())]  # the collector skips the keys that are strings


def _find_handlers(namespace: dict[str, Any]) -> dict[str, FunctionType]:
    """Return the globals that a module's fork handlers create as its import does, each with its handler."""
    with as_real_thread(), running.outside():
        source = "".join(linecache.getlines(str(namespace.get("__file__"))))
        handlers = _read_handlers(source) if "register_at_fork" in source else {}
    return {name: namespace[handler] for name, handler in handlers.items() if type(namespace.get(handler)) is FunctionType}


@lru_cache(maxsize=32)
def _read_handlers(source: str) -> dict[str, str]:
    """Return the name of the handler of each such global.  Any other form of module is reloaded, which is slower but always right."""
    try:
        tree = ast.parse(source)
    except SyntaxError:  # the file has changed since its import
        return {}
    at_import = list(_walk_import(tree))
    mentions = Counter(node.id for node in at_import if isinstance(node, ast.Name))
    # A second mention could keep a part of the object under another name.
    initial = {(name, value) for name, value in filter(None, map(_read_assignment, tree.body)) if mentions[name] == 1}
    registered = {ast.unparse(node) for node in at_import if isinstance(node, ast.Call)}
    found: dict[str, str] = {}
    for function in tree.body:
        if isinstance(function, ast.FunctionDef) and f"os.register_at_fork(after_in_child={function.name})" in registered:
            declared = {name for node in function.body if isinstance(node, ast.Global) for name in node.names}
            body = function.body[1:] if ast.get_docstring(function) else function.body
            assigned = [_read_assignment(node) for node in body if not isinstance(node, ast.Global)]
            if initial.issuperset(assigned) and declared == {each[0] for each in assigned if each}:
                found |= dict.fromkeys(sorted(declared), function.name)
    return found


def _walk_import(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes outside the bodies of functions."""
    yield node
    body = node.body if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) else ()
    for child in ast.iter_child_nodes(node):
        if child not in body:
            yield from _walk_import(child)


def _read_assignment(node: ast.AST) -> tuple[str, str] | None:
    match node:
        case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
            return name, ast.dump(value)
    return None


def renew_fork_globals(module: str) -> list[Swap]:
    """Return new values for one incarnation, and leave the module as it was.  A module that is missing has none."""
    try:
        with as_real_thread(), running.outside():
            namespace = vars(import_module(module))
    except ImportError:  # another version of the package
        return []
    return _create_values(namespace)


def _create_values(namespace: dict[str, Any]) -> list[Swap]:
    handlers = _find_handlers(namespace)
    before = {name: namespace[name] for name in handlers}
    try:
        for handler in dict.fromkeys(handlers.values()):
            handler()
        return [(namespace, name, namespace[name]) for name in handlers]
    finally:
        namespace.update(before)
