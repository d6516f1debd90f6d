"""Call a listener before each line of the watched functions that a simulated thread executes, and at chosen points inside lines.

From Python 3.12 on this uses a `sys.monitoring` tool, which is independent of debuggers and coverage.  Python 3.11 has one trace function
per thread, so `_Tracer` takes its place while a simulated thread runs, and forwards every event to it.
"""

from __future__ import annotations

import inspect
import os
import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Callable, Iterable
from types import CodeType, FrameType, FunctionType, MethodType
from typing import TYPE_CHECKING, Any, ClassVar, Protocol

from ..base.origins import on_new_project
from ..cpython.bytecode import repeats_line
from ..cpython.operands import write_back_locals
from ..cpython.tracing import callback_depth
from ..engines.watchdog import watchdog
from .code_files import CodeFile, classify
from .context import here
from .coverage_tracers import ResumeTracing, is_coverage, preemptible, report_line

if TYPE_CHECKING:
    from ..cpython.switch_points import InnerPoint
    from .thread import SimThread
    from .watchlist import WatchedCode, Watchlist

__all__ = ["FrameState", "LineEvents", "Listener", "call_as_program", "enter_with_events"]

_TOOL_IDS = (4, 3)
"""The `sys.monitoring` ids that are not reserved for debuggers, coverage, profilers and optimizers."""
_DISPLACED = (
    "killpoint: a debugger replaced the trace function that preempts threads on Python 3.11, so this run may differ from the recorded one; "
    "debug it on Python 3.12 or later\n"
)
_RESUMABLE = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR
_SKIPPED_PACKAGES = ("asyncio.", "killpoint.sim.")
_skipped_modules: set[object] = {"selectors"}
"""The names of modules that are never watched and that an event loop calls all the time.

`_Tracer` looks here first, because reading a frame's code calls the audit hook.  It adds each module of `_SKIPPED_PACKAGES` that it meets.
"""
_monitoring: Any = getattr(sys, "monitoring", None)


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


class _Monitor:
    """The events of one incarnation, from `sys.monitoring`.  All instances share one tool.

    Only the starts of functions are monitored globally.  The first start of a watched function turns on its own events.
    """

    instances: ClassVar[list[_Monitor]] = []
    tool = 0
    examined: ClassVar[dict[int, CodeType]] = {}
    """The functions whose events suit the watchlists of all instances, by `id`."""

    def __init__(self, listener: Listener) -> None:
        self.listener = listener
        self.states: dict[int, FrameState] = {}  # by the `id` of the frame
        self._open()

    def _open(self) -> None:
        if not _Monitor.instances:
            _claim_tool()
        _Monitor.instances.append(self)

    def include(self, frames: Iterable[FrameType]) -> None:
        """Apply a new watchlist, also to the code of suspended frames."""
        _Monitor.examined.clear()
        self.states.clear()
        if self.listener.counts_packages or self.listener.watchlist.has_packages:
            _monitoring.restart_events()  # the starts of packages' functions may have been disabled
        for frame in frames:
            if classify(frame.f_code.co_filename).name:
                _instrument(frame.f_code)

    def add(self, code: CodeType) -> None:
        """Turn on the events of a function that the watchlist has gained."""
        _instrument(code)

    def restart(self, frames: Iterable[FrameType]) -> None:
        """Forget the past of all frames, because events may have been missed.  This also undoes `close`."""
        self.states.clear()
        if self not in _Monitor.instances:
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

    def attach(self) -> None:
        """Do nothing, because the tool sees all threads."""

    def detach(self) -> None:
        """Do nothing."""

    def close(self) -> None:
        """Free the tool if no other incarnation uses it."""
        if self not in _Monitor.instances:
            return
        _Monitor.instances.remove(self)
        if not _Monitor.instances:
            for code in preemptible.values():
                _monitoring.set_local_events(_Monitor.tool, code, 0)
            preemptible.clear()
            _Monitor.examined.clear()
            _monitoring.set_events(_Monitor.tool, 0)
            _monitoring.free_tool_id(_Monitor.tool)


def _claim_tool() -> None:
    free = [number for number in _TOOL_IDS if _monitoring.get_tool(number) is None]
    if not free:
        raise RuntimeError("preempting threads needs the sys.monitoring tool id 3 or 4; stop one of the tools that use them")
    tool = _Monitor.tool = free[0]
    events = _monitoring.events
    _monitoring.use_tool_id(tool, "killpoint")
    _monitoring.register_callback(tool, events.PY_START, _on_monitored_start)
    _monitoring.register_callback(tool, events.PY_RESUME, _on_monitored_resume)
    _monitoring.register_callback(tool, events.PY_THROW, _on_monitored_throw)
    _monitoring.register_callback(tool, events.LINE, _on_monitored_line)
    _monitoring.register_callback(tool, events.JUMP, _on_monitored_jump)
    _monitoring.register_callback(tool, events.INSTRUCTION, _on_monitored_instruction)
    _monitoring.register_callback(tool, events.CALL, _on_monitored_call)
    _monitoring.set_events(tool, events.PY_START | events.PY_RESUME | events.PY_THROW)


def _instrument(code: CodeType) -> None:
    """Turn on the events of a function that any incarnation needs."""
    _Monitor.examined[id(code)] = code
    events = 0
    for monitor in _Monitor.instances:
        watched = monitor.listener.watchlist.find(code)
        if watched is None:
            continue
        events |= _monitoring.events.LINE | _monitoring.events.JUMP
        if watched.inner:
            events |= _monitoring.events.INSTRUCTION
        if monitor.listener.tracks_calls:
            events |= _monitoring.events.CALL
    if events:
        preemptible[id(code)] = code
        _monitoring.set_local_events(_Monitor.tool, code, events)


def _on_monitored_start(code: CodeType, offset: int) -> object:
    thread = here.thread
    if thread is not None and isinstance(thread.lines, _Monitor):
        thread.lines.states.pop(id(sys._getframe(1)), None)  # an earlier frame may have had this address
    return _on_monitored_resume(code, offset)


def _on_monitored_resume(code: CodeType, _offset: int) -> object:
    # The first line of a one-line function has an event only while its start is monitored, so watched functions are never disabled.
    file = classify(code.co_filename)
    if not file.name:
        return _monitoring.DISABLE
    if file.module:
        thread = here.thread
        if thread is not None and thread.lines is not None and thread.lines.listener.counts_packages:
            thread.lines.listener.on_package(thread, file)
        elif not any(monitor.listener.counts_packages or monitor.listener.watchlist.covers(file) for monitor in _Monitor.instances):
            return _monitoring.DISABLE
    if id(code) not in _Monitor.examined:
        _instrument(code)
    return None


def _on_monitored_throw(code: CodeType, offset: int, _error: BaseException) -> None:
    _on_monitored_resume(code, offset)  # this event cannot be disabled


def _on_monitored_line(_code: CodeType, line: int) -> None:
    thread, frame = here.thread, sys._getframe(1)
    if thread is not None and isinstance(monitor := thread.lines, _Monitor) and (state := monitor.state_of(frame)) is not None:
        monitor.listener.on_line(thread, frame, state, line)
        state.previous_line = line
    if frame.f_trace is not None:
        report_line(frame)


def _on_monitored_jump(code: CodeType, source: int, target: int) -> object:
    """Show the loop watch an iteration within one line, for which only `sys.settrace` has a line event."""
    if not repeats_line(code, source, target):
        return _monitoring.DISABLE
    thread, frame = here.thread, sys._getframe(1)
    if thread is None or thread.loop_watch is None or not isinstance(monitor := thread.lines, _Monitor):
        return None
    if (state := monitor.state_of(frame)) is not None:
        state.previous_line = frame.f_lineno
        thread.loop_watch.on_line(thread, frame, state, frame.f_lineno)
    return None


def _on_monitored_instruction(_code: CodeType, offset: int) -> None:
    thread = here.thread
    if thread is not None and isinstance(monitor := thread.lines, _Monitor):
        frame = sys._getframe(1)
        if (state := monitor.state_of(frame)) is not None:
            for point in state.watched.inner.get(offset, ()):
                monitor.listener.on_inner_point(thread, frame, state, point)


def _on_monitored_call(_code: CodeType, offset: int, function: object, _argument: object) -> None:
    thread = here.thread
    if thread is not None and isinstance(monitor := thread.lines, _Monitor) and (state := monitor.state_of(sys._getframe(1))):
        if type(function) is MethodType:
            function = function.__func__
        is_python = type(function) is FunctionType and classify(function.__code__.co_filename).name
        state.python_call = offset if is_python else -1


class _Tracer:
    """The events of one incarnation, from `sys.settrace`.  `other` is the trace function of a debugger or of coverage."""

    def __init__(self, listener: Listener) -> None:
        self.listener = listener
        self.other: Any = None
        self._attached = self._warned = self.raised = False

    def include(self, frames: Iterable[FrameType]) -> None:
        """Do nothing, because `attach` finds the frames."""

    def add(self, code: CodeType) -> None:
        """Do nothing, for the same reason."""

    def restart(self, frames: Iterable[FrameType]) -> None:
        """Forget the past of the frames, because events may have been missed."""
        for frame in frames:
            if isinstance(frame.f_trace, _FrameTracer):
                frame.f_trace.previous_line = frame.f_trace.python_call = -1

    def attach(self) -> None:
        """Start tracing the calling thread, including the frames that are already on its stack."""
        self.other, self._attached = sys.gettrace(), True
        find = self.listener.watchlist.find
        frame: FrameType | None = sys._getframe()
        while frame is not None:
            is_skipped = frame.f_globals.get("__name__") in _skipped_modules
            if not is_skipped and (watched := find(frame.f_code)) is not None:
                if isinstance(frame.f_trace, _FrameTracer):
                    frame.f_trace.watched, frame.f_trace.tracer = watched, self  # a fault may have changed both
                else:
                    frame.f_trace = _FrameTracer(self, watched, frame.f_trace)
                    frame.f_trace_lines = True  # the other trace function may have turned them off
                if watched.inner:
                    frame.f_trace_opcodes = True
            frame = frame.f_back
        sys.settrace(self.trace)

    def detach(self) -> None:
        """Put the other trace function back.  Warn if a debugger has taken over, because lines were then missed."""
        attached, self._attached = self._attached, False
        if sys.gettrace() == self.trace or self.raised or watchdog.alarmed:
            self.raised = False
            sys.settrace(self.other)
        elif attached and not self._warned:
            self._warned = True
            _write(2, _DISPLACED.encode())

    def close(self) -> None:
        """Do nothing, because no thread is attached between slices."""

    def trace(self, frame: FrameType, event: str, argument: object) -> Any:
        """Handle the start of a function, and return its local trace function."""
        local = None
        if self.other is not None:
            local = self.other(frame, event, argument)
            if sys.gettrace() != self.trace:  # coverage installs itself again at each call
                self.other = sys.gettrace()
                sys.settrace(self.trace)
        module = frame.f_globals.get("__name__")
        if module in _skipped_modules:
            return local
        code = frame.f_code
        file = classify(code.co_filename)
        if not file.name:
            if isinstance(module, str) and module.startswith(_SKIPPED_PACKAGES):
                _skipped_modules.add(module)
            return local
        listener = self.listener
        if listener.tracks_calls:
            _note_python_call(frame)
        if file.module:
            if listener.counts_packages and here.thread is not None:
                listener.on_package(here.thread, file)
            if not listener.watchlist.has_packages:
                return local
        watched = listener.watchlist.find(code)
        if watched is None:
            return local
        frame.f_trace_lines = True  # coverage turns them off in the files that it does not measure
        if watched.inner:
            frame.f_trace_opcodes = True
        return _FrameTracer(self, watched, local)


def _note_python_call(frame: FrameType) -> None:
    """Record the start of a function in its caller's state.  Constructors and generators are started by C code, so they do not count."""
    caller = frame.f_back
    if caller is not None and isinstance(caller.f_trace, _FrameTracer):
        code = frame.f_code
        if not code.co_flags & _RESUMABLE and code.co_name not in ("__init__", "__new__"):
            caller.f_trace.python_call = caller.f_lasti


class _FrameTracer(FrameState):
    """The local trace function of a watched frame.  `other` gets opcode events only if it has the attribute `wants_opcodes`."""

    __slots__ = ("_delays_lines", "_forwards_opcodes", "_other", "tracer")

    def __init__(self, tracer: _Tracer, watched: WatchedCode, other: Any) -> None:
        self.watched, self.tracer, self._other = watched, tracer, other
        self._forwards_opcodes = other is not None and hasattr(other, "wants_opcodes")
        self._delays_lines = other is not None and is_coverage(other)  # a thread that is preempted before a line may never run it
        self.previous_line = self.python_call = -1

    def __call__(self, frame: FrameType, event: str, argument: object) -> Any:
        thread = here.thread
        is_late = event == "opcode" or (event == "line" and self._delays_lines)
        if self._other is not None and self.tracer.other is not None and not is_late:
            self._other = self._other(frame, event, argument) or self._other
        if thread is None or thread.lines is None:
            if is_late and (self._forwards_opcodes or event == "line"):
                self._other(frame, event, argument)
            return self
        try:
            if event == "line":
                line = frame.f_lineno
                thread.lines.listener.on_line(thread, frame, self, line)
                self.previous_line = line
                if is_late:
                    self._other(frame, event, argument)
                if self.watched.inner and not self._forwards_opcodes:
                    frame.f_trace_opcodes = line in self.watched.inner_lines
            elif event == "opcode":
                for point in self.watched.inner.get(frame.f_lasti, ()):
                    thread.lines.listener.on_inner_point(thread, frame, self, point)
                if self._forwards_opcodes:  # after the preemption, because the instruction runs after it
                    self._other(frame, event, argument)
        except BaseException:
            self.tracer.raised = True  # Python now removes the trace function
            if self._delays_lines:
                frame.f_trace = ResumeTracing(frame, self._other)  # type: ignore[assignment]  # it is never called
            raise
        return self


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


def call_as_program(frame: FrameType, function: Callable[..., None], *arguments: object) -> None:
    """Call a function from the callback for an event of `frame`."""
    write_back_locals(frame)  # later, it would undo other threads' stores to cells
    # Python sends no events while a callback runs, and the simulator would take all code for a debugger's.
    sys.call_tracing(function, arguments)


_write = os.write
"""The real function, which bypasses the host's output and therefore the digest."""

if sys.version_info >= (3, 12):
    LineEvents = _Monitor
    on_new_project(_monitoring.restart_events)  # the functions of a former library may have been disabled
else:
    LineEvents = _Tracer
