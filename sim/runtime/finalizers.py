"""Finalizers of dead programs: which objects still have one to run, and how to keep it from running.

A killed process runs none.  Here its objects live on in the interpreter that simulates it, and whatever frees them, a collection an hour
later or the end of the process, would run their `__del__` as if they were anybody's.  Burying a program therefore collects its garbage
while everything is fenced.  What is left then is held by module globals, class attributes and the like; from such objects the finalizer
is taken: CPython runs none whose object is marked as finalized already (PEP 442).  While a world is open and nobody drives it, an
automatic collection finds its garbage; so for that long all objects of its hosts are marked.

An object is a host's if it was made while its world was driven, or while a session was open, of a class or by a generator that is no part
of Killpoint.  What is given to `weakref.finalize` is known exactly, since it is told who calls.
"""

from __future__ import annotations

import ctypes
import gc
import sys
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import wraps
from itertools import compress
from types import AsyncGeneratorType, CoroutineType, FunctionType, GeneratorType
from typing import TYPE_CHECKING, Any

import trio

from ..frames import is_program
from ..interpose import current as running

if TYPE_CHECKING:
    from ..interpose.threads import HostThread

__all__ = ["REPLACED", "Estate", "abandon", "run_at_exit"]

_MARK = 8
"""Bytes from an object back to the word of the collector's header that holds the mark."""
_FINALIZED = 1
_MADE = 1 << 9
"""The flag of types that were made while Python ran (`Py_TPFLAGS_HEAPTYPE`), and may go again."""

_CODE = {GeneratorType: "gi_code", CoroutineType: "cr_code", AsyncGeneratorType: "ag_code"}


class Estate:
    """What the hosts of a world have made that has a finalizer."""

    __slots__ = ("_before", "_collections", "_made", "_marked", "threads")

    def __init__(self) -> None:
        self._collections = _collections()
        self._before = frozenset(_young())
        self._made: dict[int, weakref.ref[object]] = {}
        self._marked: list[weakref.ref[object]] = []
        self.threads: dict[HostThread, None] = {}
        """Those in which a call of a host waits, in the order in which they began to."""

    def begin(self) -> None:
        """What is made from now on is the hosts'; what has been made since `end` is not."""
        self._before = frozenset(_young())

    def note(self) -> None:
        """Look at what was made; to be called before a collection makes it older, and when something else may be made."""
        for place, thing in _young().items():
            if place not in self._before:
                with suppress(TypeError):  # a class may say that nothing refers to it weakly
                    self._made[place] = weakref.ref(thing)

    def mark(self, *, coroutines: bool = False) -> None:
        """Keep finalizers from running.

        Those of coroutines only once their programs are buried: until then nothing else lets go of what their frames hold.
        """
        for reference in self._made.values():
            thing = reference()
            if thing is None or (type(thing) is CoroutineType and not coroutines):
                continue
            if not _header(thing).value & _FINALIZED:
                _header(thing).value |= _FINALIZED
                self._marked.append(reference)

    def unmark(self) -> None:
        """Let those run again that were kept from it."""
        for reference in self._marked:
            thing = reference()
            if thing is not None:
                _header(thing).value &= ~_FINALIZED
        self._marked.clear()

    def settle(self) -> None:
        """The world is over: end its threads, collect its garbage, which runs finalizers, and take them from what is left."""
        while self.threads:
            self.threads.popitem()[0].end()
        now, before = _collections(), self._collections
        # Only as far as collections have moved what was made since: looking at everything there is takes long.  It begins with `note`.
        gc.collect(2 if now[1:] != before[1:] else int(now != before))
        self.mark(coroutines=True)
        self._made.clear()
        self._marked.clear()


def abandon(thing: object) -> None:
    """Let something be freed without running what it would do then: of a suspended coroutine, the rest of its code."""
    _header(thing).value |= _FINALIZED


def _header(thing: object) -> ctypes.c_size_t:
    return ctypes.c_size_t.from_address(id(thing) - _MARK)


def _young() -> dict[int, object]:
    """What was made since the last collection and has a finalizer, by address."""
    return {id(thing): thing for thing in _finalizable(gc.get_objects(generation=0))}


def _collections() -> tuple[int, ...]:
    """How often each generation was collected."""
    return tuple(generation["collections"] for generation in gc.get_stats())


_known: weakref.WeakKeyDictionary[type, bool] = weakref.WeakKeyDictionary([(trio.Nursery, False)])
"""Weak, since programs make classes as they run, and what these refer to may be a whole world.

A nursery only looks whether its children have ended, and those of dead programs have none left.
"""
_harmless: set[type] = set()
"""Of those without finalizers, the ones that CPython or a module holds anyway: the most, so that they are passed over quickly."""


def _has_finalizer(kind: type) -> bool:
    """Whether objects of a type may run code of a program when they are freed."""
    found = _known.get(kind)
    if found is None:
        own = isinstance(getattr(kind, "__del__", None), FunctionType) and not kind.__module__.startswith("killpoint.")
        found = _known[kind] = kind in _CODE or own
        if not found and (not kind.__flags__ & _MADE or getattr(sys.modules.get(kind.__module__), kind.__name__, None) is kind):
            _harmless.add(kind)
    return found


def _finalizable(things: Sequence[object]) -> list[object]:
    """Those that may run code of a program when they are freed.

    There may be many things and few of these, so no code of ours runs for each thing.
    """
    kinds = {kind for kind in set(map(type, things)) - _harmless if _has_finalizer(kind)}
    found = compress(things, map(kinds.__contains__, map(type, things))) if kinds else ()
    return [thing for thing in found if type(thing) not in _CODE or is_program(getattr(thing, _CODE[type(thing)]).co_filename)]


def _guarded(real: Callable[..., None]) -> Callable[..., None]:
    @wraps(real)
    def begin(call: weakref.finalize[Any, Any], thing: Any, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> None:
        real(call, thing, function if running.machine() is None else _while_hosts_run(function), *args, **kwargs)

    return begin


def _while_hosts_run(function: Callable[..., Any]) -> Callable[..., Any]:
    """What a host has left to be called: where no host's code runs, nobody is there any more to call it."""

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        return None if running.machine() is None else function(*args, **kwargs)

    return call


def run_at_exit() -> None:
    """Let calls of `weakref.finalize` be made at the exit of the process: the first one sees to it, and a host's could not."""
    weakref.finalize(run_at_exit, run_at_exit).detach()


REPLACED = ((weakref.finalize, "__init__", _guarded(weakref.finalize.__init__)),)
