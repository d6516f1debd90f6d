"""Call a listener before each line of the watched functions that a simulated thread executes, and at chosen points inside lines.

This uses a `sys.monitoring` tool, which is independent of debuggers and coverage.
"""

import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Callable, Iterable
from sys import monitoring
from types import CodeType, FrameType, FunctionType, MethodType
from typing import TYPE_CHECKING, ClassVar, Protocol

from ..base.origins import on_new_project
from ..cpython.bytecode import repeats_line
from ..cpython.tracing import callback_depth
from .code_files import CodeFile, classify
from .context import here
from .coverage_tracers import preemptible, report_line

if TYPE_CHECKING:
    from ..cpython.switch_points import InnerPoint
    from .thread import SimThread
    from .watchlist import WatchedCode, Watchlist

__all__ = ["FrameState", "LineEvents", "Listener", "call_as_program", "enter_with_events"]

_TOOL_IDS = (4, 3)
"""The `sys.monitoring` ids that are not reserved for debuggers, coverage, profilers and optimizers."""


class FrameState:
    """The recent past of a watched frame, which decides whether the GIL can switch threads at its next point.

    Attributes:
        previous_line: The line of its latest line event, or -1.
        python_call: The offset of its latest call of a Python function outside the standard library, or -1.
    """

    __slots__ = ("previous_line", "python_call", "watched")

    def __init__(self, watched: WatchedCode) -> None:
        self.watched = watched
        self.previous_line = self.python_call = -1


class Listener(Protocol):
    """The receiver of one incarnation's events.

    Attributes:
        counts_packages: Whether to call `on_package`.
        tracks_calls: Whether `FrameState.python_call` is needed.
    """

    watchlist: Watchlist
    counts_packages: bool
    tracks_calls: bool

    def on_line(self, thread: SimThread, frame: FrameType, state: FrameState, line: int) -> None:
        """Handle the start of a line."""

    def on_inner_point(self, thread: SimThread, frame: FrameType, state: FrameState, point: InnerPoint) -> None:
        """Handle a point inside a line."""

    def on_package(self, thread: SimThread, file: CodeFile) -> None:
        """Handle the start of any function of an installed package."""


class LineEvents:
    """The events of one incarnation, from `sys.monitoring`.  All instances share one tool.

    Only the starts of functions are monitored globally.  The first start of a watched function turns on its own events.
    """

    instances: ClassVar[list[LineEvents]] = []
    tool = 0
    examined: ClassVar[dict[int, CodeType]] = {}
    """The functions whose events suit the watchlists of all instances, by `id`."""

    def __init__(self, listener: Listener) -> None:
        self.listener = listener
        self.states: dict[int, FrameState] = {}  # by the `id` of the frame
        self._open()

    def _open(self) -> None:
        if not LineEvents.instances:
            _claim_tool()
        LineEvents.instances.append(self)

    def include(self, frames: Iterable[FrameType]) -> None:
        """Apply a new watchlist, also to the code of suspended frames."""
        LineEvents.examined.clear()
        self.states.clear()
        if self.listener.counts_packages or self.listener.watchlist.has_packages:
            monitoring.restart_events()  # the starts of packages' functions may have been disabled
        for frame in frames:
            if classify(frame.f_code.co_filename).name:
                _instrument(frame.f_code)

    def add(self, code: CodeType) -> None:
        """Turn on the events of a function that the watchlist has gained."""
        _instrument(code)

    def restart(self, frames: Iterable[FrameType]) -> None:
        """Forget the past of all frames, because events may have been missed.  This also undoes `close`."""
        self.states.clear()
        if self not in LineEvents.instances:
            self._open()
            self.include(frames)

    def state_of(self, frame: FrameType) -> FrameState | None:
        """Return the state of a frame, or None if this incarnation does not watch it."""
        state = self.states.get(id(frame))
        if state is None or state.watched.code is not frame.f_code:
            watched = self.listener.watchlist.find(frame.f_code)
            if watched is None:
                return None
            state = self.states[id(frame)] = FrameState(watched)
        return state

    def close(self) -> None:
        """Free the tool if no other incarnation uses it."""
        if self not in LineEvents.instances:
            return
        LineEvents.instances.remove(self)
        if not LineEvents.instances:
            for code in preemptible.values():
                monitoring.set_local_events(LineEvents.tool, code, 0)
            preemptible.clear()
            LineEvents.examined.clear()
            monitoring.set_events(LineEvents.tool, 0)
            monitoring.free_tool_id(LineEvents.tool)


def _claim_tool() -> None:
    free = [number for number in _TOOL_IDS if monitoring.get_tool(number) is None]
    if not free:
        raise RuntimeError("preempting threads needs the sys.monitoring tool id 3 or 4; stop one of the tools that use them")
    tool = LineEvents.tool = free[0]
    events = monitoring.events
    monitoring.use_tool_id(tool, "killpoint")
    monitoring.register_callback(tool, events.PY_START, _on_monitored_start)
    monitoring.register_callback(tool, events.PY_RESUME, _on_monitored_resume)
    monitoring.register_callback(tool, events.PY_THROW, _on_monitored_throw)
    monitoring.register_callback(tool, events.LINE, _on_monitored_line)
    monitoring.register_callback(tool, events.JUMP, _on_monitored_jump)
    monitoring.register_callback(tool, events.INSTRUCTION, _on_monitored_instruction)
    monitoring.register_callback(tool, events.CALL, _on_monitored_call)
    monitoring.set_events(tool, events.PY_START | events.PY_RESUME | events.PY_THROW)


def _instrument(code: CodeType) -> None:
    """Turn on the events of a function that any incarnation needs."""
    LineEvents.examined[id(code)] = code
    events = 0
    for monitor in LineEvents.instances:
        watched = monitor.listener.watchlist.find(code)
        if watched is None:
            continue
        events |= monitoring.events.LINE | monitoring.events.JUMP
        if watched.inner:
            events |= monitoring.events.INSTRUCTION
        if monitor.listener.tracks_calls:
            events |= monitoring.events.CALL
    if events:
        preemptible[id(code)] = code
        monitoring.set_local_events(LineEvents.tool, code, events)


def _on_monitored_start(code: CodeType, offset: int) -> object:
    thread = here.thread
    if thread is not None and thread.lines is not None:
        thread.lines.states.pop(id(sys._getframe(1)), None)  # an earlier frame may have had this address
    return _on_monitored_resume(code, offset)


def _on_monitored_resume(code: CodeType, _offset: int) -> object:
    # The first line of a one-line function has an event only while its start is monitored, so watched functions are never disabled.
    file = classify(code.co_filename)
    if not file.name:
        return monitoring.DISABLE
    if file.module:
        thread = here.thread
        if thread is not None and thread.lines is not None and thread.lines.listener.counts_packages:
            thread.lines.listener.on_package(thread, file)
        elif not any(monitor.listener.counts_packages or monitor.listener.watchlist.covers(file) for monitor in LineEvents.instances):
            return monitoring.DISABLE
    if id(code) not in LineEvents.examined:
        _instrument(code)
    return None


def _on_monitored_throw(code: CodeType, offset: int, _error: BaseException) -> None:
    _on_monitored_resume(code, offset)  # this event cannot be disabled


def _on_monitored_line(_code: CodeType, line: int) -> None:
    thread, frame = here.thread, sys._getframe(1)
    if thread is not None and (monitor := thread.lines) is not None and (state := monitor.state_of(frame)) is not None:
        monitor.listener.on_line(thread, frame, state, line)
        state.previous_line = line
    if frame.f_trace is not None:
        report_line(frame)


def _on_monitored_jump(code: CodeType, source: int, target: int) -> object:
    """Show the loop watch an iteration within one line, for which only `sys.settrace` has a line event."""
    if not repeats_line(code, source, target):
        return monitoring.DISABLE
    thread, frame = here.thread, sys._getframe(1)
    if thread is None or thread.loop_watch is None or (monitor := thread.lines) is None:
        return None
    if (state := monitor.state_of(frame)) is not None:
        state.previous_line = frame.f_lineno
        thread.loop_watch.on_line(thread, frame, state, frame.f_lineno)
    return None


def _on_monitored_instruction(_code: CodeType, offset: int) -> None:
    thread = here.thread
    if thread is not None and (monitor := thread.lines) is not None:
        frame = sys._getframe(1)
        if (state := monitor.state_of(frame)) is not None:
            for point in state.watched.inner.get(offset, ()):
                monitor.listener.on_inner_point(thread, frame, state, point)


def _on_monitored_call(_code: CodeType, offset: int, function: object, _argument: object) -> None:
    thread = here.thread
    if thread is not None and (monitor := thread.lines) is not None and (state := monitor.state_of(sys._getframe(1))):
        if type(function) is MethodType:
            function = function.__func__
        is_python = type(function) is FunctionType and classify(function.__code__.co_filename).name
        state.python_call = offset if is_python else -1


def enter_with_events(thread: SimThread) -> None:
    """Run a thread with its `lines`.  Python sends no events at a debugger's prompt, so that debugger is left out meanwhile."""
    assert thread.carrier is not None
    if thread.lines is not None and thread.loop_watch is not None:
        for code in filter(thread.lines.listener.watchlist.add, thread.loop_watch.codes):
            thread.lines.add(code)
    if not callback_depth():
        thread.carrier.enter()
        return
    debugger = sys.gettrace()
    sys.settrace(None)
    try:
        sys.call_tracing(thread.carrier.enter, ())
    finally:
        sys.settrace(debugger)


def call_as_program(function: Callable[..., None], *arguments: object) -> None:
    """Call a function from the callback for an event."""
    # Python sends no events while a callback runs, and the simulator would take all code for a debugger's.
    sys.call_tracing(function, arguments)


on_new_project(monitoring.restart_events)  # the functions of a former library may have been disabled
