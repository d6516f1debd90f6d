"""Add the functions, changes, disk operations and observations of a run to the causes for which they happened.

**Subjects** are the user's functions, and the functions of a package that the user's code has called.  Of any other package, such as a
transport or a server, only the outermost frame is kept.
"""

from __future__ import annotations

import asyncio
import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import Counter
from collections.abc import Callable, Container
from contextlib import suppress
from math import inf
from types import FrameType, TracebackType
from typing import Any

import trio

from ....report.failures.story import SourceLine
from ....sim.base.frames import name_package, walk_host_frames
from ....sim.record import DEATHS
from ....sim.recording.trace import TraceEvent
from ....sim.world import World
from ..changes.places import Place
from ..changes.recorder import Change, ChangeRecorder
from ..changes.tracer import Call, Tracer
from ..questions.errors import ErrorInquiry, Flight
from ..questions.question import Question
from ..questions.traced import SeenCall
from ..races.files import is_observed
from .causes import Causes
from .span import Kind, Span

__all__ = ["TRANSPORTS", "SpanInquiry", "find_task_origin", "is_subject"]

TRANSPORTS = ("anyio", "httpx", "httpcore", "greenlet", "gevent")
"""The packages that are never subjects.  Killpoint's own HTTP client calls some of them."""
_WORK, _SPAN_WORK = 600_000, 25
"""The work for the wanted causes, and as much for the starts and for all others.  Copying one value is one unit of about 1 µs."""
_NEAR = 300
"""The events before a wanted event, and after a restart, during which every cause is wanted."""
_BYTES = 4_000_000
"""The most bytes of segments that are kept uncut."""
_OUTPUTS: dict[str, Kind] = {"disk": "disk", "observe": "observation", "log": "log"}
_RUN_CALLBACK = asyncio.Handle._run.__code__


def is_subject(package: str, outer: str | None, called: set[str]) -> bool:
    """Return True if a function of `package` is a subject.  `outer` is the package of its caller, or None at the start of a task."""
    if package in TRANSPORTS:
        return False
    return package in called if outer is None and package else not package or outer in ("", package)


def find_task_origin() -> list[SourceLine]:
    """Return the lines that created the coroutine of the running task.  Return none in a plain thread, or if origins are not tracked."""
    coroutine: Any = None
    with suppress(RuntimeError):
        coroutine = trio.lowlevel.current_task().coro
    with suppress(RuntimeError):
        coroutine = (task := asyncio.current_task()) and task.get_coro()
    lines = []
    for file, line, function in getattr(coroutine, "cr_origin", None) or ():
        if (file, function) == (_RUN_CALLBACK.co_filename, _RUN_CALLBACK.co_name):
            break
        if is_observed(file) and not function.startswith("<"):
            lines.append(SourceLine(file, line, function))
    return lines


class _Changes(ChangeRecorder):
    """Finds the changes in the calls of another listener's tracer."""

    def __init__(self, tracer: Tracer, receive: Callable[[Change], None]) -> None:
        super().__init__(limit=sys.maxsize, decisions=False)
        self._tracer, self._receive = tracer, receive

    def on_change(self, change: Change, _place: Place) -> None:
        if not change.initial:
            self._receive(change)

    def measure_step(self, frame: FrameType, call: Call) -> int:
        """Follow a line, and return the work that this took."""
        before = self._copier.work + self._large_copier.work
        self.step(frame, call)
        return self._copier.work + self._large_copier.work - before

    def skip_step(self, call: Call) -> None:
        self._calls.pop(call, None)


class SpanInquiry(ErrorInquiry):
    """Builds the request trees of a run until the event `end`.

    In a long run, it keeps the steps of the calls that were invoked at the events `wanted`, and those shortly before these events.

    Attributes:
        subjects: The package of each running subject, by the number of its call.
        called: The packages that the user's code has called.
        is_near: Whether the run is shortly before a wanted event, or after a restart.
        outputs: The span of each disk operation, observation and log line, by its event.
        errors: The first exception of each type and origin that a call or a start has met, with its cause and its stack.
        is_cut: Whether a limit has ended the tracing.
        raising: The cause under which each host has last met an exception.
    """

    def __init__(self, question: Question, wanted: Container[int], end: float = inf) -> None:
        super().__init__(question)
        self.causes = Causes(self.tracer, self._attach)
        self.subjects: dict[int, str] = {}
        self.called: set[str] = set()
        self.outputs: dict[int, Span] = {}
        self.raising: dict[str, Span] = {}
        self.errors: dict[tuple[Span, str, SourceLine], tuple[Flight, Span, tuple[SourceLine, ...]]] = {}
        self._started: set[str | None] = set()
        self.is_cut = False
        self.end = end
        self._wanted = wanted
        self._near_until = 0
        self.is_near = False
        self.process_hosts: set[str | None] = set()
        self._work: Counter[str] = Counter()
        self._room = _BYTES
        self._changes = _Changes(self.tracer, self._add_change)
        self._running: dict[Call, tuple[SeenCall, dict[Span, Span]]] = {}
        """The running calls that are kept, each with its span under each cause."""

    def begin(self, world: World) -> None:
        """Keep whole segments, because half of a secret would not be masked."""
        self._changes.begin(world)
        world.network.trace_uncut(self._keeps_bytes)

    def _keeps_bytes(self, _sender: str, _receiver: str, size: int) -> bool:
        self._room -= size
        return self._room >= 0 or self.is_near

    def is_starting(self, host: str) -> bool:
        """Return True if a host has neither got a message nor made a call since its start."""
        return host not in self._started

    def _spend(self, cause: Span, work: int) -> bool:
        """Count work for a cause.  Return False if its limit is reached."""
        if self.is_starting(cause.host) and cause.kind == "start":
            account = "start"
        elif self.is_near or cause.list_causes()[-1].index in self._wanted:
            account = "wanted"
        else:
            account = "other"
        self._work[account] += work
        if self._work[account] > _WORK and account != "start":
            cause.is_partial = True
        return self._work[account] <= _WORK

    def enter(self, frame: FrameType, call: Call) -> None:
        """Give a span to a subject, and to the outermost frame of any other package."""
        if call.host in self.processes:  # such a host reports only the calls that an exception reaches
            is_called = call.parent is not None and not name_package(call.parent.function.code.co_filename)
            self.called.add(name_package(call.function.code.co_filename) if is_called else "")
            return
        package, parent = name_package(call.function.code.co_filename), call.parent
        outer = None if parent is None else self.subjects.get(parent.number, "another package")
        if is_subject(package, outer, self.called):
            self.called.add(package)
            self.subjects[call.number] = package
            call.wants_lines = True
        elif parent is not None and name_package(parent.function.code.co_filename) == package:
            return
        cause = self.causes.find_current()
        is_kept = self._spend(cause, _SPAN_WORK)
        self._running[call] = SeenCall(call, self.values.take_arguments(frame, call) if is_kept else ()), {}
        if is_kept:
            span = self._list_spans(call, cause)[-1]
            span.is_continued = span.is_idle = False

    def _list_spans(self, call: Call | None, cause: Span) -> list[Span]:
        """Return the spans of a call and its callers under a cause, outermost first.  Create those that are missing."""
        stack = []
        while call is not None:
            if call in self._running:
                stack.append(self._running[call])
            call = call.parent
        world, path = self.tracer.world, [cause]
        for seen, spans in reversed(stack):
            if cause not in spans:
                spans[cause] = Span("function", cause.host, world.now, world.event_log.index, cause, seen=seen, is_continued=True)
                spans[cause].is_idle = spans[cause].is_subject = seen.call.number in self.subjects
                path[-1].children.append(spans[cause])
            path.append(spans[cause])
        return path[1:]

    def _attach(self, span: Span) -> None:
        assert span.cause is not None
        _, calls = self.tracer.list_stack(sys._getframe())
        span.callers = tuple(self._list_spans(calls[0] if calls else None, span.cause))
        span.stack = self._read_stack()
        (span.cause, *span.callers)[-1].children.append(span)

    def _read_stack(self) -> tuple[SourceLine, ...]:
        """Return the traced lines of the running task.  `asyncio.wait_for` and the like start a task, so the creator's lines follow."""
        lines = []
        for frame in walk_host_frames(sys._getframe()):
            if frame.f_code is _RUN_CALLBACK:  # the callers of the event loop do not work for its tasks
                break
            call = self.tracer.calls.get(id(frame))
            if call is not None and call.function.code is frame.f_code:
                lines.append(call.function.locate(frame.f_lineno))
        return (*lines, *find_task_origin())

    def _add_change(self, change: Change) -> None:
        self._attach(Span("change", change.host, change.time, change.index, self.causes.find_current(), change=change))

    def step(self, frame: FrameType, call: Call) -> None:
        """Follow a line of a subject or of a call that has met an exception."""
        if call.state:
            super().step(frame, call)
        package = self.subjects.get(call.number)
        call.wants_lines = package is not None or bool(call.state)
        if package is None or call not in self._running:
            return
        cause = self.causes.find_current()
        if not self._spend(cause, 1):
            self._changes.skip_step(call)
            return
        span = self._running[call][1].get(cause) or self._list_spans(call, cause)[-1]
        span.is_idle = False
        if not package:
            self._spend(cause, self._changes.measure_step(frame, call))

    def fail(self, frame: FrameType, call: Call, error: BaseException, link: TracebackType | None) -> None:
        """Keep an exception, in case it ends the call."""
        super().fail(frame, call, error, link)
        flight, cause = call.state[-1].flight, self.causes.find_current()
        key = cause.list_causes()[-1], flight.row.kind, flight.row.origin
        if key not in self.errors:
            self.errors[key] = flight, cause, self._read_stack()
        if call in self._running:
            seen = self._running[call][0]
            seen.result = seen.errors[frame.f_lasti] = self.values.take(error)
            self.raising[call.host] = self.causes.find_current()

    def leave(self, frame: FrameType, call: Call, result: object, *, raised: bool) -> None:
        """Keep the outcome of a call."""
        super().leave(frame, call, result, raised=raised)
        self.subjects.pop(call.number, None)
        if call not in self._running:
            return
        self._changes.leave(frame, call, result, raised=raised)
        seen, spans = self._running.pop(call)
        if spans:
            seen.raised, seen.ended = raised, self.tracer.world.now
            seen.result = seen.errors.get(frame.f_lasti, seen.result) if raised else self.values.take(result)

    def event(self, event: TraceEvent) -> None:
        """Record a cause, a disk operation, an observation or a death."""
        if event.index > self.end:
            self.tracer.is_over = True
        if self.tracer.is_over:
            return
        self.causes.note_event(event)
        if event.kind in ("invoke", "deliver"):
            self._started.add(event.host)
        elif event.kind == "restart":
            self._started.discard(event.host)
        if event.host in self.tracer.world.machines and self.tracer.world.machines[event.host].processes is not None:
            self.process_hosts.add(event.host)
        if event.kind == "restart" or event.index + _NEAR in self._wanted:
            self._near_until = event.index + _NEAR
        self.is_near = event.index <= self._near_until
        if event.kind in DEATHS:
            self._note_death(event)
        elif event.kind in _OUTPUTS and self.tracer.is_live() and self.tracer.world.running.name == event.host:
            cause = self.causes.find_current()
            span = self.outputs[event.index] = Span(_OUTPUTS[event.kind], cause.host, event.time, event.index, cause, event=event)
            if span.kind == "log":  # a tree has no row for it
                span.stack = self._read_stack()
            else:
                self._attach(span)

    def _note_death(self, event: TraceEvent) -> None:
        for call in [call for call in self._running if call.host == event.host]:
            for span in self._running.pop(call)[1].values():
                span.ending = event
