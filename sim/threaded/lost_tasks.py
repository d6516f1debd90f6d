"""Destroy asyncio tasks that nothing refers to, as Python's garbage collector does.

A loop holds its tasks weakly.  A task that waits for a future which only the task can reach is garbage, and may vanish at any time.  The
real collector runs rarely in a simulation, and for all hosts at once.  So each host searches for such tasks at fixed virtual times.

The search is trial deletion (Bacon and Rajan, 2001) on the objects near a task.  An object with more references than these objects account
for is held from outside.  A task is lost if no such object leads to it.  Every object beyond the search counts as a holder, so a task that
can be reached is never destroyed.

Cost: up to 0.3 ms per search for each task that the program has not stored, unless it is ready or waits for a timer.
"""

import asyncio
import gc
import sys
from builtins import id  # noqa: A004  # its replacement during runs is several times slower
from collections import Counter
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

from ..engines.process_state import state_of

if TYPE_CHECKING:
    from .engine import ThreadEngine

__all__ = ["TaskCollector"]

_FIRST_INTERVAL, _LAST_INTERVAL = 0.25, 4.0
"""The virtual seconds between two searches.  The interval doubles, so that long runs stay cheap."""
_MAX_OBJECTS = 200
_FUTURE_REFERENCES = 2
"""How often a future refers to the task that awaits it: in a callback, and in its call graph."""
_SHARED = (type, ModuleType, FunctionType, asyncio.AbstractEventLoop)
"""The kinds of objects that lead to most of the heap."""


class TaskCollector:
    """The searches of one incarnation.  `due` is the time of the next search, by the host's clock."""

    def __init__(self, now: float) -> None:
        self._interval = _FIRST_INTERVAL
        self.due = now + self._interval

    def collect(self, engine: ThreadEngine) -> None:
        """Destroy the lost tasks, unless the program has turned garbage collection off.  Call this in one of the engine's threads."""
        self.due = engine.now() + self._interval
        self._interval = min(2 * self._interval, _LAST_INTERVAL)
        state = state_of(engine.machine)
        if not state.collects_garbage or not state.thresholds[0]:
            return
        timed = _find_timer_arguments()
        for reference in engine.asyncio_tasks.valuerefs():
            if sys.getrefcount(reference()) - 1 > _FUTURE_REFERENCES or not _may_be_lost(reference(), timed):
                continue
            if _is_lost([reference()]):
                _release(reference())
                timed = _find_timer_arguments()  # the task's cleanup may have cancelled timers


def _find_timer_arguments() -> set[int]:
    """Return the addresses of the objects that the running loop holds for its timers, such as the future of a `sleep`."""
    timers = getattr(asyncio._get_running_loop(), "_scheduled", ())
    return {id(argument) for timer in timers for argument in timer._args or ()}


def _may_be_lost(task: Any, timed: set[int]) -> bool:
    """Return True if a task waits for a future that no timer holds.  That spares most tasks the search."""
    future = getattr(task, "_fut_waiter", None)
    if future is None or id(future) in timed:
        return False
    return bool(getattr(future, "_callbacks", None))  # a finished future has passed them to the loop


def _release(task: Any) -> None:
    """Remove the last references to a task, so that Python finalizes it and closes its coroutine."""
    future = task._fut_waiter
    for callback, _context in future._callbacks:
        if getattr(callback, "__self__", None) is task:
            future.remove_done_callback(callback)
    asyncio.future_discard_from_awaited_by(future, task)


def _is_lost(objects: list[Any]) -> bool:
    """Return True if the only item of `objects` is garbage.  The caller must have no other reference to it."""
    edges = _explore(objects)
    inside = Counter(target for targets in edges for target in targets)
    # Two references are the list's and the argument.
    reached = [place for place in range(len(objects)) if sys.getrefcount(objects[place]) - 2 > inside[place]]
    seen = set(reached)
    for place in reached:
        for target in edges[place]:
            if target not in seen:
                seen.add(target)
                reached.append(target)
    return 0 not in seen


def _explore(objects: list[Any]) -> list[list[int]]:
    """Append the nearest objects to the list.  Return for each object the positions of those that it refers to."""
    places = {id(objects[0]): 0}
    edges = []
    for source in objects:
        targets = []
        for target in filter(gc.is_tracked, _list_referents(source)):
            if id(target) not in places and len(objects) < _MAX_OBJECTS and not issubclass(type(target), _SHARED):
                places[id(target)] = len(objects)
                objects.append(target)
            if id(target) in places:
                targets.append(places[id(target)])
        edges.append(targets)
    return edges


def _list_referents(source: Any) -> list[Any]:
    if type(source) in (list, tuple, dict, set) and len(source) > _MAX_OBJECTS:
        return []
    return gc.get_referents(source)
