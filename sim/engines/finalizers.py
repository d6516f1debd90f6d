"""Keep the finalizers of dead programs from running outside the simulation.

A killed process runs no finalizers, but a simulated program's objects stay in the interpreter.  A later garbage collection would run their
`__del__` against the real system.  Teardown therefore collects a program's garbage while its handles are fenced.  Objects that survive, for
example in module globals, are marked as already finalized, so CPython never finalizes them (PEP 442).  The hosts' objects are also marked
during any collection that happens while their world is open but not being driven.

An object belongs to a host if it was created while its world was driven or a session was open, and its class or generator is not
Killpoint's.  `weakref.finalize` is wrapped, so the owner of its callbacks is known exactly.
"""

import gc
import sys
import weakref
from builtins import id  # noqa: A004  # the replacement for hosts is not an address
from collections.abc import Sequence
from contextlib import suppress
from itertools import compress
from types import AsyncGeneratorType, CoroutineType, FunctionType, GeneratorType
from typing import Any, Protocol

import trio

from ..base.frames import is_program
from ..cpython.objects import FINALIZED, find_gc_flags, is_heap_type

__all__ = ["BlockedThread", "FinalizerTracker", "abandon", "run_at_exit"]


_CODE = {GeneratorType: "gi_code", CoroutineType: "cr_code", AsyncGeneratorType: "ag_code"}


class BlockedThread(Protocol):
    """A `HostThread` whose call has not returned."""

    def end(self) -> None:
        """Unwind the blocked call, to free its frames."""


class FinalizerTracker:
    """Tracks the objects with finalizers that a world's hosts have created."""

    __slots__ = ("_before", "_collections", "_made", "_marked", "callbacks", "threads")

    def __init__(self) -> None:
        self._collections = _collections()
        self._before = frozenset(_young())
        self._made: dict[int, weakref.ref[object]] = {}
        self._marked: list[weakref.ref[object]] = []
        self.callbacks: list[weakref.finalize[Any, Any]] = []
        """The hosts' calls of `weakref.finalize`.  Its registry would keep their functions, and so an app's modules, alive."""
        self.threads: dict[BlockedThread, None] = {}
        """The host threads with a blocked call, in the order in which they first blocked."""

    def begin(self) -> None:
        """Attribute objects that are created from now on to the hosts."""
        self._before = frozenset(_young())

    def note(self) -> None:
        """Record the hosts' new objects.  Call this before a collection ages them, and before code outside hosts runs."""
        for place, thing in _young().items():
            if place not in self._before:
                with suppress(TypeError):  # some classes do not support weak references
                    self._made[place] = weakref.ref(thing)

    def mark(self, *, coroutines: bool = False) -> None:
        """Mark the recorded objects as finalized.

        Coroutines are included only if `coroutines` is true, after teardown.  Until then, their finalizers must free what their frames
        hold.
        """
        for reference in self._made.values():
            thing = reference()
            if thing is None or (type(thing) is CoroutineType and not coroutines):
                continue
            if not find_gc_flags(thing).value & FINALIZED:
                find_gc_flags(thing).value |= FINALIZED
                self._marked.append(reference)

    def unmark(self) -> None:
        """Undo `mark`."""
        for reference in self._marked:
            thing = reference()
            if thing is not None:
                find_gc_flags(thing).value &= ~FINALIZED
        self._marked.clear()

    def settle(self) -> None:
        """End the world's threads, collect its garbage, and disable the finalizers of the surviving objects."""
        while self.threads:
            self.threads.popitem()[0].end()
        now, before = _collections(), self._collections
        # A full collection is slow, so collect only the generations that the hosts' objects can have reached.  The GC callback calls
        # `note`.
        gc.collect(2 if now[1:] != before[1:] else int(now != before))
        self.mark(coroutines=True)
        while self.callbacks:
            self.callbacks.pop().detach()
        self._made.clear()
        self._marked.clear()


def abandon(thing: object) -> None:
    """Mark an object as finalized, so that freeing it runs no code."""
    find_gc_flags(thing).value |= FINALIZED


def _young() -> dict[int, object]:
    """Return the objects with finalizers in the youngest generation, by address."""
    return {id(thing): thing for thing in _finalizable(gc.get_objects(generation=0))}


def _collections() -> tuple[int, ...]:
    """Return the number of collections of each generation."""
    return tuple(generation["collections"] for generation in gc.get_stats())


_known: weakref.WeakKeyDictionary[type, bool] = weakref.WeakKeyDictionary([(trio.Nursery, False)])
"""A cache for `_has_finalizer`.  It is weak, because a class that a program creates can refer to a whole world.

A nursery's finalizer only asserts that it has no children, which holds after teardown.
"""
_harmless: set[type] = set()
"""Long-lived types without finalizers.  Most objects have one of them and can be skipped quickly."""


def _has_finalizer(kind: type) -> bool:
    """Return True if freeing an object of this type can run user code."""
    found = _known.get(kind)
    if found is None:
        own = isinstance(getattr(kind, "__del__", None), FunctionType) and not kind.__module__.startswith("killpoint.")
        found = _known[kind] = kind in _CODE or own
        if not found and (not is_heap_type(kind) or getattr(sys.modules.get(kind.__module__), kind.__name__, None) is kind):
            _harmless.add(kind)
    return found


def _finalizable(things: Sequence[object]) -> list[object]:
    """Return the objects that can run user code when they are freed.

    The list is long and the result short, so no Python code runs per object.
    """
    kinds = {kind for kind in set(map(type, things)) - _harmless if _has_finalizer(kind)}
    found = compress(things, map(kinds.__contains__, map(type, things))) if kinds else ()
    return [thing for thing in found if type(thing) not in _CODE or is_program(getattr(thing, _CODE[type(thing)]).co_filename)]


def run_at_exit() -> None:
    """Make `weakref.finalize` register its atexit hook now.  If a host made the first call, the registration would be ignored."""
    weakref.finalize(run_at_exit, run_at_exit).detach()
