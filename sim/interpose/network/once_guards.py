"""Recognize a call that a program makes once for all hosts and runs, because state that they share remembers it.

Such a call is in a cached function, or under an `if` that tests a variable which the guarded statements or their callees change.
No other process repeats the call, so its effect has to be shared as well.

This guess applies only without `shared_tls_loads`.  It stays as it is for released programs.
"""

from __future__ import annotations

import ast
import linecache
from collections.abc import Iterator, Sequence
from functools import cache
from types import CodeType, FrameType

from ...base.frames import is_installed, is_program, walk_host_frames
from ...threaded.context import as_real_thread
from .. import current as running
from .holders import is_only_holder

__all__ = ["runs_once"]

_CACHES = ("cache", "lru_cache", "cached_property", "cached")
_MUTATORS = ("add", "append", "extend", "update", "set", "setdefault")

_Scalar = bool | int | float | str | bytes | None
_Function = ast.FunctionDef | ast.AsyncFunctionDef


def runs_once(caller: FrameType, subject: object, *, is_app: bool) -> bool:
    """Return True if shared state keeps other processes from repeating a call on `subject`.  The modules of an app are not shared."""
    frames = [frame for frame in walk_host_frames(caller) if is_program(frame.f_code.co_filename)]
    for depth, frame in enumerate(frames):
        code = frame.f_code
        if is_app and not is_installed(code.co_filename):
            continue
        if code.co_name == "<module>" and not is_app and frame is not frames[-1]:  # the host imports a shared module
            return True
        guards = [*_list_guards(code.co_filename, code, frame.f_lineno)]
        for callee in frames[:depth]:
            guards += _list_callee_flags(frame, callee)
        if any(_is_shared(name, frame, frames, subject) for name in guards):
            return True
    return False


def _is_shared(name: str, frame: FrameType, frames: Sequence[FrameType], subject: object) -> bool:
    """Return True unless a variable of `frame` belongs to the running process."""
    code = frame.f_code
    if name in code.co_freevars or name == code.co_name:
        outer = [each.f_code for each in frames if code.co_qualname.startswith(f"{each.f_code.co_qualname}.<locals>")]
        return not any(name in (*each.co_varnames, *each.co_cellvars) for each in outer)
    if name not in (*code.co_varnames, *code.co_cellvars):
        return True
    value = frame.f_locals.get(name)
    if isinstance(value, _Scalar):
        return False
    shared = [other for each in frames for other in each.f_globals.values()]
    if isinstance(value, type) or any(value is other for other in shared):
        return True
    return is_only_holder(value, subject, [*shared, *_list_captured(frames)])


def _list_captured(frames: Sequence[FrameType]) -> list[object]:
    return [frame.f_locals.get(name) for frame in frames for name in frame.f_code.co_freevars]


@cache
def _list_guards(filename: str, code: CodeType, line: int) -> tuple[str, ...]:
    """Return the variables that remember that a line has run.  A cached function is such a variable itself."""
    function = _find_function(filename, code, line)
    return () if function is None else (*_list_caches(function), *_list_flags(function, line))


@cache
def _find_function(filename: str, code: CodeType, line: int) -> _Function | None:
    with as_real_thread(), running.outside():
        source = "".join(linecache.getlines(filename))
    try:
        tree = ast.parse(source)
    except (SyntaxError, ValueError):  # the file has changed since its import
        return None
    for node in ast.walk(tree):
        if isinstance(node, _Function) and node.name == code.co_name and _contains([node], line):
            return node
    return None


def _list_caches(function: _Function) -> Iterator[str]:
    for decorator in function.decorator_list:
        called = decorator.func if isinstance(decorator, ast.Call) else decorator
        if ast.unparse(called).rpartition(".")[2] in _CACHES:
            is_method = [each.arg for each in function.args.args[:1]] == ["self"]
            yield "self" if is_method else function.name


def _list_flags(function: _Function, line: int) -> Iterator[str]:
    for test, guarded in _list_branches(function):
        if _contains(guarded, line):
            inside = [name for statement in guarded for name in _list_changed(statement)]
            everywhere = list(_list_changed(function))
            for name in _list_read(test):
                if _uses_other_keys(name, test, guarded):
                    continue
                if name in inside and inside.count(name) == everywhere.count(name):  # otherwise the function resets its flag
                    yield name.partition(".")[0]


def _list_callee_flags(frame: FrameType, callee: FrameType) -> Iterator[str]:
    """Yield the variables that a frame has tested before its running call, and that a function inside that call sets."""
    outer, inner = (_find_function(each.f_code.co_filename, each.f_code, each.f_lineno) for each in (frame, callee))
    if outer is None or inner is None:
        return
    for name, changed in _pair_flags(outer, frame.f_lineno, inner):
        if _is_same_variable(name, frame, changed, callee):
            yield name


@cache
def _pair_flags(outer: _Function, line: int, inner: _Function) -> list[tuple[str, str]]:
    """Return each variable that `outer` tests before a line, with each that `inner` changes once at the same attribute."""
    changes = list(_list_changed(inner))
    flags = [each.partition(".") for each in changes if changes.count(each) == 1 and each != "self"]
    tests = [test for test, guarded in _list_branches(outer) if _contains(guarded, line)]
    pairs = []
    for test in tests:
        for name in _list_read(test):
            if name in _list_changed(outer) or _uses_other_keys(name, test, inner.body):
                continue
            variable, _, attribute = name.partition(".")
            pairs += [(variable, owner) for owner, _, changed in flags if changed == attribute]
    return pairs


def _is_same_variable(name: str, frame: FrameType, other: str, callee: FrameType) -> bool:
    value = frame.f_locals.get(name, frame.f_globals.get(name))
    if value is not callee.f_locals.get(other, callee.f_globals.get(other)):
        return False
    if isinstance(value, _Scalar):  # unrelated variables can have the same one
        return name == other and other not in (*callee.f_code.co_varnames, *callee.f_code.co_cellvars)
    return True


def _uses_other_keys(name: str, test: ast.expr, guarded: Sequence[ast.stmt]) -> bool:
    """Return True if a condition tests only literal keys of a dictionary that its branch does not mention."""
    keys = []
    for node in ast.walk(test):
        match node:
            case ast.Subscript(owner, key) | ast.Call(ast.Attribute(owner, "get"), [key, *_]) if ast.unparse(owner) == name:
                if not isinstance(key, ast.Constant):
                    return False
                keys.append(str(key.value))
    if len(keys) < list(_list_read(test)).count(name):  # another use, such as `"loaded" in state`
        return False
    branch = "\n".join(map(ast.unparse, guarded))
    return not any(key in branch for key in keys)


def _list_branches(function: ast.AST) -> Iterator[tuple[ast.expr, Sequence[ast.stmt]]]:
    """Yield each condition with the statements that depend on it, including those after an early return."""
    for node in ast.walk(function):
        body = getattr(node, "body", None)
        if isinstance(node, ast.If):
            yield node.test, node.body
            yield node.test, node.orelse
        if isinstance(body, list):
            for position, statement in enumerate(body):
                if isinstance(statement, ast.If) and isinstance(statement.body[-1], ast.Return):
                    yield statement.test, body[position + 1 :]


def _contains(statements: Sequence[ast.stmt], line: int) -> bool:
    return any(each.lineno <= line <= (each.end_lineno or 0) for each in statements)


def _list_read(test: ast.expr) -> Iterator[str]:
    for node in ast.walk(test):
        match node:
            case ast.Name() | ast.Attribute():
                yield ast.unparse(node)
            case ast.Call(ast.Name("getattr" | "hasattr"), [owner, ast.Constant(str(name)), *_]):
                yield f"{ast.unparse(owner)}.{name}"


def _list_changed(statement: ast.stmt) -> Iterator[str]:
    for node in ast.walk(statement):
        match node:
            case ast.Name(ctx=ast.Store()) | ast.Attribute(ctx=ast.Store()):
                yield ast.unparse(node)
            case ast.Subscript(owner, ctx=ast.Store()):
                yield ast.unparse(owner)
            case ast.Call(ast.Attribute(owner, method)) if method in _MUTATORS:
                yield ast.unparse(owner)
