"""Call a listener before each instruction of the observed files, beside the line events that preempt threads."""

import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import CodeType, FrameType
from typing import Any, Protocol

from ....sim.engines import HostThread
from ....sim.threaded import RealCarrier
from .files import is_observed

__all__ = ["Listener", "NoToolError", "trace_all_threads", "watch_instructions"]

_TOOL_IDS = (2, 1, 0, 3)
"""The ids that may be used, the best first.  Tools are called from the highest id down, so the listener comes after a preemption."""


class NoToolError(RuntimeError):
    """Other tools use too many ids of `sys.monitoring`."""


class Listener(Protocol):
    """The receiver of the events.  It must not raise, because the program would get the exception."""

    def enter(self, frame: FrameType) -> None:
        """Look at any Python function that starts or resumes."""

    def execute(self, frame: FrameType, offset: int) -> None:
        """Look at an instruction of an observed file before it runs."""

    def fail(self, frame: FrameType, error: type[BaseException]) -> None:
        """Look at an exception that is raised in, or passes through, a frame of an observed file."""


@contextmanager
def watch_instructions(listener: Listener) -> Iterator[None]:
    """Send the events of all threads to `listener` inside the block.  Raise `NoToolError` if `sys.monitoring` has no two free ids."""
    monitoring = sys.monitoring
    events = monitoring.events
    free = [number for number in _TOOL_IDS if monitoring.get_tool(number) is None]
    if len(free) < 2:
        raise NoToolError
    # When a second tool appears, CPython forgets which tool watches the instructions of a code object.  So there are two from the start.
    tool, idle_tool = free[:2]
    watched: dict[int, CodeType] = {}

    def start(code: CodeType, _offset: int) -> None:
        if id(code) not in watched and is_observed(code.co_filename):
            watched[id(code)] = code
            monitoring.set_local_events(idle_tool, code, events.PY_START)
            monitoring.set_local_events(tool, code, events.INSTRUCTION)
        listener.enter(sys._getframe(1))

    def execute(_code: CodeType, offset: int) -> None:
        listener.execute(sys._getframe(1), offset)

    def fail(code: CodeType, _offset: int, error: BaseException) -> None:
        if id(code) in watched:
            listener.fail(sys._getframe(1), type(error))

    callbacks: dict[int, Callable[..., None]] = {
        events.PY_START: start,
        events.PY_RESUME: start,
        events.INSTRUCTION: execute,
        events.RAISE: fail,
    }
    monitoring.use_tool_id(tool, "killpoint races")
    monitoring.use_tool_id(idle_tool, "killpoint races")
    try:
        for event, callback in callbacks.items():
            monitoring.register_callback(tool, event, callback)
        monitoring.set_events(tool, events.PY_START | events.PY_RESUME | events.RAISE)
        yield
    finally:
        monitoring.set_events(tool, 0)
        for code in watched.values():
            monitoring.set_local_events(tool, code, 0)
            monitoring.set_local_events(idle_tool, code, 0)
        for event in callbacks:
            monitoring.register_callback(tool, event, None)
        monitoring.free_tool_id(tool)
        monitoring.free_tool_id(idle_tool)


@contextmanager
def trace_all_threads(start: Callable[[FrameType, str, Any], Any]) -> Iterator[None]:
    """Make `start` the trace function of this thread and of the hosts' threads inside the block."""
    outer = sys.gettrace(), RealCarrier.trace, HostThread.trace
    RealCarrier.trace = HostThread.trace = start
    sys.settrace(start)
    try:
        yield
    finally:
        sys.settrace(outer[0])
        RealCarrier.trace, HostThread.trace = outer[1:]
