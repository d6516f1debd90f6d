"""The table of a traced replay, and the types of its events."""

from collections.abc import Iterator
from dataclasses import KW_ONLY, dataclass, field
from math import inf
from typing import Literal

from ....report.failures.story import SourceLine
from ....sim.record import Record
from ....sim.recording.trace import TraceEvent
from ..changes.snapshots import Node
from ..changes.statements import Statement
from ..changes.tracer import Call

__all__ = ["RECEIVERS", "Change", "Decision", "Effect", "Event", "Misread", "Named", "Output", "Part", "SeenCall", "Span", "Table"]

RECEIVERS = ("self", "cls")
"""The parameters that a request tree does not show."""

Named = tuple[tuple[str, object], ...]
"""The names and the copies of some variables."""


@dataclass(eq=False, slots=True, kw_only=True)
class Event:
    """Something that happened on `host`, at or after the trace event `index`.

    Attributes:
        position: Its place in the table.
        cause: The call, request or start for which the host worked.
        stack: The lines of the running task, innermost first.
        creators: The lines that created that task.
        callers: The functions above it in its request tree, outermost first.
    """

    host: str = ""
    time: float = 0.0
    index: int = 0
    position: int = -1
    cause: Span | None = None
    stack: tuple[SourceLine, ...] = ()
    creators: tuple[SourceLine, ...] = ()
    callers: tuple[Part, ...] = ()

    @property
    def lines(self) -> tuple[SourceLine, ...]:
        """The stack, and then its creators.  `asyncio.wait_for` and the like start a task for their caller."""
        return self.stack + self.creators

    def list_causes(self) -> list[Span]:
        """Return the causes above the event, innermost first.  A span is the first of its own."""
        causes = []
        span = self if isinstance(self, Span) else self.cause
        while span is not None:
            causes.append(span)
            span = span.cause
        return causes


@dataclass(eq=False, slots=True, kw_only=True)
class _Parent(Event):
    children: list[Event] = field(default_factory=list)

    def walk(self) -> Iterator[Event]:
        """Yield the steps below in tree order.  They include messages, but not the steps of those."""
        pending = self.children[::-1]
        while pending:
            step = pending.pop()
            yield step
            if isinstance(step, Part):
                pending += reversed(step.children)

    def select[Kind: Event](self, kind: type[Kind]) -> list[Kind]:
        """Return the steps of one type."""
        return [step for step in self.walk() if isinstance(step, kind)]

    def list_requests(self) -> list[Span]:
        """Return the requests among the steps."""
        return [span for span in self.select(Span) if span.kind == "request"]


@dataclass(eq=False, slots=True)
class Span(_Parent):
    """A client's call, the start of a host, or a message to `host`.  All but answers are **causes**: tasks work for them.

    Attributes:
        event: The trace event of a call or a start.
        sends: The trace events that carry a message.
        answer: The answer to a request.
        request: The request that an answer belongs to.
        is_partial: Whether a limit has left out some of its steps.
    """

    kind: Literal["call", "start", "request", "answer"]
    _: KW_ONLY
    event: TraceEvent | None = None
    sender: str = ""
    sends: list[int] = field(default_factory=list)
    expects_answer: bool = False
    answer: Span | None = None
    request: Span | None = None
    is_partial: bool = False


@dataclass(eq=False)
class SeenCall(Event):
    """The call of a function, with copies of its values if it `has_values`.  `errors` has the last exception at each offset."""

    call: Call
    arguments: Named
    result: object = Node("error", "StopIteration")  # the only exception that the tracer does not report
    raised: bool = False
    ended: float | None = None
    count: int = 1
    errors: dict[int, object] = field(default_factory=dict)
    has_values: bool = True


@dataclass(eq=False, slots=True)
class Part(_Parent):
    """The part of a function's call that has worked for one cause.

    Attributes:
        is_subject: Whether the function belongs to the user, or to a package that the user's code has called.
        is_continued: Whether the call began under another cause.
        is_idle: Whether it is a subject that only waited for its callee under this cause.
        ending: The death of the host while the function was running.
    """

    seen: SeenCall
    is_subject: bool
    is_continued: bool = True
    is_idle: bool = False
    ending: TraceEvent | None = None


@dataclass(eq=False, slots=True)
class Change(Event):
    """A change of a variable.

    Attributes:
        name: The variable as the statement spells it, such as `self.log`.
        variable: Its name in every incarnation, such as `Server.log`.
        old: A copy of its previous value, or `MISSING`.
        new: A copy of its new value.
        initial: Whether the statement only sets up a new object or call.
        call: The number of the statement's call.
        owner: The object whose attribute changed, such as `Waiter 3`.
    """

    name: str
    variable: str
    old: object
    new: object
    initial: bool = False
    incarnation: int = 0
    call: int | None = None
    owner: str = ""


@dataclass(eq=False, slots=True)
class Decision(Event):
    """The outcome of a condition, or the result of a method if `condition` is empty.  `key` is equal among its repeats."""

    condition: str
    outcome: object
    operands: Named
    key: tuple[Statement, bool | None]
    unchanged: str = ""
    """If set, `condition` is a statement that left this container as it was, and `outcome` is the container."""


@dataclass(eq=False, slots=True)
class Output(Event):
    """A trace event of a host, such as a disk operation, an observation or a log line.  `data` was written to a file by the `call`."""

    event: TraceEvent
    data: bytes | None = None
    call: int | None = None


@dataclass(eq=False, slots=True)
class Misread(Event):
    """A call's read of the `answer` to a request of another call."""

    answer: Span


Effect = Change | Decision | Output


@dataclass
class Table:
    """The events of one replay in order.

    Attributes:
        record: The replay.
        probes: The trace events of its recovery probes, which the record lacks.
        causes: The calls, starts and requests among the events.
        messages: The message that each send carries, by the index of that trace event.
        outputs: The outputs, by the same index.
        skipped: The trace events after which the variables were not recorded, or only in part.
        asserted: The variables of each host's last failed `assert`.
    """

    record: Record = field(init=False)
    probes: list[TraceEvent] = field(default_factory=list)
    events: list[Event] = field(default_factory=list)
    causes: list[Span] = field(default_factory=list)
    messages: dict[int | None, Span] = field(default_factory=dict)
    outputs: dict[int, Output] = field(default_factory=dict)
    skipped: set[int] = field(default_factory=set)
    asserted: dict[str | None, str] = field(default_factory=dict)

    def add(self, event: Event) -> None:
        """Append an event, unless the table has it."""
        if event.position < 0:
            event.position = len(self.events)
            self.events.append(event)

    def select[Kind: Event](self, kind: type[Kind]) -> list[Kind]:
        """Return the events of one type."""
        return [event for event in self.events if isinstance(event, kind)]

    def list_trace(self, end: float = inf) -> list[TraceEvent]:
        """Return the trace events of the run and of its probes, up to the index `end`."""
        return [event for event in (*(self.record.trace or ()), *self.probes) if event.index <= end]

    def list_effects(self) -> list[Effect]:
        """Return the changes, decisions and outputs."""
        return [event for event in self.events if isinstance(event, Effect)]
