"""The node of a request tree."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Literal

from ....report.failures.story import SourceLine
from ....sim.recording.trace import TraceEvent
from ..changes.recorder import Change
from ..questions.traced import SeenCall

__all__ = ["Span"]

Kind = Literal["call", "start", "request", "answer", "function", "change", "disk", "observation", "read", "log", "error"]


@dataclass(eq=False, slots=True)
class Span:
    """Something that happened on `host` after the event `index`.  The host of a message is its receiver.

    A client's call, the start of a host and a request are **causes**: tasks work for them.

    Attributes:
        cause: The nearest cause above it.
        event: The event of a call, a start, a disk operation or an observation.
        seen: The call of a function.  It is shared by the spans of all causes for which that call has worked.
        is_continued: Whether that call began under another cause.
        is_subject: Whether the function belongs to the user, or to a package that the user's code has called.
        is_idle: Whether that call is a subject that only waited for its callee under this cause.
        sends: The events that carry a message.
        answer: The answer to a request, or the answer that a `read` has taken.
        request: The request that an answer belongs to.
        ending: The death of the host while a function was running.
        is_partial: Whether a limit has left out some steps of a cause.
    """

    kind: Kind
    host: str
    time: float
    index: int
    cause: Span | None = None
    children: list[Span] = field(default_factory=list)
    event: TraceEvent | None = None
    seen: SeenCall | None = None
    is_continued: bool = False
    is_subject: bool = False
    is_idle: bool = False
    change: Change | None = None
    sender: str = ""
    callers: tuple[Span, ...] = ()
    """The functions that sent a message, outermost first."""
    stack: tuple[SourceLine, ...] = ()
    """The lines of the task that sent a message or caused an event, and then those that created the task, innermost first."""
    sends: list[int] = field(default_factory=list)
    expects_answer: bool = False
    answer: Span | None = None
    request: Span | None = None
    ending: TraceEvent | None = None
    is_partial: bool = False

    def list_causes(self) -> list[Span]:
        """Return the span and the causes above it, innermost first."""
        causes = [self]
        while causes[-1].cause is not None:
            causes.append(causes[-1].cause)
        return causes

    def walk(self) -> Iterator[Span]:
        """Yield the steps of a cause in tree order.  They include its requests, but not the steps of those."""
        pending = self.children[::-1]
        while pending:
            span = pending.pop()
            yield span
            if span.kind == "function":
                pending += reversed(span.children)
