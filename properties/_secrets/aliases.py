"""Find the variables that a statement fills from a secret's name, or stores under one.

The object between the two may never be in a variable, as in `word = json.load(file)["password"]`.  Then only the source links them.
"""

import ast
from collections.abc import Iterator

from .secret_patterns import is_collection_name, is_secret_name

__all__ = ["list_aliases"]

_LOOKUPS = frozenset({"get", "pop", "getenv", "getattr", "setdefault"})
_CONVERSIONS = frozenset({"str", "bytes", "list", "tuple", "sorted", "iter", "next"})
_UNWRAPPERS = frozenset({"strip", "lstrip", "rstrip", "encode", "decode", "values", "copy"})

Alias = tuple[tuple[str, ...], str]
"""A variable with its attributes, such as `("self", "word")`, and the name of the secret in it."""


def list_aliases(statement: ast.AST) -> Iterator[Alias]:
    """Yield each variable of a statement that holds a secret under another name."""
    for node in ast.walk(statement):
        match node:
            case ast.Assign(targets=targets, value=value):
                for target in targets:
                    yield from _link(target, value)
            case ast.AnnAssign(target=target, value=ast.expr() as value) | ast.NamedExpr(target=target, value=value):
                yield from _link(target, value)
            case ast.keyword(arg=str(name), value=value) if is_secret_name(name) and _read_path(value):
                yield _read_path(value), name
            case ast.Dict(keys=keys, values=values):
                for key, value in zip(keys, values, strict=True):
                    if key is not None and _find_key([key]) and _read_path(value):
                        yield _read_path(value), _find_key([key])


def _link(target: ast.expr, value: ast.expr) -> Iterator[Alias]:
    if isinstance(target, ast.Tuple) and isinstance(value, ast.Tuple):
        for pair in zip(target.elts, value.elts, strict=False):
            yield from _link(*pair)
        return
    for variable, other in ((target, value), (value, target)):
        path, name = _read_path(variable), _find_secret_name(other)
        if path and name:
            yield path, name


def _read_path(node: ast.expr) -> tuple[str, ...]:
    match node:
        case ast.Name(id=name):
            return (name,)
        case ast.Attribute(value=owner, attr=name) if path := _read_path(owner):
            return *path, name
    return ()


def _find_secret_name(node: ast.expr) -> str:
    """Return the secret's name under which an expression finds its value, or ""."""
    parts: list[ast.expr] = []
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name if is_secret_name(name) else ""
        case ast.Subscript(value=owner, slice=key):
            return _find_key([key]) or _find_collection(owner)
        case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name), args=arguments):
            if name in _LOOKUPS and (key_name := _find_key(arguments)):
                return key_name
            if name in _CONVERSIONS:
                parts = arguments[:1]
            elif name in ("get", "pop") and isinstance(node.func, ast.Attribute):
                return _find_collection(node.func.value)
            elif name in _UNWRAPPERS and isinstance(node.func, ast.Attribute):
                parts = [node.func.value]
            elif name.startswith(("get_", "read_", "load_", "fetch_")):
                parts = [node.func]
        case ast.Await(value=value):
            parts = [value]
        case ast.BoolOp(values=values):
            parts = values
        case ast.IfExp(body=body, orelse=other):
            parts = [body, other]
    return next(filter(None, map(_find_secret_name, parts)), "")


def _find_key(keys: list[ast.expr]) -> str:
    names = (key.value for key in keys if isinstance(key, ast.Constant) and isinstance(key.value, str))
    return next(filter(is_secret_name, names), "")


def _find_collection(owner: ast.expr) -> str:
    """Return the name of a collection of secrets.  The fields of a single credential, such as its issuer, are not secrets."""
    name = _find_secret_name(owner)
    return name if is_collection_name(name) else ""
