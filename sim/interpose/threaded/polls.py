"""Count the calls with which a thread checks on another one without waiting, so that a loop around them lets the other thread run."""

import concurrent.futures
import queue
import threading
from collections.abc import Callable
from functools import wraps
from typing import Any

from ...engines.driving import in_debugger
from ...engines.patches import Patch
from ...threaded.context import here

__all__ = ["PATCHES"]

_CHECKS = {
    threading.Event: ("is_set",),
    queue.Queue: ("empty", "full", "qsize", "get_nowait"),
    queue.SimpleQueue: ("empty", "qsize"),
    vars(queue)["_PySimpleQueue"]: ("empty", "qsize"),
    concurrent.futures.Future: ("done", "running"),
}


def _count_calls(real: Callable[..., Any], _function: None) -> Callable[..., Any]:
    @wraps(real)
    def check(self: object) -> Any:
        thread = here.thread
        if thread is not None and not in_debugger():
            thread.count_check()
        return real(self)

    return check


PATCHES = tuple(Patch(kind, name, None, _count_calls) for kind, names in _CHECKS.items() for name in names)
