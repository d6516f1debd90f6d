"""Trace a replay, and fill the table of its events."""

from collections.abc import Sequence
from typing import Any

from ....report.answers.rows import Answer, AnswerRow
from ....report.formatting import seconds
from ....sim.record import Record
from ....sim.recording.trace import TraceEvent
from ....sim.rerun import ObservedTrace
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ....sim.world import World
from ..changes.tracer import Function, Listener, Tracer
from ..questions.question import Question, QuestionError, describe_nearest
from .causes import Causes
from .events import Event, Table
from .processes import ProcessEvents
from .values import Values

__all__ = ["Recorder"]


class Recorder(Listener):
    """Records the calls, starts and messages of one replay in its `table`.  Subclasses add the events that their `question` needs."""

    def __init__(self, question: Question, tracer: Tracer | None = None) -> None:
        self.question = question
        self.subject = question.subjects[0] if question.subjects else None
        self.limit = question.limit or 1 << 40
        self.tracer = tracer or Tracer()
        self.table = Table()
        self.causes = Causes(self.tracer, self.table, self.attach)
        self.values = Values(self.tracer, full=question.full)
        self.notes: list[str] = []
        self.processes: dict[str, ProcessEvents] = {}

    def begin(self, world: World) -> None:
        """Receive the events of the recovery probes too."""
        self.table.probes = ObservedTrace(world, self.tracer)
        world.event_log.trace_probes_to(self.table.probes)

    def stamp[Kind: Event](self, event: Kind, host: str) -> Kind:
        """Give an event the current time, and the cause for which a host works."""
        world = self.tracer.world
        event.host, event.time, event.index, event.cause = host, world.now, world.event_log.index, self.causes.find_cause(host)
        return event

    def add[Kind: Event](self, event: Kind, host: str) -> Kind:
        """Add an event that happens on a host now."""
        self.table.add(self.stamp(event, host))
        return event

    def attach(self, event: Event) -> None:
        """Put an event of the running task into its request tree."""
        assert event.cause is not None
        event.cause.children.append(event)

    def event(self, event: TraceEvent) -> None:
        """Record a call, a start or a message."""
        if not self.tracer.is_over:
            self.causes.note_event(event)

    def trace_processes(self, machine: Any) -> Any:
        """Trace a process host if the question asks about it."""
        events = self.processes.setdefault(machine.name, ProcessEvents(self, machine))
        return events.host if events.is_asked else None

    def replay(self, schedule: Schedule, scenario: type[Scenario], *, probes: bool = True) -> Record:
        """Trace a run, with or without its recovery probes."""
        record = self.tracer.run(self, schedule, scenario, self.question.options.replace(probes=probes))
        if record is None:
            raise QuestionError("the scenario's own code failed in the traced replay; `killpoint determinism FILE` compares two runs")
        self.table.record, self.table.probes = record, list(self.table.probes)  # the observed list would keep the world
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
