"""Call a function before each line of the user's own files that a simulated thread executes.

From Python 3.12 on this uses a `sys.monitoring` tool, which is independent of debuggers and coverage.  Python 3.11 has one trace function
per thread, so `_Tracer` takes its place while a simulated thread runs, and forwards every event to it.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable
from functools import cache
from pathlib import Path
from types import CodeType, FrameType
from typing import TYPE_CHECKING, Any

from ..base.frames import is_program
from ..runtime.watchdog import watchdog
from .context import here

if TYPE_CHECKING:
    from .thread import SimThread

__all__ = ["LineEvents", "can_suspend", "own_file_name"]

_ROOTS = dict.fromkeys(f"{top.as_posix()}/" for top in (Path(__file__).parents[2], Path(__file__).resolve().parents[2]))
_KILLPOINT = tuple(f"{root}{name}/" for root in _ROOTS for name in ("sim", "real", "properties", "explore", "report", "killpoint"))
_RUNTIME = tuple(f"{root}sim/{name}/" for root in _ROOTS for name in ("threaded", "apps"))
_EVENT_LOG = tuple(f"{root}sim/recording/event_log.py" for root in _ROOTS)
_TOOL_IDS = (4, 3)
"""The `sys.monitoring` ids that are not reserved for debuggers, coverage, profilers and optimizers."""
_DISPLACED = (
    "killpoint: a debugger replaced the trace function that preempts threads on Python 3.11, so this run may differ from the recorded one; "
    "debug it on Python 3.12 or later\n"
)


@cache
def own_file_name(filename: str) -> str:
    """Return the name of a user's file in schedules, or "" for a file of Python, Killpoint or an installed package.

    The name has no folder, so that a schedule replays in another checkout.
    """
    if not is_program(filename) or filename.startswith(_KILLPOINT) or "/site-packages/" in filename or "/dist-packages/" in filename:
        return ""
    parts = filename.split("/")
    return "/".join(parts[-2:]) if parts[-1] == "__init__.py" else parts[-1]


def can_suspend(frame: FrameType | None) -> bool:
    """Return False inside an import, and in user code that the simulator has called, such as a property or a `__repr__`."""
    called_by_simulator = False
    while frame is not None:
        filename = frame.f_code.co_filename
        if filename.startswith(("<frozen importlib", *_EVENT_LOG)):
            return False
        if filename.startswith(_KILLPOINT):
            called_by_simulator |= not filename.startswith(_RUNTIME)
        elif called_by_simulator and is_program(filename):
            return False
        frame = frame.f_back
    return True


class _Monitor:
    """The line events of one incarnation, from `sys.monitoring`.  All instances share one tool."""

    users = 0
    tool = 0

    def __init__(self, on_line: Callable[[SimThread, str, int], None]) -> None:
        self.on_line = on_line
        if not _Monitor.users:
            monitoring: Any = vars(sys)["monitoring"]
            free = [number for number in _TOOL_IDS if monitoring.get_tool(number) is None]
            if not free:
                raise RuntimeError("preempting threads needs the sys.monitoring tool id 3 or 4; stop one of the tools that use them")
            tool = _Monitor.tool = free[0]
            monitoring.use_tool_id(tool, "killpoint")
            monitoring.register_callback(tool, monitoring.events.LINE, _on_monitored_line)
            # The first line of a one-line function has an event only while some tool monitors starts, as a profiler does.
            for event in (monitoring.events.PY_START, monitoring.events.PY_RESUME):
                monitoring.register_callback(tool, event, _on_monitored_start)
            monitoring.set_events(tool, monitoring.events.LINE | monitoring.events.PY_START | monitoring.events.PY_RESUME)
        _Monitor.users += 1

    def include(self, frames: Iterable[FrameType]) -> None:
        """Instrument the code of suspended frames.  Python does that by itself only for frames of OS threads, not of greenlets."""
        monitoring: Any = vars(sys)["monitoring"]
        for frame in frames:
            if own_file_name(frame.f_code.co_filename):
                monitoring.set_local_events(_Monitor.tool, frame.f_code, monitoring.events.LINE)
                monitoring.set_local_events(_Monitor.tool, frame.f_code, 0)

    def attach(self) -> None:
        """Do nothing, because the tool sees all threads."""

    def detach(self) -> None:
        """Do nothing."""

    def close(self) -> None:
        """Free the tool if no other incarnation uses it."""
        _Monitor.users -= 1
        if not _Monitor.users:
            monitoring: Any = vars(sys)["monitoring"]
            monitoring.set_events(_Monitor.tool, 0)
            monitoring.free_tool_id(_Monitor.tool)


def _on_monitored_start(code: CodeType, _offset: int) -> object:
    return None if own_file_name(code.co_filename) else vars(sys)["monitoring"].DISABLE


def _on_monitored_line(code: CodeType, line: int) -> object:
    name = own_file_name(code.co_filename)
    if not name:
        return vars(sys)["monitoring"].DISABLE
    thread = here.thread
    if thread is not None and thread.lines is not None:
        thread.lines.on_line(thread, name, line)
    return None


class _Tracer:
    """The line events of one incarnation, from `sys.settrace`.  `other` is the trace function of a debugger or of coverage."""

    def __init__(self, on_line: Callable[[SimThread, str, int], None]) -> None:
        self.on_line = on_line
        self.other: Any = None
        self._attached = self._warned = self.raised = False

    def include(self, frames: Iterable[FrameType]) -> None:
        """Do nothing, because `attach` finds the frames."""

    def attach(self) -> None:
        """Start tracing the calling thread, including the frames that are already on its stack."""
        self.other, self._attached = sys.gettrace(), True
        frame: FrameType | None = sys._getframe()
        while frame is not None:
            if (name := own_file_name(frame.f_code.co_filename)) and not isinstance(frame.f_trace, _FrameTracer):
                frame.f_trace = _FrameTracer(self, name, frame.f_trace)
            frame = frame.f_back
        sys.settrace(self)

    def detach(self) -> None:
        """Put the other trace function back.  Warn if a debugger has taken over, because lines were then missed."""
        attached, self._attached = self._attached, False
        if sys.gettrace() is self or self.raised or watchdog.alarmed:
            self.raised = False
            sys.settrace(self.other)
        elif attached and not self._warned:
            self._warned = True
            _write(2, _DISPLACED.encode())

    def close(self) -> None:
        """Do nothing, because no thread is attached between slices."""

    def __call__(self, frame: FrameType, event: str, argument: object) -> Any:
        local = None
        if self.other is not None:
            local = self.other(frame, event, argument)
            if sys.gettrace() is not self:  # coverage installs itself again at each call
                self.other = sys.gettrace()
                sys.settrace(self)
        name = own_file_name(frame.f_code.co_filename)
        return _FrameTracer(self, name, local) if name else local


class _FrameTracer:
    """The local trace function of a frame in a user's file."""

    __slots__ = ("_name", "_other", "_tracer")

    def __init__(self, tracer: _Tracer, name: str, other: Any) -> None:
        self._tracer, self._name, self._other = tracer, name, other

    def __call__(self, frame: FrameType, event: str, argument: object) -> Any:
        if self._other is not None and self._tracer.other is not None:
            self._other = self._other(frame, event, argument) or self._other
        thread = here.thread
        if event == "line" and thread is not None and thread.lines is not None:
            try:
                thread.lines.on_line(thread, self._name, frame.f_lineno)
            except BaseException:
                self._tracer.raised = True  # Python now removes the trace function
                raise
        return self


_write = os.write
"""The real function, which bypasses the host's output and therefore the digest."""

if sys.version_info >= (3, 12):
    LineEvents = _Monitor
else:
    LineEvents = _Tracer
