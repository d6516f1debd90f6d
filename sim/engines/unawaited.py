"""Recognize the coroutines that a cancellation may keep from being awaited.  Their programs have not forgotten an `await`."""

import gc
from collections.abc import Iterator
from types import CoroutineType

from ..base.frames import await_chain

__all__ = ["excuse_held_coroutines", "is_excused"]


class _ExcusedName(str):
    """The name of such a coroutine.  It carries the mark, because weak references are cleared before a coroutine's finalizer runs."""

    __slots__ = ()


def excuse_held_coroutines(suspended: object) -> None:
    """Mark the unstarted coroutines in the variables of a coroutine and of those that it awaits."""
    for value in _list_variables(suspended):
        if isinstance(value, CoroutineType) and not (value.cr_suspended or value.cr_running or is_excused(value)):
            value.__qualname__ = _ExcusedName(value.__qualname__)
            excuse_held_coroutines(value)  # it may be a wrapper too


def is_excused(coroutine: CoroutineType[object, object, object]) -> bool:
    """Return True if `excuse_held_coroutines` has marked a coroutine."""
    return type(coroutine.__qualname__) is _ExcusedName


def _list_variables(suspended: object) -> Iterator[object]:
    for value in gc.get_referents(*await_chain(suspended)):
        if type(value) is CoroutineType:
            yield value
        elif type(value) in (list, tuple) and value and type(value[-1]) is CoroutineType:
            yield from value
