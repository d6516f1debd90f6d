"""The shared parts of the questions that trace the hosts' code."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from types import FrameType, TracebackType
from typing import Any

from ....report.answers.rows import AnswerRow
from ....report.formatting import seconds
from ....sim.record import Record
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ..changes.snapshots import Node
from ..changes.tracer import Call, Function, Listener, Tracer
from .processes import ProcessEvents
from .question import Answer, CallRow, Question, QuestionError, describe_nearest
from .values import Named, Values

__all__ = ["CallInquiry", "Inquiry", "SeenCall"]


class Inquiry(Listener):
    """Collects the answer to one question."""

    def __init__(self, question: Question) -> None:
        self.question = question
        self.subject = question.subjects[0] if question.subjects else None
        self.limit = question.limit or 1 << 40
        self.tracer = Tracer()
        self.values = Values(self.tracer, full=question.full)
        self.notes: list[str] = []
        self.processes: dict[str, ProcessEvents] = {}

    def trace_processes(self, machine: Any) -> Any:
        """Trace a process host if the question asks about it."""
        events = self.processes.setdefault(machine.name, ProcessEvents(self, machine))
        return events.host if events.is_asked else None

    def replay(self, schedule: Schedule, scenario: type[Scenario], *, probes: bool = True) -> Record:
        """Trace a run, with or without its recovery probes."""
        record = self.tracer.run(self, schedule, scenario, self.question.options.replace(probes=probes))
        if record is None:
            raise QuestionError("the scenario's own code failed in the traced replay; `killpoint determinism FILE` compares two runs")
        self.notes += dict.fromkeys(note for events in self.processes.values() for note in events.list_notes())
        if self.tracer.cut is not None:
            time, reason = self.tracer.cut
            self.notes.append(f"Tracing ended at {seconds(time)}, where {reason}.")
        only = self.question.only
        if only and self.tracer.functions and not any(map(self.includes, self.tracer.functions.values())):
            parts = (part for each in self.tracer.functions.values() for part in each.code.co_filename.split("/")[-3:])
            self.notes.append(f"No traced code has {only!r} in its path{describe_nearest(only, parts)}.")
        return record

    def includes(self, function: Function) -> bool:
        """Return True unless `only` leaves the function's file out."""
        return (self.question.only or "") in function.code.co_filename

    def answer(self, rows: Sequence[AnswerRow], record: Record, omitted: int = 0) -> Answer:
        """Return the first rows, and count the others."""
        omitted += sum(events.host.omitted for events in self.processes.values())
        return Answer(tuple(rows[: self.limit]), record, omitted + len(rows[self.limit :]), tuple(self.notes))


@dataclass(eq=False)
class SeenCall:
    """The copies for a call's row.  They are formatted only if the row is shown."""

    call: Call
    arguments: Named
    result: object = Node("error", "StopIteration")  # the only exception that the tracer does not report
    raised: bool = False
    ended: float | None = None
    count: int = 1
    errors: dict[int, object] = field(default_factory=dict)
    """The last exception at each offset."""

    def to_row(self, values: Values, depth: int = 0) -> CallRow:
        """Format the call."""
        call, function = self.call, self.call.function
        source = function.locate(function.code.co_firstlineno)
        row = CallRow(call.number, call.time, call.host, depth, function.name, source, values.format_all(self.arguments), count=self.count)
        if self.ended is not None:
            row.outcome = "raised" if self.raised else "returned"
            row.result, row.ended = values.format(self.result, function.code.co_name), self.ended
        return row


class CallInquiry(Inquiry):
    """A question about a function or a call.  The state of a chosen call is a `SeenCall`."""

    _is_found = False
    _last = 0

    def is_subject(self, call: Call) -> bool:
        """Return True if the question names this call or its function."""
        self._last = max(self._last, call.number)
        matches = call.number == self.subject or f".{call.function.name}".endswith(f".{self.subject}")
        self._is_found |= matches
        return matches

    def check_subject(self) -> None:
        """Refuse a function or a call that the run did not have."""
        if self.subject is None or self._is_found or self.tracer.cut is not None:
            return
        if isinstance(self.subject, int):
            raise QuestionError(f"there is no call #{self.subject}; the in-process hosts made {self._last} calls")
        names = (each.name if "." in self.subject else each.code.co_name for each in self.tracer.functions.values())
        raise QuestionError(f"no function {self.subject!r} was called{describe_nearest(self.subject, names)}")

    def note_callers(self, call: Call) -> None:
        """Name the callers of a call in a note."""
        if call.host in self.processes and (sites := self.processes[call.host].sites.get(call.number)):
            self.notes += [f"#{call.number} was called at {sites[0]}", *(f"  < {site}" for site in sites[1:])]
            return
        callers, outer = [], call.parent
        while outer is not None:
            callers.append(f"{outer.function.name} #{outer.number}")
            outer = outer.parent
        if len(callers) > 6:
            callers[5:-1] = ["..."]
        if callers:
            self.notes.append(f"#{call.number} was called by {' < '.join(callers)}.")

    def fail(self, frame: FrameType, call: Call, error: BaseException, _link: TracebackType | None) -> None:
        """Keep the exception, in case it ends the call."""
        if isinstance(call.state, SeenCall):
            call.state.result = call.state.errors[frame.f_lasti] = self.values.take(error)
            call.wants_lines = True

    def step(self, _frame: FrameType, call: Call) -> None:
        """Keep the handled exception, because a bare `raise` has no event."""
        if call.state.errors and sys.exception() is not None:
            call.state.result = self.values.take(sys.exception())

    def leave(self, frame: FrameType, call: Call, result: object, *, raised: bool) -> None:
        """Keep the outcome of a chosen call."""
        if isinstance(call.state, SeenCall):
            call.state.raised, call.state.ended = raised, self.tracer.world.now
            if raised:  # a `finally` may have caught another exception since
                call.state.result = call.state.errors.get(frame.f_lasti, call.state.result)
            else:
                call.state.result = self.values.take(result)
