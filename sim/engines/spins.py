"""Name the loops around the place where a host spins.  That place itself is often a harmless function that the loop calls."""

import ast
import linecache
import warnings
from collections.abc import Iterable

from .stacks import list_program_entries
from .waits import Wait

__all__ = ["describe_busy_loops", "describe_loops"]

_SHOWN = 3
"""The most loops that are named.  One look at a stack does not show which of them never ends."""


def describe_loops(places: Iterable[tuple[str, int, str]]) -> str:
    """Return a line with the loops around each file, line and function of a stack, or "".  Both begin with the innermost."""
    loops = [(place, loop) for place in dict.fromkeys(places) for loop in _find_loops(*place)]
    shown = sorted(loops, key=lambda each: not isinstance(each[1], ast.While))[:_SHOWN]  # a `for` loop usually ends
    parts = []
    for (file, _, function), loop in sorted(shown, key=loops.index):
        header = ast.unparse(loop).partition("\n")[0].removesuffix(":")
        parts.append(f"in the loop `{header}` at {file}:{loop.lineno} in {function}")
    return "; ".join(dict.fromkeys(parts))


def describe_busy_loops(waits: Iterable[Wait], where: str) -> str:
    """Return `describe_loops` for the asyncio tasks that only yield, and for the waiters at `where`, as in `Engine.where`."""
    busy = []
    for wait in waits:
        entries = list_program_entries(reversed(wait.frames))
        places = [(entry.frame.f_code.co_filename, entry.line, entry.frame.f_code.co_name) for entry in entries]
        if not places:
            continue
        file, line, function = places[0]
        if wait.frames[-1].f_code.co_name == "__sleep0" or where == f"{file}:{line} in {function}":
            busy += places
    return describe_loops(busy)


def _find_loops(file: str, line: int, function: str) -> list[ast.stmt]:
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse("".join(linecache.getlines(file)))
    except SyntaxError, ValueError:  # a template, or a file that has changed
        return []
    around = [node for node in ast.walk(tree) if isinstance(node, ast.stmt) and node.lineno <= line <= (node.end_lineno or 0)]
    loops: list[ast.stmt] = []
    for node in reversed(around):
        if getattr(node, "name", None) == function:
            return loops
        if isinstance(node, ast.While | ast.For | ast.AsyncFor):
            loops.append(node)
    return loops if function == "<module>" else []  # a lambda or a comprehension has no statements
