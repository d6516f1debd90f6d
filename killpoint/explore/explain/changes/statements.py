"""Find the variables that each statement of a source file may change, and the conditions that it tests."""

import ast
import warnings
from collections.abc import Iterator
from functools import cached_property, lru_cache
from typing import Any

from ..recording import MUTATORS
lazy from ....properties._secrets.aliases import list_aliases

__all__ = ["REFLECTION", "Path", "Statement", "index_statements"]

Path = tuple[str, ...]
"""A name and its attributes, such as `("self", "log")`."""

REFLECTION = frozenset({"setattr", "delattr", "__setattr__", "__delattr__", "__dict__", "vars"})
_MUTATING_METHODS = MUTATORS | {"frombytes", "fromlist", "get_nowait", "put", "put_nowait", "subtract", "truncate", "write"}
_MUTATING_FUNCTIONS = frozenset(
    {"heappop", "heappush", "heapify", "heappushpop", "heapreplace", "shuffle", "insort", "insort_left", "insort_right"}
)
_SIMPLE = ast.Assign, ast.AugAssign, ast.AnnAssign, ast.Delete, ast.Expr, ast.Return, ast.Assert
_HEADERS = "test", "target", "iter", "type", "subject"
_BLOCKS = "body", "orelse", "finalbody", "handlers", "cases"


class _Function:
    def __init__(self) -> None:
        self.has_loop = False
        self.outside_loops: list[Statement] = []

    @cached_property
    def lasting(self) -> frozenset[str]:
        """The locals that are bound outside the loops of a function, and so may carry state from one turn to the next."""
        if not self.has_loop:
            return frozenset()
        return frozenset(
            path[0] for statement in self.outside_loops for path, rebinds in statement.targets.items() if rebinds and not path[1:]
        )


class Statement:
    """A simple statement, or the header of a block.  `body` has the lines that run if an `if` holds or an `except` matches."""

    def __init__(self, node: Any, function: _Function) -> None:
        self._node = node
        self.last_line: int = node.end_lineno
        if hasattr(node, "body") or isinstance(node, ast.Match):
            parts = [part for name in _HEADERS if (part := getattr(node, name, None))]
            parts += [part for item in getattr(node, "items", ()) for part in ast.iter_child_nodes(item)]
            self._node = parts[0] if len(parts) == 1 else ast.Tuple(parts, ast.Load())
            self.last_line = max((part.end_lineno for part in parts), default=node.lineno)
        self.parts: list[ast.AST] = [self._node]
        """Its own node, after those of the earlier statements on its line."""
        self.is_plain = isinstance(node, (*_SIMPLE, ast.If))
        self.is_handler = isinstance(node, ast.ExceptHandler)
        self.is_with = isinstance(node, ast.With | ast.AsyncWith)
        self.is_cleanup = False
        """Whether it is in a `finally` block, a handler that raises again or the exit of a context manager, and is not a `raise`."""
        self.function = function
        self.line = node.lineno
        self.returns = isinstance(node, ast.Return) and node.value is not None
        self.body = range(0)
        if isinstance(node, ast.If | ast.ExceptHandler) and node.body[0].lineno > self.last_line:
            self.body = range(node.body[0].lineno, (node.body[-1].end_lineno or 0) + 1)

    @cached_property
    def text(self) -> str:
        """The source on one line."""
        return ast.unparse(self._node)

    @cached_property
    def targets(self) -> dict[Path, bool]:
        """The variables that it may change.  The value is True for an assignment, and False for a change in place."""
        return {path: rebinds for path, rebinds in self._targets.items() if path}

    @cached_property
    def has_unnamed_target(self) -> bool:
        """Whether it may change an object that has no name before it runs, as in `find().term = 1` or a loop on one line."""
        if () in self._targets:
            return True
        has_own_names = len(self.parts) > 1 or any(isinstance(node, ast.comprehension | ast.NamedExpr) for node in self._walk())
        return has_own_names and any(map(_changes_object, self._walk()))

    @cached_property
    def _targets(self) -> dict[Path, bool]:
        found = {}
        for node in self._walk():
            if isinstance(node, ast.Name | ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load):
                path, is_whole = _find_path(node)
                found[path] = is_whole
            elif isinstance(node, ast.Call) and (changed := _find_mutated(node)):
                found.setdefault(_find_path(changed)[0], False)
        return found

    def find_holders(self, attribute: str) -> list[Path]:
        """Return the containers in whose items it mentions an attribute, such as `peers` for `peers[name].term`."""
        paths = [_find_path(node) for node in self._walk() if isinstance(node, ast.Attribute) and node.attr == attribute]
        return [path for path, is_whole in paths if not is_whole and path in self.targets]

    @cached_property
    def operands(self) -> tuple[Path, ...]:
        """The variables that it mentions."""
        return tuple(dict.fromkeys(path for part in self.parts for path in _list_paths(part)))

    @cached_property
    def aliases(self) -> list[tuple[Path, str]]:
        """The variables in which it has a secret under another name, each with the secret's name."""
        return [alias for part in self.parts for alias in list_aliases(part)]

    @cached_property
    def reflected(self) -> list[Path]:
        """The objects whose attributes it may change by name, as `setattr` does."""
        paths = [path[:-1] for path in self.targets if path[1:] and path[-1] == "__dict__"]
        for node in self._walk():
            match node:
                case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name), args=[owner, *_]) if name in REFLECTION:
                    path, is_whole = _find_path(owner)
                    if is_whole:
                        paths.append(path)
        return paths

    def _walk(self) -> Iterator[ast.AST]:
        for part in self.parts:
            yield from ast.walk(part)


def _changes_object(node: ast.AST) -> bool:
    if isinstance(node, ast.Call):
        return _find_mutated(node) is not None
    return isinstance(node, ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load)


def _find_mutated(call: ast.Call) -> ast.expr | None:
    if isinstance(call.func, ast.Attribute) and call.func.attr in _MUTATING_METHODS:
        return call.func.value
    if isinstance(call.func, ast.Attribute) and call.func.attr == "get" and not call.args:  # of a queue, since a mapping needs a key
        return call.func.value
    path, _ = _find_path(call.func)
    if path and path[-1] in _MUTATING_FUNCTIONS and call.args:
        return call.args[0]
    return None


def _find_path(node: ast.AST) -> tuple[Path, bool]:
    """Return the path with which an expression begins, and whether that is the whole expression."""
    match node:
        case ast.Name(id=name):
            return (name,), True
        case ast.Attribute(value=owner, attr=name):
            path, is_whole = _find_path(owner)
            return ((*path, name), True) if is_whole else (path, False)
        case ast.Subscript(value=owner) | ast.Call(func=ast.Attribute(value=owner, attr="get" | "setdefault")):
            return _find_path(owner)[0], False
    return (), False


def _list_paths(node: ast.AST) -> Iterator[Path]:
    path, is_whole = _find_path(node)
    if is_whole:
        yield path
        return
    for child in ast.iter_child_nodes(node):
        yield from _list_paths(child)


@lru_cache(maxsize=256)
def index_statements(source: str) -> dict[int, Statement]:
    """Return the statement on each line.  Return nothing if the source is not valid Python."""
    index: dict[int, Statement] = {}
    try:
        with warnings.catch_warnings(action="ignore"):
            _add_statements(ast.parse(source), _Function(), index, in_loop=False, in_cleanup=False)
    except SyntaxError, ValueError:
        return {}
    return index


def _raises_again(node: Any) -> bool:
    return isinstance(node, ast.ExceptHandler) and isinstance(node.body[-1], ast.Raise) and node.body[-1].exc is None


def _add_statements(node: Any, function: _Function, index: dict[int, Statement], *, in_loop: bool, in_cleanup: bool) -> None:
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        function, in_loop = _Function(), False
        in_cleanup = node.name in ("__exit__", "__aexit__")
    elif isinstance(node, ast.While | ast.For | ast.AsyncFor):
        function.has_loop = in_loop = True
    if isinstance(node, ast.stmt | ast.ExceptHandler):
        statement = Statement(node, function)
        statement.is_cleanup = in_cleanup and not isinstance(node, ast.Raise)
        earlier = index.get(statement.line)
        if earlier is not None:  # statements on one line have one event
            statement.parts = earlier.parts = earlier.parts + statement.parts
        if earlier is None or not earlier.is_handler:
            index.update(dict.fromkeys(range(statement.line, statement.last_line + 1), statement))
        if statement.is_plain and not in_loop:
            function.outside_loops.append(statement)
    for block in _BLOCKS:
        for child in getattr(node, block, ()):
            is_cleanup = in_cleanup or block == "finalbody" or _raises_again(node)
            _add_statements(child, function, index, in_loop=in_loop, in_cleanup=is_cleanup)
