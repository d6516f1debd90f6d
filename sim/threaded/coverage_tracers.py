"""Give each greenlet that carries a thread its own tracer of coverage.py, as each real thread has.

Coverage's `ctrace` and `pytrace` keep a stack of the running functions.  If threads shared one tracer, it would book the lines of one
thread on the file of another.  `sysmon` keeps no stack, and needs nothing.
"""

import sys
import threading
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Callable
from contextlib import redirect_stderr
from types import CodeType, FrameType
from typing import Any, ClassVar

from ..engines import driving as running

__all__ = ["ThreadCoverage", "is_coverage", "preemptible", "relay_real_thread", "report_line"]

preemptible: dict[int, CodeType] = {}
"""The functions, by `id`, whose lines `line_events.py` watches through `sys.monitoring`."""


def is_coverage(trace: object) -> bool:
    """Return True if a trace function belongs to coverage.py, or forwards to it."""
    return type(trace) is _Relay or type(getattr(trace, "__self__", trace)).__module__.partition(".")[0] == "coverage"


class _Relay:
    """A trace function that forwards a simulated thread's events to coverage.

    - It forwards only the events of frames whose start it has seen.  `ctrace` alone would take the returns of other frames for those
      of the program.
    - It leaves the lines of `preemptible` functions to `report_line`.  Python calls a trace function before the tools of
      `sys.monitoring`, but a thread that is preempted before a line may never run it.
    """

    __slots__ = ("tracer",)

    def __init__(self, tracer: Any) -> None:
        self.tracer = tracer

    def __call__(self, frame: FrameType, event: str, argument: object) -> _Relay:
        if event != "line" or id(frame.f_code) not in preemptible:
            self.tracer(frame, event, argument)
            if event == "call" and sys.gettrace() is self.tracer:  # `ctrace` installs itself again at each call
                sys.settrace(self)
        return self


def report_line(frame: FrameType) -> None:
    """Report to coverage that a frame of a `preemptible` function now runs its line."""
    if type(trace := frame.f_trace) is _Relay and frame.f_trace_lines:
        trace.tracer(frame, "line", None)


def relay_real_thread() -> None:
    """Prepare the calling OS thread's own tracer, if it has one, for preemptions."""
    if is_coverage(tracer := sys.gettrace()):
        sys.settrace(_Relay(tracer))


def _create_tracer(outer: object) -> _Relay:
    """Return the tracer that coverage gives to a new real thread.  If it is configured for greenlets instead, `outer` serves them all."""
    found: list[Any] = []
    # A Thread keeps a reference to `sys.stderr`, and a host's stream would keep its world alive.
    with running.outside(), redirect_stderr(getattr(sys.stderr, "real", sys.stderr)):
        thread = threading.Thread(target=lambda: found.append(sys.gettrace()), name="killpoint coverage")
        thread.start()
        thread.join()
    return _Relay(next(filter(is_coverage, found), outer))


class ThreadCoverage:
    """The tracer of one simulated thread.  `outer` is the tracer of the thread that drives the world."""

    _idle: ClassVar[list[_Relay]] = []
    """The tracers of ended threads.  They are reused, because coverage keeps every tracer until it stops."""
    _idle_outer: ClassVar[object] = None

    def __init__(self, outer: object) -> None:
        if ThreadCoverage._idle_outer != outer:  # another measurement has begun
            ThreadCoverage._idle_outer = outer
            self._idle.clear()
        self.outer = outer
        self._own: _Relay | None = self._idle.pop() if self._idle else _create_tracer(outer)

    def switch(self, switch: Callable[[], object]) -> None:
        """Call the `switch` method of the thread's greenlet with the thread's tracer.

        Both changes are made in this frame, so that each tracer sees the returns of exactly the calls that it has seen.
        """
        own, outer = self._own, self.outer
        try:
            sys.settrace(own)
            switch()
        finally:
            left = sys.gettrace()
            if left is None or left is own:  # any other one is a debugger's
                sys.settrace(outer)  # type: ignore[arg-type]
            if left is not own:  # its stack lacks some returns
                self._own = None

    def release(self) -> None:
        """Offer the tracer of an ended thread to later ones."""
        if self._own is not None and ThreadCoverage._idle_outer == self.outer:
            self._idle.append(self._own)
        self._own = None
