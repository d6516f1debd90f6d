"""Warn when a key that a host derived from the seed outlives its run.

A key has outlived its run if a module or the scenario's class leads to it.  Paths through Killpoint's own objects do not count, because
those hold the history and the dead hosts.

This is a Python warning and not a doubt, because a cache is filled by the first run of a process, whose record is often discarded.
"""

import gc
import sys
import warnings
from collections import Counter
from types import FrameType

from ..base.frames import is_program

__all__ = ["KeyWatch"]

_Line = tuple[str, int]

_MESSAGE = (
    "a seeded key outlives its run: a host generated it here, and a cache or a variable still holds it.  "
    "Anyone who knows the seed can compute it.  Keep the key in the host's own state, or clear the cache before other code uses it"
)

_reported: set[_Line] = set()
"""The lines that have had their warning.  Python's own registry forgets them in each run."""

_held_runs: Counter[_Line] = Counter()
"""For each line, the runs at whose end something still referred to one of its keys."""


class KeyWatch:
    """The seeded keys of one run, each with the source line that generated it."""

    def __init__(self) -> None:
        self._keys: list[tuple[object, _Line]] = []

    def add(self, key: object) -> None:
        """Watch a key that the running host has just generated."""
        frame = sys._getframe(1)
        while frame.f_back is not None and not _is_caller(frame):
            frame = frame.f_back
        self._keys.append((key, (frame.f_code.co_filename, frame.f_lineno)))

    def warn_of_survivors(self, scenario: type) -> None:
        """Warn once for each line whose key has outlived the closed run, and forget all keys."""
        held = [(key, line) for key, line in _list_held(self._keys) if line not in _reported]
        self._keys.clear()
        _held_runs.update({line for _, line in held})
        # A history may hold a key in every run, and a search of the heap costs many runs.  So the interval doubles.
        if not any(_held_runs[line].bit_count() == 1 for _, line in held):
            return
        reachable = _find_reachable(scenario)
        for key, line in held:
            if id(key) in reachable and line not in _reported:
                _reported.add(line)
                _warn(line)


def _is_caller(frame: FrameType) -> bool:
    return is_program(frame.f_code.co_filename) and not frame.f_globals.get("__name__", "").startswith("cryptography.")


def _list_held(keys: list[tuple[object, _Line]]) -> list[tuple[object, _Line]]:
    """Return the entries whose keys have other references.  Keys allow no weak references."""
    unheld = (object(),)
    least = sys.getrefcount(unheld[0])  # the interpreter's own references depend on its version
    return [entry for entry in keys if sys.getrefcount(entry[0]) > least]


def _find_reachable(scenario: type) -> set[int]:
    """Return the addresses of the objects that code outside Killpoint can reach."""
    ours = ("killpoint.", "_killpoint_pytest")
    seen = {id(vars(module)) for name, module in list(sys.modules.items()) if module is not None and name.startswith(ours)}
    is_entered = {id(FrameType): False}  # the traceback of a failure holds a host's local variables
    pending: list[object] = [sys.modules, scenario]
    while pending:
        each = pending.pop()
        if id(each) in seen:
            continue
        seen.add(id(each))
        kind = type(each)
        if id(kind) not in is_entered:
            is_entered[id(kind)] = not str(getattr(kind, "__module__", "")).startswith("killpoint.")
        if is_entered[id(kind)]:
            pending += gc.get_referents(each)
    return seen


def _warn(line: _Line) -> None:
    try:
        warnings.warn_explicit(_MESSAGE, RuntimeWarning, *line)
    except RuntimeWarning as warning:  # warnings are errors here, and an exception would lose the run's verdict
        warnings.showwarning(warning, RuntimeWarning, *line)
