"""Undo the changes with which a run has stored its threads, sockets or files in a module.

A module may create a worker, an event loop or a connection at its first use, and keep it.  Such a resource ends with the run's host, so
later runs and later tests would use a dead one.  The module, class, instance or container that has received it therefore gets back all
the content that it had before the run.  A search may `add` further holders.

Cost: a comparison of all imported packages in the first run of a test.  Later runs repair only the holders that it has found.
"""

import gc
import sys
from collections import deque
from collections.abc import Iterable
from functools import cache
from types import FrameType, FunctionType, ModuleType

from ...sim.interpose.inspection import is_lost_resource
from ...sim.state import MISSING, SCALARS, Attributes, Change, FunctionCache, Holder, StateWatch, is_library, list_standard_objects

__all__ = ["Leftovers", "restore"]

_MOST_OBJECTS = 2000
"""How many objects are searched for a resource, the nearest first."""
_OPAQUE = (type, ModuleType, FrameType)


@cache
def _watch_modules() -> StateWatch:
    """Return the watch that all tests share, because the first search of a module is slow."""
    return StateWatch(is_library, list_standard_objects())


class Leftovers:
    """The holders that are repaired after each run of one test."""

    def __init__(self) -> None:
        self._runs = 0
        self._holders: dict[Holder, list[tuple[object, object]]] = {}
        """Each holder, with its content before the current run."""
        self._is_running = False

    def add(self, holders: Iterable[Holder]) -> None:
        """Repair these holders too, from the next run on."""
        self._holders.update((holder, holder.read()) for holder in holders)

    def begin_run(self) -> None:
        """Note the state before a run."""
        self._runs += 1
        self._is_running = True
        if self._runs == 1:
            _watch_modules().accept()
            _watch_modules().add_loaded(is_library)
        self._holders = {holder: holder.read() for holder in self._holders}

    def end_run(self) -> None:
        """Repair the holders after the run's teardown."""
        if not self._is_running:
            return
        self._is_running = False
        if self._runs == 1:
            for change in list(_watch_modules().find_changes()):
                if change.holder not in self._holders and _holds_resource(change):
                    self._holders[change.holder] = change.holder.saved
        for holder, content in self._holders.items():
            restore(holder, content)


def _holds_resource(change: Change) -> bool:
    pending = deque([change.key, change.new])
    if type(change.holder) is FunctionCache:
        pending = deque([change.holder.owner])
    seen: set[int] = set()
    while pending and len(seen) < _MOST_OBJECTS:
        value = pending.popleft()
        if type(value) in SCALARS or id(value) in seen:
            continue
        seen.add(id(value))
        if is_lost_resource(value):
            return True
        pending.extend(_list_parts(value))
    return False


def _list_parts(value: object) -> Iterable[object]:
    kind = type(value)
    if type(value) is FunctionType:
        return value.__closure__ or ()
    if issubclass(kind, _OPAQUE) or value is sys.modules or str(kind.__module__).startswith(("killpoint.", "_pytest.")):
        return ()
    return gc.get_referents(value)


def restore(holder: Holder, content: list[tuple[object, object]]) -> None:
    """Give a holder an earlier content."""
    if not isinstance(holder, Attributes):
        holder.write(content)
        return
    before = dict(content)
    for name, value in [*holder.read(), *content]:
        is_import = name not in before and issubclass(type(value), ModuleType)  # a package gets its submodules only once
        if isinstance(name, str) and not holder.is_hidden(name) and not is_import:
            holder.assign(name, before.get(name, MISSING))
