"""Record the table of a failing run, and also which lines of the subjects ran and where tasks were created."""

import sys
from collections import Counter
from collections.abc import Callable
from math import inf
from types import FrameType, TracebackType
from typing import NamedTuple

from ....report.failures.story import SourceLine
from ....report.formatting import seconds
from ....sim.record import DEATHS, Record
from ....sim.recording.trace import TraceEvent
from ....sim.scenario import Scenario
from ..changes.tracer import Call, Function
from ..questions.question import Question
from ..table.events import Span
from ..table.functions import TreeRecorder, find_task_origin
from ..trees.choice import plan_budget
from ..trees.rows import STORY_STEPS

__all__ = ["Site", "Stay", "StoryRecorder", "Visit", "is_spinning"]

_MOST_CALLS, _MOST_STEPS = 500_000, 500_000
"""The calls and the lines that are traced after the hosts' starts.  Each limit takes a few seconds."""
_START_FACTOR = 4
"""The starts together may take this many times as much.  A web framework's start makes over 500,000 calls."""
_ORIGIN_FRAMES = 16
"""Enough frames to pass a database driver, and reach its caller."""


class Site(NamedTuple):
    """A line of a function.  Its traced `call` had started this many lines as `step`."""

    source: SourceLine
    name: str
    call: int | None = None
    step: int = 0


class Visit(NamedTuple):
    """The start of a line in a call, at a virtual `time`.  `step` counts the lines that the call has started."""

    call: Call
    time: float
    step: int


class Stay(NamedTuple):
    """The time that a call has spent at one line for a `cause`.  It `began` after `event`, as the run's line number `order`."""

    cause: Span
    call: Call
    line: int
    event: int
    order: int
    began: float
    ended: float = inf
    has_returned: bool = False
    """Whether the line went on by itself, without an exception or a kill."""


def _is_unanswered(stay: Stay) -> bool:
    """Return False for a handler that had already answered, and for a client whose wait has ended as usual or with an answer."""
    if stay.cause.kind == "call":
        sent = [step for step in stay.cause.list_requests() if stay.began <= step.time < stay.ended]
        return not stay.has_returned and not (sent and sent[-1].answer is not None and sent[-1].answer.time <= stay.ended)
    return stay.cause.answer is None or stay.cause.answer.time > stay.began


def is_spinning(record: Record) -> bool:
    """Return True if a run has failed because a host never waited.  Each further run of it waits for the watchdog."""
    return record.failure is not None and record.failure.signature[1] == "crash:NeverYields"


class StoryRecorder(TreeRecorder):
    """Traces a failing run until the event `end`.

    Attributes:
        ran: The latest visit of each line of a subject by its host, in the order of the first visits.
        raised: The same for the visits that an exception has reached.
        waits: The lines of the stacks that wait at the end of the run.
        origins: The stack that created the latest task that a new exception has ended, by the host and the type of that exception.
    """

    shown_steps = STORY_STEPS

    def __init__(self, record: Record, end: float, stop: Callable[[], bool]) -> None:
        super().__init__(Question("errors"), plan_budget(record, end), end, decisions=True)
        if not is_spinning(record):
            self.tracer.longest_slice *= _START_FACTOR
        self.ran: dict[tuple[Function, int, str], Visit] = {}
        self.raised: dict[tuple[Function, int, str], Visit] = {}
        self.waits: set[SourceLine] = set()
        self.origins: dict[tuple[str, str], list[SourceLine]] = {}
        self._stays: list[Stay] = []
        self._lines: dict[Call, Stay] = {}
        self._steps: Counter[int] = Counter()
        self._calls_by_phase: Counter[bool] = Counter()
        self._steps_by_phase: Counter[bool] = Counter()
        self._stop = stop
        self._ending: object = None

    def enter(self, frame: FrameType, call: Call) -> None:
        """Record only the variables and the requests beyond the limit.  The starts have a limit of their own."""
        is_start = self.budget.is_starting(call.host)
        most = _MOST_CALLS * _START_FACTOR if is_start else _MOST_CALLS
        self._calls_by_phase[is_start] += 1
        if self._calls_by_phase[is_start] == most and not self.is_cut:
            self.is_cut, self.tracer.is_over = True, self.variables is None
            self.tracer.skip_packages()
            self.tracer.cut = call.time, f"the hosts had made {most:,} calls{' to start' if is_start else ''}"
        super().enter(frame, call)

    def describe_limit(self) -> tuple[str, ...]:
        """Return a sentence if a limit has ended the tracing."""
        if self.tracer.cut is None:
            return ()
        time, reason = self.tracer.cut
        return (f"Tracing ended at {seconds(time)}, where {reason}.  Later functions and exceptions are missing.",)

    def step(self, frame: FrameType, call: Call) -> None:
        """Record a line of a subject."""
        super().step(frame, call)
        self._end_stay(call)
        is_start = self.budget.is_starting(call.host)
        if self.is_cut or self._steps_by_phase[is_start] >= _MOST_STEPS:
            has_variables = self.variables is not None and self.subjects.get(call.number) == ""
            call.wants_lines &= has_variables or bool(call.state) or self.budget.is_near or is_start  # a main loop begins in the start
        elif call.number in self.subjects:
            self._steps_by_phase[is_start] += 1
            self._steps[call.number] += 1
            self.ran[call.function, frame.f_lineno, call.host] = Visit(call, self.tracer.world.now, self._steps[call.number])
            world, order = self.tracer.world, self._steps_by_phase.total()
            self._lines[call] = Stay(self.causes.find_current(), call, frame.f_lineno, world.event_log.index, order, world.now)

    def _end_stay(self, call: Call, *, has_returned: bool = True) -> None:
        stay = self._lines.pop(call, None)
        if stay is not None and stay.began < self.tracer.world.now:
            self._stays.append(stay._replace(ended=self.tracer.world.now, has_returned=has_returned))

    def find_wait(self, invoked: int, ended: float) -> Stay | None:
        """Return the last line at which a task has worked for a client's call for half of that call's time, or None."""
        found = []
        for stay in (*self._stays, *self._lines.values()):
            call = stay.cause.list_causes()[-1]
            is_long = 2 * (min(stay.ended, ended) - stay.began) > ended - call.time
            if (call.kind, call.index) == ("call", invoked) and is_long and _is_unanswered(stay):
                found.append(stay)
        return max(found, key=lambda stay: stay.order, default=None)

    def fail(self, frame: FrameType, call: Call, error: BaseException, link: TracebackType | None) -> None:
        """Record the visit that an exception has reached."""
        super().fail(frame, call, error, link)
        self._end_stay(call, has_returned=False)
        if call.number in self.subjects and not self.is_cut:
            self.raised[call.function, frame.f_lineno, call.host] = Visit(call, self.tracer.world.now, self._steps[call.number])

    def leave(self, frame: FrameType, call: Call, result: object, *, raised: bool) -> None:
        """Keep the origin of a task that an exception ends."""
        self._end_stay(call)
        if raised and call.parent is None and call.state and call.host not in self.processes:
            flight = call.state[-1].flight
            if flight is not self._ending:  # the same exception may also end the tasks that await this one
                self.origins[call.host, flight.name] = find_task_origin()
            self._ending = flight
        super().leave(frame, call, result, raised=raised)

    def event(self, event: TraceEvent) -> None:
        """End the tracing when asked to."""
        if self._stop():
            self.tracer.is_over = self.is_cut = True
        if event.kind in DEATHS:
            for call in [call for call in self._lines if call.host == event.host]:
                self._end_stay(call, has_returned=False)
        super().event(event)

    def look_at_end(self) -> None:
        """Keep the lines at which the tasks wait."""
        for machine in self.tracer.world.machines.values():
            if machine.engine is not None and machine.processes is None:
                frames = (frame for wait in machine.engine.list_waits() for frame in wait.frames)
                self.waits.update(SourceLine(frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name) for frame in frames)

    def trace(self, record: Record, scenario: type[Scenario], *, probes: bool = False) -> Record:
        """Trace the run of a record.  Coroutines remember where they were created."""
        depth = sys.get_coroutine_origin_tracking_depth()
        sys.set_coroutine_origin_tracking_depth(_ORIGIN_FRAMES)
        try:
            return self.replay(record.schedule, scenario, probes=probes)
        finally:
            sys.set_coroutine_origin_tracking_depth(depth)
