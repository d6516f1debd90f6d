"""Read from a function's source on what an exception that it has raised depends.

A program often reports a timeout with an error of its own.  Such an error depends on nothing but the timeout, whereas a check that runs
after a timeout also looks at the program's state.  Without the source, every answer is False.
"""

import ast
import linecache
import logging
from collections.abc import Iterable, Iterator
from functools import lru_cache
from inspect import getattr_static, getframeinfo
from itertools import pairwise
from types import TracebackType
from typing import TypeGuard

from ...sim.interpose import current as running
from ...sim.threaded import as_real_thread

__all__ = ["RaiseSite", "is_delivered_by_timer"]

_BRANCHES = (ast.If, ast.Match, ast.For, ast.AsyncFor, ast.While, ast.Try, ast.TryStar)
_CATCHING = (ast.Try, ast.TryStar, ast.With, ast.AsyncWith)
_EXITS = (ast.Return, ast.Continue, ast.Break, ast.Raise)
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_STEPS = (ast.Call, ast.Await, ast.Assert)
_SCOPE_FLAGS = ("cancelled_caught", "cancel_called")
_WAITS = ("wait", "wait_for", "acquire")
"""The functions whose result shows only whether their timeout has expired."""


class RaiseSite:
    """The place in the source of one entry of a traceback."""

    def __init__(self, entry: TracebackType) -> None:
        self.frame = entry.tb_frame
        with as_real_thread(), running.outside():  # the source is on the real disk
            position = getframeinfo(entry, context=0).positions
            source = "".join(linecache.getlines(self.frame.f_code.co_filename, self.frame.f_globals))
        self._module = _parse(source)
        self._nodes: list[ast.AST] = []
        """The nodes around the place, the innermost first."""
        if position is not None and position.lineno is not None and position.end_lineno is not None:
            start, end = (position.lineno, position.col_offset or 0), (position.end_lineno, position.end_col_offset or 0)
            self._nodes = list(_descend(self._module, start, end))[::-1]

    @property
    def is_await(self) -> bool:
        """Whether the error has arrived through an `await`."""
        return bool(self._nodes) and isinstance(self._nodes[0], ast.Await)

    @property
    def is_raise(self) -> bool:
        """Whether the error comes from a `raise` statement."""
        return bool(self._nodes) and isinstance(self._nodes[0], ast.Raise)

    @property
    def tests_only_the_error(self) -> bool:
        """Whether every condition of its `except` clause names the caught error, as in `if isinstance(error, TimeoutError)`."""
        handler = next((node for node in self._nodes if isinstance(node, ast.ExceptHandler)), None)
        if handler is None:
            return False
        tests = [node.test for node in ast.walk(handler) if isinstance(node, ast.If)]
        tests += [node.subject for node in ast.walk(handler) if isinstance(node, ast.Match)]
        names = [{node.id for node in ast.walk(test) if isinstance(node, ast.Name)} for test in tests]
        return bool(names) and all(handler.name in each for each in names)

    def raises_class(self, kind: type) -> bool:
        """Return True for a `raise` statement that names this class.  A variable or a factory may choose the error by the state."""
        return bool(self._nodes) and isinstance(self._nodes[0], ast.Raise) and _name_callee(self._nodes[0].exc) == kind.__name__

    def _find_block(self) -> tuple[ast.AST | None, list[ast.stmt]]:
        """Return the node whose body has the statement, and the earlier statements of that body.  Return None if it may not get here."""
        for node, parent in pairwise(self._nodes):
            if isinstance(node, ast.BoolOp | ast.IfExp | ast.Assert):
                break
            if not isinstance(node, ast.stmt):
                continue
            body = getattr(parent, "body", [])
            if node not in body:
                break
            earlier = body[: body.index(node)]
            if _contains(earlier, (*_BRANCHES, *_EXITS)):
                break
            return parent, earlier
        return None, []

    @property
    def is_whole_answer_of_handler(self) -> bool:
        """Whether an `except` clause gets here without any decision."""
        return isinstance(self._find_block()[0], ast.ExceptHandler)

    @property
    def follows_a_call(self) -> bool:
        """Whether its block first runs other code, which may raise another error if the state is sound.  Logging raises none."""
        steps = [node for statement in self._find_block()[1] for node in ast.walk(statement) if isinstance(node, _STEPS)]
        return not all(isinstance(step, ast.Call) and self._only_logs(step.func) for step in steps)

    def _only_logs(self, callee: ast.expr) -> bool:
        if isinstance(callee, ast.Attribute):
            owner = self._look_up(callee.value)
            return owner is logging or issubclass(type(owner), logging.Logger | logging.LoggerAdapter)
        return False

    def _look_up(self, node: ast.expr) -> object:
        """Return the value of a dotted name without running any of the program's code, or else None."""
        if isinstance(node, ast.Attribute):
            return getattr_static(self._look_up(node.value), node.attr, None)
        if isinstance(node, ast.Name):
            return self.frame.f_locals.get(node.id, self.frame.f_globals.get(node.id))
        return None

    @property
    def can_catch(self) -> bool:
        """Whether its function has a statement that may have swallowed an earlier error."""
        functions = [node for node in self._nodes if isinstance(node, _FUNCTIONS)]
        return _contains(functions[:1], _CATCHING)

    @property
    def tests_only_the_timer(self) -> bool:
        """Whether it depends only on a flag that its class sets when it cancels a task, as in `if self.expired: raise Slow`."""
        block, _ = self._find_block()
        if not isinstance(block, ast.If):
            return False
        outer = self._nodes[self._nodes.index(block) + 1]
        if not isinstance(outer, (*_FUNCTIONS, ast.ExceptHandler)):
            return False
        if _contains(outer.body[: outer.body.index(block)], _EXITS):
            return False
        terms = [block.test]
        if isinstance(block.test, ast.BoolOp) and isinstance(block.test.op, ast.And):
            terms = block.test.values
        flags = [term for term in terms if not _compares_with_cancellation(term)]
        return len(flags) == 1 and _is_set_by_timer(flags[0], self._nodes[-1])

    def follows_only_from(self, line: int) -> bool:
        """Return True if it directly follows the timeout that is set in `line`, and at most tests whether that has expired."""
        block, _ = self._find_block()
        if isinstance(block, ast.If):
            earlier = self._find_previous(block)
            if _is_single_with(earlier, line) and _tests_scope(block.test, earlier):
                return True
            if _is_wait(earlier, line) and _tests_result(block.test, earlier):
                return True
        statement = next((node for node in self._nodes if isinstance(node, ast.stmt)), None)
        if statement is None or _contains(self._nodes[: self._nodes.index(statement)], (ast.BoolOp, ast.IfExp)):
            return False
        earlier = self._find_previous(statement)
        return _is_single_with(earlier, line) and isinstance(earlier.body[-1], ast.Return)  # it returns unless it is cancelled

    def _find_previous(self, statement: ast.stmt) -> ast.stmt | None:
        parent = [*self._nodes, self._module][self._nodes.index(statement) + 1]
        for _, block in ast.iter_fields(parent):
            if isinstance(block, list) and statement in block[1:]:
                previous: ast.stmt = block[block.index(statement) - 1]
                return previous
        return None


def is_delivered_by_timer(kind: type, filename: str) -> bool:
    """Return True if a file creates errors of a class only in timeout callbacks, which pass them to any future that still waits."""
    with as_real_thread(), running.outside():
        module = _parse("".join(linecache.getlines(filename)))
    created = [node for node in ast.walk(module) if isinstance(node, ast.Call) and _name_callee(node) == kind.__name__]
    callbacks = [node for node in ast.walk(module) if isinstance(node, ast.FunctionDef) and "timeout" in node.name.lower()]
    delivered = [node for callback in callbacks if _tests_only_futures(callback) for node in _list_delivered(callback)]
    if not any(_name_callee(node) == kind.__name__ for node in delivered):
        return False
    return all(node in delivered for node in created)


def _list_delivered(callback: ast.FunctionDef) -> list[ast.expr]:
    calls = [node for node in ast.walk(callback) if isinstance(node, ast.Call) and _name_callee(node) == "set_exception"]
    return [argument for call in calls for argument in call.args]


def _tests_only_futures(callback: ast.FunctionDef) -> bool:
    for node in ast.walk(callback):
        if isinstance(node, ast.If):
            if _name_callee(_strip_not(node.test)) not in ("done", "cancelled"):
                return False
        elif isinstance(node, (*_BRANCHES, ast.BoolOp, ast.IfExp)):
            return False
    return True


def _compares_with_cancellation(term: ast.expr) -> bool:
    return isinstance(term, ast.Compare) and _name_callee(term.comparators[0]) == "CancelledError"


def _is_set_by_timer(flag: ast.expr, definition: ast.AST) -> bool:
    """Return True if only functions that cancel a task make a flag true, and these do so without any decision."""
    name = ast.unparse(flag)
    setters = [node for node in ast.walk(definition) if isinstance(node, _FUNCTIONS) and _may_set(node, name)]
    return bool(setters) and all(_always_cancels(setter, name) for setter in setters)


def _may_set(function: ast.FunctionDef | ast.AsyncFunctionDef, name: str) -> bool:
    """Return True if a function assigns anything but False or None to a variable."""
    resets: list[ast.expr] = []
    for node in ast.walk(function):
        if isinstance(node, ast.Assign):
            resets += [target for each in node.targets for target, value in _pair_up(each, node.value) if _is_false(value)]
    stores = [node for node in ast.walk(function) if isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Store)]
    return any(ast.unparse(node) == name and node not in resets for node in stores)


def _pair_up(target: ast.expr, value: ast.expr) -> list[tuple[ast.expr, ast.expr]]:
    if isinstance(target, ast.Tuple) and isinstance(value, ast.Tuple):
        return list(zip(target.elts, value.elts, strict=False))
    return [(target, value)]


def _is_false(value: ast.expr) -> bool:
    return isinstance(value, ast.Constant) and not value.value


def _always_cancels(function: ast.FunctionDef | ast.AsyncFunctionDef, flag: str) -> bool:
    if isinstance(function, ast.AsyncFunctionDef) or _contains(function.body, _BRANCHES):
        return False
    if f"{flag} = True" not in map(ast.unparse, function.body):
        return False
    return any(isinstance(node, ast.Call) and _name_callee(node) == "cancel" for node in ast.walk(function))


def _is_single_with(statement: ast.stmt | None, line: int) -> TypeGuard[ast.With | ast.AsyncWith]:
    if not isinstance(statement, ast.With | ast.AsyncWith) or len(statement.items) > 1:
        return False
    return statement.lineno <= line < statement.body[0].lineno


def _tests_scope(test: ast.expr, block: ast.With | ast.AsyncWith) -> bool:
    scope = block.items[0].optional_vars
    if scope is None or any(isinstance(node, ast.Attribute) and node.attr == "cancel" for node in ast.walk(block)):
        return False
    return ast.unparse(test) in [f"{ast.unparse(scope)}.{flag}" for flag in _SCOPE_FLAGS]


def _is_wait(statement: ast.stmt | None, line: int) -> TypeGuard[ast.Assign]:
    if not isinstance(statement, ast.Assign) or not statement.lineno <= line <= (statement.end_lineno or 0):
        return False
    call = statement.value.value if isinstance(statement.value, ast.Await) else statement.value
    return _name_callee(call) in _WAITS


def _tests_result(test: ast.expr, wait: ast.Assign) -> bool:
    target = wait.targets[0]
    if not isinstance(target, ast.Tuple):
        return ast.unparse(test) == f"not {ast.unparse(target)}"
    done, pending = ast.unparse(target.elts[0]), ast.unparse(target.elts[-1])
    if "return_when" in ast.unparse(wait.value):  # tasks are then also pending without a timeout
        return ast.unparse(test) == f"not {done}"
    return ast.unparse(test) in (f"not {done}", pending)


def _strip_not(test: ast.expr) -> ast.expr:
    return test.operand if isinstance(test, ast.UnaryOp) and isinstance(test.op, ast.Not) else test


def _name_callee(node: ast.AST | None) -> str:
    """Return `c` for `c`, `a.b.c` and calls of them, and "" for any other node."""
    if isinstance(node, ast.Call):
        node = node.func
    if isinstance(node, ast.Attribute):
        return node.attr
    return node.id if isinstance(node, ast.Name) else ""


def _contains(nodes: Iterable[ast.AST], kinds: tuple[type[ast.AST], ...]) -> bool:
    return any(isinstance(each, kinds) for node in nodes for each in ast.walk(node))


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
