"""Find out whether a marked test may have told a daemon thread to stop.

A sleeping thread usually learns of such a request from data that has changed since its start.  So the data of each daemon is copied then:
its object, its arguments, its closure and its module.  All but the module is copied again at its first wait, because a request may restore a
flag that the thread has set itself.  Cost: about a millisecond for each daemon.
"""

import sys
from functools import partial
from threading import Thread
from types import MethodType
from typing import TYPE_CHECKING

from ...sim.engines import state_of
from ...sim.state import Change, StateWatch, is_library, list_standard_objects
from ...sim.state.reach import Reach
from ...sim.state.watch import find_module

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["StopRequests"]


class StopRequests:
    """The data of the daemon threads that a host starts from now on."""

    def __init__(self, machine: Machine) -> None:
        self._daemons: list[tuple[Thread, StateWatch]] = []
        self._modules: StateWatch | None = None
        state_of(machine).watch_daemons(self._add)

    def _add(self, thread: Thread) -> None:
        watch = _create_watch()
        self._modules = self._modules or _create_watch()
        for part in _list_parts(thread):
            watch.add_object("daemon", part)
            if is_library(module := find_module(part)):
                self._modules.add_module(sys.modules.get(module))
        self._daemons.append((thread, watch))

    def may_include(self, thread: Thread) -> bool:
        """Return True if data that a running daemon can read has changed since its start."""
        watches = [watch for daemon, watch in self._daemons if daemon is thread]
        if not watches or self._modules is None:
            return False
        if any(_is_data(change) for watch in watches for change in watch.find_changes()):
            return True
        changes = list(filter(_is_data, self._modules.find_changes()))
        return bool(changes) and any(map(Reach(_list_parts(thread)).includes, changes))


def _create_watch() -> StateWatch:
    return StateWatch(lambda module: module == "threading" or is_library(module), list_standard_objects())


def _list_parts(thread: Thread) -> list[object]:
    """Return the function that a thread runs, and its arguments."""
    fields = vars(thread)
    parts = [fields.get("_target"), *fields.get("_args", ()), *fields.get("_kwargs", {}).values()]
    for bound in [part for part in parts if type(part) is partial]:
        parts += [bound.func, *bound.args, *bound.keywords.values()]
    if type(thread) is not Thread:
        parts.append(thread)
    methods = [part for part in parts if type(part) is MethodType]
    return [*parts, *(method.__self__ for method in methods), *(method.__func__ for method in methods)]


def _is_data(change: Change) -> bool:
    """Return False for the changes that a thread causes merely by starting and waiting."""
    return not change.path.endswith(("._waiters", "._ident"))
