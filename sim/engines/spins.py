"""Name the loops around the place where a host spins.  That place itself is often a harmless function that the loop calls."""

from __future__ import annotations

import ast
import linecache
import warnings
from collections.abc import Iterable
from types import CodeType

from .stacks import list_program_entries
from .waits import Wait

__all__ = ["describe_busy_loops", "describe_loops"]

_SHOWN = 3
"""The most loops that are named.  One look at a stack does not show which of them never ends."""


def describe_loops(places: Iterable[tuple[CodeType, int]]) -> str:
    """Return a line with the loops around the lines of a stack, or "" if there are none.  Both begin with the innermost."""
    loops = [(code, loop) for code, line in dict.fromkeys(places) for loop in _find_loops(code, line)]
    shown = sorted(loops, key=lambda each: not isinstance(each[1], ast.While))[:_SHOWN]  # a `for` loop usually ends
    parts = []
    for code, loop in sorted(shown, key=loops.index):
        header = ast.unparse(loop).partition("\n")[0].removesuffix(":")
        parts.append(f"in the loop `{header}` at {code.co_filename}:{loop.lineno} in {code.co_name}")
    return "; ".join(parts)


def describe_busy_loops(waits: Iterable[Wait], where: str) -> str:
    """Return `describe_loops` for the asyncio tasks that only yield, and for the waiters at `where`, as in `Engine.where`."""
    busy = []
    for wait in waits:
        places = [(entry.frame.f_code, entry.line) for entry in list_program_entries(reversed(wait.frames))]
        if not places:
            continue
        code, line = places[0]
        if wait.frames[-1].f_code.co_name == "__sleep0" or where == f"{code.co_filename}:{line} in {code.co_name}":
            busy += places
    return describe_loops(busy)


def _find_loops(code: CodeType, line: int) -> list[ast.stmt]:
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse("".join(linecache.getlines(code.co_filename)))
    except (SyntaxError, ValueError):  # a template, or a file that has changed
        return []
    loops = [node for node in ast.walk(tree) if isinstance(node, ast.While | ast.For | ast.AsyncFor)]
    return [loop for loop in reversed(loops) if code.co_firstlineno <= loop.lineno <= line <= (loop.end_lineno or 0)]
