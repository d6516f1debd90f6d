"""Collect a run's garbage in a simulated thread, so that its finalizers run at a chosen place.

`gc.collect` cannot do that.  It would also finalize the garbage of pytest.  And it keeps lists on the C stack, which another greenlet
overwrites while a finalizer waits for a lock.  So this module takes the same steps itself (PEP 442):

1. Find the objects that only other garbage refers to, by comparing their reference counts with the references among them.
2. Clear the weak references to them, and call the callbacks of those references.
3. Call their finalizers, once in the life of each object.

The memory is freed at the end of the run.  Cost: about a microsecond for each object that the run has created.
"""

import gc
import sys
import weakref
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from types import AsyncGeneratorType, CoroutineType, FunctionType, GeneratorType
from typing import TYPE_CHECKING, Any

from ..cpython.objects import clear_weak_reference
from ..engines.finalizers import abandon
from ..engines.process_state import state_of
from ..recording.outcomes import Handling
from .code_files import classify

if TYPE_CHECKING:
    from .thread import SimThread

__all__ = ["Collector"]

_get_callback = vars(weakref.ref)["__callback__"].__get__
_FRAMES = {GeneratorType: "gi_frame", CoroutineType: "cr_frame", AsyncGeneratorType: "ag_frame"}


class Collector:
    """Finds and finalizes the garbage among the objects that are created after it.

    Automatic collection is off during a run, so those objects are all in the youngest generation.
    """

    def __init__(self) -> None:
        self._older = gc.get_objects(generation=0)  # an object that is kept alive is never taken for garbage
        self._is_collecting = False

    def can_start(self, thread: SimThread) -> bool:
        """Return False during a collection, and if the program has turned collection off."""
        state = state_of(thread.engine.machine)
        return not self._is_collecting and state.collects_garbage and state.thresholds[0] > 0

    def collect(self, thread: SimThread) -> None:
        """Finalize the garbage in the calling thread.  The finalizers may wait, and may be preempted."""
        self._is_collecting = True
        try:
            garbage = _find_garbage()
            for callback in _clear_references(garbage):
                _call(thread, callback)
            for thing in garbage:
                finalizer = _find_finalizer(type(thing))
                if finalizer is not None and not gc.is_finalized(thing):
                    abandon(thing)
                    _call(thread, partial(finalizer, thing))
        finally:
            self._is_collecting = False

    def has_effect(self) -> bool:
        """Return True if a collection would now run code of the program, or remove one of its objects from a weak container."""
        if not any(_list_watched(gc.get_objects(generation=0))):  # several times as fast as the search
            return False
        return any(_list_watched(_find_garbage()))

    def may_have_had_effect(self) -> bool:
        """Return True also for other garbage of the program, which may have been in a weak container that is gone by now."""
        garbage = _find_garbage()
        return any(map(_is_program_type, set(map(type, garbage)))) or any(_list_watched(garbage))


def _find_garbage() -> list[Any]:
    """Return the young objects that nothing else leads to, the oldest first."""
    young = gc.get_objects(generation=0)
    counts = list(map(sys.getrefcount, young))
    inside = Counter(map(id, gc.get_referents(*young)))
    unreached = {id(thing): thing for thing in young}
    # Two references are the list's and the argument.
    layer = [thing for thing, count in zip(young, counts, strict=True) if count - 2 > inside[id(thing)]]
    while layer:
        layer = gc.get_referents(*[unreached.pop(id(thing)) for thing in layer if id(thing) in unreached])
    return list(unreached.values())


def _clear_references(garbage: list[Any]) -> list[Callable[[], object]]:
    """Clear the weak references to the garbage.  Return the calls of their callbacks, unless a reference is garbage itself."""
    addresses = set(map(id, garbage))
    calls: list[Callable[[], object]] = []
    for thing in garbage:
        if issubclass(type(thing), weakref.ref) and _get_callback(thing) is not None:
            clear_weak_reference(id(thing))
        for reference in weakref.getweakrefs(thing):
            clear_weak_reference(id(reference))
            callback = _find_callback(reference)
            if callback is not None and id(reference) not in addresses:
                calls.append(partial(callback, reference))
    return calls


def _find_callback(reference: object) -> Any:
    if issubclass(type(reference), weakref.ref):
        return _get_callback(reference)
    return next(iter(gc.get_referents(reference)), None)  # a proxy forwards every attribute


def _find_finalizer(kind: type) -> Any:
    if kind is GeneratorType or kind is CoroutineType:
        return vars(kind)["close"]  # `__del__` would hand their exceptions to pytest
    return next((vars(base)["__del__"] for base in kind.__mro__ if "__del__" in vars(base)), None)


def _call(thread: SimThread, function: Callable[[], object]) -> None:
    """Call a finalizer.  Python only prints its exception, so that is counted like a logged one."""
    try:
        function()
    except Exception as error:  # noqa: BLE001  # a finalizer is the program's code
        thread.engine.world.errors.count(Handling.LOGGED, error)


def _list_watched(things: list[Any]) -> Iterator[bool]:
    """Yield for some of the objects whether the program would notice their collection."""
    finalized = {kind for kind in dict.fromkeys(map(type, things)) if _is_program_function(_find_finalizer(kind))}
    for thing in things:
        kind = type(thing)
        if kind in _FRAMES:
            yield _is_suspended_in_program(thing)
        elif kind in finalized:
            yield not gc.is_finalized(thing)
        elif weakref.getweakrefcount(thing):
            yield any(_is_program_callback(_find_callback(reference), kind) for reference in weakref.getweakrefs(thing))


def _is_suspended_in_program(generator: Any) -> bool:
    frame = getattr(generator, _FRAMES[type(generator)])
    return frame is not None and bool(classify(frame.f_code.co_filename).name)


def _is_program_function(function: object) -> bool:
    return type(function) is FunctionType and bool(classify(function.__code__.co_filename).name)


def _is_program_callback(callback: object, kind: type) -> bool:
    """Return False for no callback, and for the weak containers in which Python keeps its classes, threads and tasks."""
    if callback is None or issubclass(kind, type):
        return False
    if type(callback) is not FunctionType or _is_program_function(callback):
        return True
    return _is_program_type(kind)


def _is_program_type(kind: type) -> bool:
    package = str(kind.__module__).partition(".")[0]
    return package not in sys.stdlib_module_names and package not in ("killpoint", "trio", "_pytest")
