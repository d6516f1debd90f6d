"""Read from a function's source on what an exception that it has raised depends.

A program often reports a timeout with an error of its own.  Such an error depends on nothing but the timeout, whereas a check that runs
after a timeout also looks at the program's state.  Without the source, every answer is False.
"""

from __future__ import annotations

import ast
import linecache
from collections.abc import Iterator
from functools import lru_cache
from inspect import getframeinfo
from types import TracebackType

from ...sim.interpose import current as running
from ...sim.threaded import as_real_thread

__all__ = ["RaiseSite"]

_BRANCHES = (ast.If, ast.Match, ast.For, ast.AsyncFor, ast.While, ast.BoolOp, ast.IfExp)
_SCOPES = (ast.ExceptHandler, ast.FunctionDef, ast.AsyncFunctionDef)


class RaiseSite:
    """The place in the source of one entry of a traceback."""

    def __init__(self, entry: TracebackType) -> None:
        self.frame = entry.tb_frame
        with as_real_thread(), running.outside():  # the source is on the real disk
            position = getframeinfo(entry, context=0).positions
            source = "".join(linecache.getlines(self.frame.f_code.co_filename, self.frame.f_globals))
        self._nodes: list[ast.AST] = []
        """The nodes around the place, the innermost first."""
        if position is not None and position.lineno is not None and position.end_lineno is not None:
            start, end = (position.lineno, position.col_offset or 0), (position.end_lineno, position.end_col_offset or 0)
            self._nodes = list(_descend(_parse(source), start, end))[::-1]

    @property
    def is_await(self) -> bool:
        """Whether the error has arrived through an `await`."""
        return bool(self._nodes) and isinstance(self._nodes[0], ast.Await)

    @property
    def is_raise(self) -> bool:
        """Whether it is a `raise` statement."""
        return bool(self._nodes) and isinstance(self._nodes[0], ast.Raise)

    @property
    def is_in_handler(self) -> bool:
        """Whether it is in an `except` clause.  A `finally` clause also runs without an error."""
        return any(isinstance(node, ast.ExceptHandler) for node in self._nodes)

    @property
    def is_whole_answer_of_handler(self) -> bool:
        """Whether an `except` clause always gets here."""
        for node in self._nodes:
            if isinstance(node, (*_BRANCHES, ast.Assert)):
                return False
            if isinstance(node, _SCOPES):
                return isinstance(node, ast.ExceptHandler) and not self._has_earlier_exit(node)
        return False

    def _has_earlier_exit(self, handler: ast.ExceptHandler) -> bool:
        return any(isinstance(node, ast.Return | ast.Continue | ast.Break) for node in ast.walk(handler))

    def follows_only_from(self, line: int) -> bool:
        """Return True if it directly follows the statement that begins in `line`, and at most tests the results of that statement."""
        statements = [node for node in self._nodes if isinstance(node, ast.stmt)]
        if len(statements) < 2:
            return False
        own, parent = statements[:2]
        used: set[str] = set()
        if isinstance(parent, ast.If):
            own, used = parent, _list_names(parent.test, ast.Load)
        earlier = _find_previous(self._nodes[self._nodes.index(own) + 1], own)
        if isinstance(earlier, ast.With | ast.AsyncWith):
            header: list[ast.AST] = [*earlier.items]
            last_line = earlier.body[0].lineno - 1
        elif isinstance(earlier, ast.Assign):
            header, last_line = [*earlier.targets], earlier.end_lineno or earlier.lineno
        else:
            return False
        if not earlier.lineno <= line <= last_line:
            return False
        if not used:  # only a block that returns unless it is cancelled makes the error depend on the timeout
            return isinstance(earlier, ast.With | ast.AsyncWith) and isinstance(earlier.body[-1], ast.Return)
        return used <= {name for node in header for name in _list_names(node, ast.Store)}


@lru_cache(16)
def _parse(source: str) -> ast.AST:
    try:
        return ast.parse(source)
    except SyntaxError:  # the file has changed since its import
        return ast.parse("")


def _descend(node: ast.AST, start: tuple[int, int], end: tuple[int, int]) -> Iterator[ast.AST]:
    """Yield the nodes below `node` that contain a span, the outermost first."""
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.stmt | ast.expr | ast.ExceptHandler):
            yield from _descend(child, start, end)
        elif (child.lineno, child.col_offset) <= start and end <= (child.end_lineno or 0, child.end_col_offset or 0):
            yield child
            yield from _descend(child, start, end)


def _find_previous(parent: ast.AST, statement: ast.stmt) -> ast.stmt | None:
    for _, block in ast.iter_fields(parent):
        if isinstance(block, list) and statement in block[1:]:
            previous: ast.stmt = block[block.index(statement) - 1]
            return previous
    return None


def _list_names(node: ast.AST, use: type[ast.expr_context]) -> set[str]:
    return {each.id for each in ast.walk(node) if isinstance(each, ast.Name) and isinstance(each.ctx, use)}
