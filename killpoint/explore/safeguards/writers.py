"""Recognize the calls that make data durable: syncs, a library's commits, and the program's small functions that end in a sync."""

import ast
import re
from collections import Counter
from collections.abc import Mapping

__all__ = ["Function", "Writers", "find_call", "is_sync", "name_callee"]

Function = ast.FunctionDef | ast.AsyncFunctionDef

_SYNCS = frozenset({"fsync", "fdatasync", "fsync_directory", "sync"})
_LIBRARY_WRITES = frozenset({"commit", "flush", "save", "asave"})
_CONTAINER_METHODS = frozenset({*dir(list), *dir(dict), *dir(set), "appendleft", "popleft"})
_FILE_METHODS = frozenset({"write", "close", "truncate", "rename", "replace"})
_STREAM = re.compile(r"std(out|err)|wfile|handler|logg(er|ing)")
_MOST_STATEMENTS = 8
"""A longer function does more than write."""


def name_callee(node: ast.AST) -> str | None:
    """Return the last name of the function that a statement or an expression calls, or None."""
    call = find_call(node)
    return None if call is None else getattr(call.func, "attr", None) or getattr(call.func, "id", None)


def find_call(node: ast.AST) -> ast.Call | None:
    """Return the call that a statement or an expression consists of, or None."""
    while isinstance(node, ast.Expr | ast.Await):
        node = node.value
    return node if isinstance(node, ast.Call) else None


def is_sync(node: ast.Expr) -> bool:
    """Return True if a statement syncs a file, directly or in a worker thread."""
    call = find_call(node)
    if call is not None and name_callee(call) in ("to_thread", "run_sync", "run_in_executor"):
        return any(getattr(argument, "attr", None) in _SYNCS for argument in call.args)
    return name_callee(node) in _SYNCS


class Writers:
    """The functions of a program that write durably, by name.  `calls` counts the statements that call each.

    Args:
        functions: Each function, with the name of its class or module.
    """

    def __init__(self, functions: Mapping[Function, str]) -> None:
        self._owners = {(owner.lower(), function.name) for function, owner in functions.items()}
        self._defined = {function.name for function in functions}
        self._names: set[str] = set()
        self._impure: set[str] = set()
        small = [function for function in functions if _is_small(function)]
        known = None
        while known != (len(self._names), len(self._impure)):
            known = len(self._names), len(self._impure)
            for function in small:
                self._classify(function)
        statements = [node for function in functions for node in ast.walk(function) if isinstance(node, ast.Expr)]
        calls = [node for node in statements if self.is_writer_call(node)]
        self.calls = Counter(name_callee(node) for node in calls if "super()." not in ast.unparse(node))  # an override is the same call

    def _classify(self, function: Function) -> None:
        statements = [node for node in ast.walk(function) if isinstance(node, ast.Expr)]
        if not any(is_sync(node) or self.is_writer_call(node) for node in statements):
            return
        self._names.add(function.name)
        stores = any(isinstance(node, ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load) for node in ast.walk(function))
        if stores or any(map(self._changes_memory, statements)):
            self._impure.add(function.name)

    def _changes_memory(self, node: ast.Expr) -> bool:
        name = name_callee(node)
        if self.is_writer_call(node):
            return name in self._impure
        text = ast.unparse(node)
        if text.startswith(("await ", "os.", "shutil.")):  # a disk's `append` or `remove`, and not a list's
            return text.startswith(f"await self.{name}(") and name in self._defined
        return name in _CONTAINER_METHODS or text.startswith(f"self.{name}(")

    def is_writer_call(self, node: ast.Expr) -> bool:
        """Return True if a statement calls one of the writers."""
        call, name = find_call(node), name_callee(node)
        if call is None or name not in self._names:
            return False
        if not isinstance(call.func, ast.Attribute) or name not in _CONTAINER_METHODS | _FILE_METHODS:
            return True
        # Lists and files have this method too, so the receiver must be named after the writer's class or module.
        receiver = ast.unparse(call.func.value).rpartition(".")[2].strip("_").lower()
        is_owner = any(owner.endswith(receiver) for owner, method in self._owners if method == name and len(receiver) > 1)
        return receiver == "self" or is_owner or (isinstance(node.value, ast.Await) and name in _CONTAINER_METHODS and receiver != "disk")

    def is_library_write(self, node: ast.Expr) -> bool:
        """Return True for a statement such as `db.commit()`, `row.save()` or `file.flush()`."""
        call, name = find_call(node), name_callee(node)
        if call is None or name not in _LIBRARY_WRITES or not isinstance(call.func, ast.Attribute):
            return False
        receiver = ast.unparse(call.func.value)
        if receiver == "self" and name in self._defined:  # such as the commit of a log entry
            return False
        return not _STREAM.search(receiver)

    def is_pure(self, name: str | None) -> bool:
        """Return True if a writer changes nothing but the disk."""
        return name not in self._impure

    def is_movable(self, node: ast.Expr) -> bool:
        """Return True for a write that can come later without changing the host's memory."""
        if self.is_writer_call(node) and not is_sync(node):
            return self.is_pure(name_callee(node))
        return is_sync(node) or self.is_library_write(node)

    def is_wrapper(self, scope: ast.AST) -> bool:
        """Return True for a writer of one statement that other statements call."""
        if not isinstance(scope, Function) or not self.calls[scope.name]:
            return False
        return len(scope.body) - bool(ast.get_docstring(scope)) == 1 and isinstance(scope.body[-1], ast.Expr)


def _is_small(function: Function) -> bool:
    if len(function.body) > _MOST_STATEMENTS:
        return False
    return not any(isinstance(node, ast.While) or name_callee(node) in ("reply", "send", "sendall") for node in ast.walk(function))
