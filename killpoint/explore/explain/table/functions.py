"""Add the functions, changes, disk operations and observations of a run to the causes for which they happened.

**Subjects** are the user's functions, and the functions of a package that the user's code has called.  Of any other package, such as a
transport or a server, only the outermost frame is kept.
"""

import asyncio
import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from contextlib import suppress
from itertools import islice
from math import inf
from types import FrameType, TracebackType
from typing import Any

import trio

from ....report.failures.story import SourceLine
from ....sim.base.frames import name_package, walk_host_frames
from ....sim.base.run_options import UNPROBED, RunOptions
from ....sim.record import DEATHS
from ....sim.recording.trace import TRACED_BYTES, TraceEvent
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ....sim.world import World
from ..changes.places import Place
from ..changes.tracer import Call, Tracer
from ..questions.question import Question
from ..races.files import is_observed
from .budget import Budget
from .errors import ErrorRecorder, Flight
from .events import RECEIVERS, Change, Event, Output, Part, SeenCall, Span, Table
from .variables import Variables

__all__ = ["TRANSPORTS", "TreeRecorder", "TrialRecorder", "find_task_origin", "is_subject"]

TRANSPORTS = ("anyio", "httpx", "httpcore", "greenlet", "gevent")
"""The packages that are never subjects.  Killpoint's own HTTP client calls some of them."""
_CALL_WORK = 25

_BYTES = 4_000_000
"""The most bytes of segments that are kept uncut."""
_OUTPUTS = ("disk", "observe", "log")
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


class TreeRecorder(ErrorRecorder):
    """Also records the functions, variables and outputs until the trace event `end`, and arranges them in request trees.

    Attributes:
        subjects: The package of each running subject, by the number of its call.
        called: The packages that the user's code has called.
        is_cut: Whether a limit has ended the tracing of functions and exceptions.
        raising: The cause under which each host has last met an exception.
        variables: The recorder of the variables, or None to leave them out.
        shown_steps: The steps that a tree will show of each cause, or None for all.  The values of a package's later calls are not
            copied, because that would be most of the cost of tracing a framework.
    """

    shown_steps: int | None = None

    def __init__(
        self, question: Question, budget: Budget, end: float = inf, *, decisions: bool = False, tracer: Tracer | None = None
    ) -> None:
        super().__init__(question, tracer)
        self.budget, self.end = budget, end
        self.subjects: dict[int, str] = {}
        self.called: set[str] = set()
        self.raising: dict[str, Span] = {}
        self.is_cut = False
        self.process_hosts: set[str | None] = set()
        self.variables: Variables | None = Variables(self, budget, self.on_change, decisions=decisions)
        self._room = _BYTES
        self._running: dict[Call, tuple[SeenCall, dict[Span, Part]]] = {}
        """The running calls that are kept, each with its part under each cause."""

    def begin(self, world: World) -> None:
        """Keep whole segments, because half of a secret would not be masked."""
        super().begin(world)
        world.network.trace_uncut(self._keeps_bytes)

    def _keeps_bytes(self, _sender: str, _receiver: str, size: int) -> bool:
        self._room -= size
        return self._room >= 0 or self.budget.is_near

    def enter(self, frame: FrameType, call: Call) -> None:
        """Record a subject, and the outermost frame of any other package."""
        package, parent = name_package(call.function.code.co_filename), call.parent
        if call.host in self.processes:  # such a host reports only the calls that an exception reaches
            is_called = parent is not None and not name_package(parent.function.code.co_filename)
            self.called.add(package if is_called else "")
            return
        outer = None if parent is None else self.subjects.get(parent.number, "another package")
        if is_subject(package, outer, self.called):
            self.called.add(package)
            self.subjects[call.number] = package
            call.wants_lines = True
        elif parent is not None and name_package(parent.function.code.co_filename) == package:
            return
        if self.is_cut:
            return
        cause = self.causes.find_current()
        is_kept = self.budget.spend("functions", cause, _CALL_WORK)
        seen = SeenCall(call, (), has_values=not package)
        self._running[call] = seen, {}
        if not is_kept:
            return
        self.add(seen, call.host)
        part = self._list_parts(call, cause)[-1]
        part.is_continued = part.is_idle = False
        if not package:  # all values of the user's functions are searched for secrets
            seen.arguments = self.values.take_arguments(frame, call)
        elif self.shown_steps is None or part in islice(cause.walk(), self.shown_steps):  # a step never moves forward
            seen.has_values = True
            seen.arguments = self.values.take_arguments(frame, call, omitted=RECEIVERS)

    def _list_parts(self, call: Call | None, cause: Span) -> list[Part]:
        """Return the parts of a call and its callers under a cause, outermost first.  Create those that are missing."""
        stack = []
        while call is not None:
            if call in self._running:
                stack.append(self._running[call])
            call = call.parent
        path: list[Part] = []
        for seen, parts in reversed(stack):
            if cause not in parts:
                is_listed = seen.call.number in self.subjects
                parts[cause] = self.add(Part(seen, is_listed, is_idle=is_listed), cause.host)
                (path[-1] if path else cause).children.append(parts[cause])
            path.append(parts[cause])
        return path

    def attach(self, event: Event) -> None:
        """Put an event below the running functions."""
        assert event.cause is not None
        _, calls = self.tracer.list_stack(sys._getframe())
        event.callers = tuple(self._list_parts(calls[0] if calls else None, event.cause))
        if not event.stack:
            self._read_stack(event)
        (event.callers[-1] if event.callers else event.cause).children.append(event)

    def _read_stack(self, event: Event) -> None:
        """Give an event the traced lines of the running task, and those that created the task."""
        lines = []
        for frame in walk_host_frames(sys._getframe()):
            if frame.f_code is _RUN_CALLBACK:  # the callers of the event loop do not work for its tasks
                break
            call = self.tracer.calls.get(id(frame))
            if call is not None and call.function.code is frame.f_code:
                lines.append(call.function.locate(frame.f_lineno))
        event.stack, event.creators = tuple(lines), tuple(find_task_origin())

    def on_change(self, change: Change, _place: Place) -> None:
        """Put a change into its tree."""
        if not change.initial:
            self.attach(change)

    def keep(self, flight: Flight) -> None:
        """Add an exception with its stack."""
        super().keep(flight)
        if flight.host not in self.processes:
            self._read_stack(flight)

    def step(self, frame: FrameType, call: Call) -> None:
        """Follow a line of a subject or of a call that has met an exception."""
        if call.state:
            super().step(frame, call)
        package = self.subjects.get(call.number)
        call.wants_lines = package is not None or bool(call.state)
        if package is None:
            return
        if call in self._running:
            cause = self.causes.find_current()
            if self.budget.spend("functions", cause, 1):
                part = self._running[call][1].get(cause) or self._list_parts(call, cause)[-1]
                part.is_idle = False
        if not package and self.variables is not None:
            self.variables.step(frame, call)

    def fail(self, frame: FrameType, call: Call, error: BaseException, link: TracebackType | None) -> None:
        """Keep an exception, in case it ends the call."""
        if self.variables is not None:
            self.variables.fail(frame, call, error, link)
        if self.is_cut:
            return
        super().fail(frame, call, error, link)
        if call in self._running:
            self.values.note_error(self._running[call][0], frame, error)
            self.raising[call.host] = self.causes.find_current()

    def leave(self, frame: FrameType, call: Call, result: object, *, raised: bool) -> None:
        """Keep the outcome of a call."""
        super().leave(frame, call, result, raised=raised)
        if self.variables is not None:
            self.variables.leave(frame, call, result, raised=raised)
        self.subjects.pop(call.number, None)
        if call in self._running:
            seen, parts = self._running.pop(call)
            if parts:
                self.values.note_end(seen, frame, result, raised=raised)

    def event(self, event: TraceEvent) -> None:
        """Record a cause, an output or a death."""
        if event.index > self.end:
            self.tracer.is_over = True
        if self.tracer.is_over:
            return
        super().event(event)
        self.budget.note_event(event)
        if self.variables is not None:
            self.variables.event(event)
        world = self.tracer.world
        if event.host in world.machines and world.machines[event.host].processes is not None:
            self.process_hosts.add(event.host)
        if event.kind in DEATHS:
            self._note_death(event)
        elif event.kind in _OUTPUTS and self.tracer.is_live() and world.running.name == event.host:
            data = bytes(world.event_log.written[:TRACED_BYTES]) if event.kind == "disk" else None
            output = self.table.outputs[event.index] = self.add(Output(event, data), world.running.name)
            if event.kind == "log":  # a tree has no row for it
                self._read_stack(output)
            else:
                self.attach(output)

    def _note_death(self, event: TraceEvent) -> None:
        for call in [call for call in self._running if call.host == event.host]:
            for part in self._running.pop(call)[1].values():
                part.ending = event


class TrialRecorder(TreeRecorder):
    """Records only the variables and the outputs of the user's code, for a variation of a run."""

    def __init__(self, budget: Budget) -> None:
        super().__init__(Question("writes"), budget, tracer=Tracer(packages=False, probes=False))
        self.is_cut = True

    def run(self, schedule: Schedule, scenario: type[Scenario], options: RunOptions = UNPROBED) -> Table | None:
        """Trace a run.  Return None if the scenario's own code fails."""
        record = self.tracer.run(self, schedule, scenario, options)
        if record is None:
            return None
        self.table.record = record
        return self.table
