"""The rows of an answer.  Times are virtual seconds.  Values are text, made when they were seen, because objects change later."""

from dataclasses import dataclass
from typing import Literal

from ...sim.record import Record
from ..failures.story import SourceLine, TraceRow

__all__ = ["Answer", "AnswerRow", "CallRow", "ErrorRow", "Handler", "LineRow", "TraceRow", "TrafficRow", "WriteRow"]


@dataclass(slots=True)
class CallRow:
    """A call in a tree.  In the answer to `lines`, it is the heading of the lines after it."""

    number: int
    time: float
    host: str
    depth: int
    function: str
    source: SourceLine | None = None
    arguments: tuple[tuple[str, str], ...] = ()
    """The name and the value of each argument."""
    outcome: Literal["returned", "raised", "unfinished"] = "unfinished"
    result: str = ""
    """The returned value or the exception."""
    ended: float | None = None
    count: int = 1
    """The number of similar calls that the row stands for."""
    hidden: int = 0
    """The number of calls inside this one that are not shown."""
    cause: int | None = None
    """The trace event of the call, request or start for which the host worked."""


@dataclass(slots=True)
class LineRow:
    """A source line of a call, or a remark such as that on a folded loop, which has no `line`."""

    line: int | None
    text: str
    """The source with its indentation, or the remark."""
    count: int = 1
    """How often the line ran.  It is 0 in a branch that did not run."""
    values: tuple[tuple[str, str], ...] = ()
    time: float | None = None
    calls: tuple[int, ...] = ()
    """The numbers of the calls that the line made."""


@dataclass(slots=True)
class WriteRow:
    """A change of a variable or a file, or the death of a host, which has no `name`."""

    time: float
    host: str | None
    name: str | None
    change: str
    value: object = None
    stack: tuple[SourceLine, ...] = ()
    """The statement and its callers, innermost first."""
    call: int | None = None
    owner: str = ""
    """The object whose attribute changed, as in `<Waiter 3>`."""
    index: int = 0
    """The position in the trace."""
    cause: int | None = None
    """The trace event of the call, request or start for which the host worked."""


@dataclass(slots=True)
class Handler:
    """A place that an exception reached."""

    action: str
    """The words before the place, such as "caught at", "raised again at" or "not matched at"."""
    source: SourceLine | None = None
    call: int | None = None


@dataclass(slots=True)
class ErrorRow:
    """The first exception of a kind."""

    time: float
    host: str
    kind: str
    message: str
    origin: SourceLine | None = None
    call: int | None = None
    handlers: tuple[Handler, ...] = ()
    """The places that it reached, in order.  It ended at the last."""
    count: int = 1
    cause: int | None = None
    """The trace event of the call, request or start for which the host worked."""


@dataclass(slots=True)
class TrafficRow:
    """A message, the bytes of one write, or an event of a connection."""

    time: float
    sender: str
    receiver: str
    kind: str
    text: str = ""
    state: str = ""
    arrived: float | None = None
    connection: int | None = None
    size: int | None = None
    data: bytes | None = None
    fate: str = ""
    """The state in plain words, without the codes of the trace."""
    cause: int | None = None
    """The trace event of the call, request or start for which the sender worked."""


AnswerRow = CallRow | LineRow | WriteRow | ErrorRow | TrafficRow | TraceRow


@dataclass(frozen=True, slots=True)
class Answer:
    """The rows that answer a question, in the order in which they are shown."""

    rows: tuple[AnswerRow, ...]
    record: Record | None = None
    """The replay that gave the answer.  The caller compares it with the original run."""
    omitted: int = 0
    """The number of rows beyond the question's limit."""
    notes: tuple[str, ...] = ()
