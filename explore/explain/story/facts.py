"""Record which lines of the subjects ran, and where tasks were created, in the traced run that also builds the request trees."""

from __future__ import annotations

import asyncio
import sys
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from types import FrameType, TracebackType
from typing import Any, NamedTuple

import trio

from ....report.failures.story import SourceLine
from ....sim.record import Record
from ....sim.recording.trace import TraceEvent
from ....sim.scenario import Scenario
from ..changes.tracer import Call, Function
from ..questions.question import Question
from ..races.files import is_observed
from ..spans.choice import list_wanted_events
from ..spans.recorder import SpanInquiry

__all__ = ["FactInquiry", "Site", "Visit"]

_MOST_CALLS, _MOST_STEPS = 500_000, 500_000
_ORIGIN_FRAMES = 12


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


class FactInquiry(SpanInquiry):
    """Traces a failing run until the event `end`.

    Attributes:
        ran: The latest visit of each line of a subject by its host, in the order of the first visits.
        raised: The same for the visits that an exception has reached.
        waits: The lines of the stacks that wait at the end of the run.
        origins: The stack that created the latest task that a new exception has ended, by the host and the type of that exception.
    """

    def __init__(self, record: Record, end: float, stop: Callable[[], bool]) -> None:
        super().__init__(Question("errors"), list_wanted_events(record), end, _MOST_CALLS)
        self.ran: dict[tuple[Function, int, str], Visit] = {}
        self.raised: dict[tuple[Function, int, str], Visit] = {}
        self.waits: set[SourceLine] = set()
        self.origins: dict[tuple[str, str], list[SourceLine]] = {}
        self._steps: Counter[int] = Counter()
        self._total_steps = 0
        self._stop = stop
        self._ending: object = None

    def step(self, frame: FrameType, call: Call) -> None:
        """Record a line of a subject."""
        super().step(frame, call)
        if self._total_steps >= _MOST_STEPS:
            call.wants_lines &= bool(call.state) or self.is_near
        elif call.number in self.subjects:
            self._total_steps += 1
            self._steps[call.number] += 1
            self.ran[call.function, frame.f_lineno, call.host] = Visit(call, self.tracer.world.now, self._steps[call.number])

    def fail(self, frame: FrameType, call: Call, error: BaseException, link: TracebackType | None) -> None:
        """Record the visit that an exception has reached."""
        super().fail(frame, call, error, link)
        if call.number in self.subjects:
            self.raised[call.function, frame.f_lineno, call.host] = Visit(call, self.tracer.world.now, self._steps[call.number])

    def leave(self, frame: FrameType, call: Call, result: object, *, raised: bool) -> None:
        """Keep the origin of a task that an exception ends."""
        if raised and call.parent is None and call.state and call.host not in self.processes:
            flight = call.state[-1].flight
            if flight is not self._ending:  # the same exception may also end the tasks that await this one
                self.origins[call.host, flight.row.kind] = _find_origin()
            self._ending = flight
        super().leave(frame, call, result, raised=raised)

    def event(self, event: TraceEvent) -> None:
        """End the tracing when asked to."""
        if self._stop():
            self.tracer.is_over = self.is_cut = True
        super().event(event)

    def look_at_end(self) -> None:
        """Keep the lines at which the tasks wait."""
        for machine in self.tracer.world.machines.values():
            if machine.engine is not None and machine.processes is None:
                frames = (frame for wait in machine.engine.list_waits() for frame in wait.frames)
                self.waits.update(SourceLine(frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name) for frame in frames)

    def trace(self, record: Record, scenario: type[Scenario]) -> Record:
        """Trace the run of a record.  After a crash, coroutines remember where they were created."""
        evidence = record.failure.evidence if record.failure else None
        depth = sys.get_coroutine_origin_tracking_depth()
        if evidence is not None and evidence.category == "crash":
            sys.set_coroutine_origin_tracking_depth(_ORIGIN_FRAMES)
        try:
            return self.replay(record.schedule, scenario, probes=False)
        finally:
            sys.set_coroutine_origin_tracking_depth(depth)


def _find_origin() -> list[SourceLine]:
    """Return the frames that created the coroutine of the running task, or none in a plain thread."""
    coroutine: Any = None
    with suppress(RuntimeError):
        coroutine = trio.lowlevel.current_task().coro
    with suppress(RuntimeError):
        coroutine = (task := asyncio.current_task()) and task.get_coro()
    lines = [SourceLine(*each) for each in getattr(coroutine, "cr_origin", None) or ()]
    return [line for line in lines if is_observed(line.file) and not line.function.startswith("<")]
