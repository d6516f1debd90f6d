"""The story of a failure: one table of typed rows in the order of time, with the facts that further runs have shown."""

from collections.abc import Iterable
from dataclasses import dataclass

from msgspec import Struct

from ...sim.base.frames import name_source
from ..cells import name_cells
from ..formatting import clean

__all__ = [
    "ACTIONS",
    "CAUSES",
    "MOST_NEEDED",
    "CodePlace",
    "ExecutedLine",
    "RaisedError",
    "SourceLine",
    "Story",
    "StoryRow",
    "TraceRow",
    "fact_lines",
    "locate_lines",
    "name_line",
]

ACTIONS = ("call", "fault", "action")
"""The kinds of row that are not steps."""

CAUSES = ("call", "start", "request")
"""The kinds of row in a request tree for which hosts work."""

MOST_NEEDED = 12
"""The most rows that each rule of the timeline always shows.  Only a run that is not shrunk has more."""

_FRAMES = 3
"""The most frames that `StoryRow.locate` names."""


class SourceLine(Struct, frozen=True):
    """One frame of a stack in the user's code: its `file`, `line` and `function`."""

    file: str
    line: int
    function: str

    def __str__(self) -> str:
        return f"{name_line(self)} {self.function}"


def name_line(source: SourceLine) -> str:
    """Return a line without its function, as in `log.py:74`."""
    return f"{name_cells(name_source(source.file))}:{source.line}"


def locate_lines(lines: Iterable[SourceLine]) -> str:
    """Join the frames of a stack, as in `log.py:74 append < 198 on_put`.  A file is named when it changes."""
    parts, file = [], None
    for line in lines:
        parts.append(f"{line.line} {line.function}" if line.file == file else str(line))
        file = line.file
    return " < ".join(parts)


class RaisedError(Struct, frozen=True):
    """An exception of the type `kind` in the code of `host`, which occurred `times` times from `time`."""

    time: float
    host: str
    kind: str
    message: str
    stack: tuple[SourceLine, ...]
    """The program's frames that it passed, innermost first."""
    ends_loop: bool = False
    """Whether the last frame was the loop of a task or thread, and then ended."""
    times: int = 1
    ending: str = ""
    """How and where it ended, as in `caught at pool.py:12 get`."""
    others: tuple[str, ...] = ()
    """The other hosts on which it occurred.  `times` counts all hosts."""


class ExecutedLine(Struct, frozen=True):
    """The `text` of a `line` that ran, with the names and the `values` of its variables afterwards."""

    line: int
    text: str
    values: tuple[tuple[str, str], ...] = ()


class CodePlace(Struct, frozen=True):
    """A `function` with observed `facts` about it, and the `statement` at its `source`."""

    function: str
    source: SourceLine
    statement: str
    host: str
    facts: tuple[str, ...]
    chain: tuple[str, ...] = ()
    """The functions on the stack of the first fact, innermost first."""
    call: int | None = None
    """The number of its call, which the question `lines` takes."""
    lines: tuple[ExecutedLine, ...] = ()
    kind: str = ""
    """The kind of its first fact, such as `crash` or `stall`."""


@dataclass(slots=True)
class TraceRow:
    """A row of a request tree, `depth` levels below its root."""

    time: float
    host: str
    depth: int
    kind: str
    """`call`, `start`, `request`, `answer`, `function`, `change`, `disk`, `observation`, `read` or `remark`."""
    text: str
    outcome: str = ""
    """The result, the answer or the loss."""
    ended: float | None = None
    source: SourceLine | None = None
    call: int | None = None
    """The number of a function's call, which the question `lines` takes."""
    operation: int | None = None
    """The id of a client's call in the history."""
    sender: str = ""
    count: int = 1
    """The number of equal rows that it stands for."""


class StoryRow(Struct, frozen=True):
    """A row of the timeline: an action of the schedule, or a **step** that a host took.

    Attributes:
        time: Virtual seconds since the start of the run.
        index: The trace event at or before the row.
        host: The host that acted, or "".
        kind: `call`, `fault` or `action` for an action.  A step is a `request`, `statement`, `change`, `disk`, `damage`, `decision`,
            `error`, `log`, `restart`, `role`, `wait`, `connection`, `observation`, `process`, `message` or `event`.
        text: What the host did.
        receivers: The hosts to which `host` sent a request or a statement.
        outcome: The result, the answer, the loss, or the effect of a fault.
        ended: When a call returned.
        operation: The id of the call that the row is, or for which it worked.
        sources: The two or fewer lines that the row names, innermost first.
        others: The other hosts that did the same at about that time.
        count: The number of equal steps that it stands for.
        rank: The order in which steps get room, from 1.  A row of rank 0 is always shown.
        is_context: Whether a step is shown only if the report is short anyway.
        mark: `wrong`, `fails` or `stalls` on the row at which the violation shows, or "".
        is_detail: Whether only the long form has the step.
        cause: The trace event of the call, request or start for which the host worked, or None if that is not known.
        reaction: That request in words, such as `on c1's ('put', 1)`, or "".
        stack: Where the host did it, innermost frame first.
        events: The trace events that the row stands for.
        is_statement: Whether the row is also in the table of statements.
        number: The number that `--row` takes.  It is 0 for the damage of a crash, which only a view adds.
        is_probe: Whether the row is in the check for hangs, which follows the run.
        function: The operation of a call.
        result: The start of `outcome` if that is a result or an answer, which a view may shorten.  `remark` is the rest.
    """

    time: float
    index: int
    host: str
    kind: str
    text: str = ""
    receivers: tuple[str, ...] = ()
    outcome: str = ""
    ended: float | None = None
    operation: int | None = None
    sources: tuple[SourceLine, ...] = ()
    others: tuple[str, ...] = ()
    count: int = 1
    rank: int = 0
    is_context: bool = False
    mark: str = ""
    is_detail: bool = False
    cause: int | None = None
    reaction: str = ""
    stack: tuple[SourceLine, ...] = ()
    events: tuple[int, ...] = ()
    is_statement: bool = False
    number: int = 0
    is_probe: bool = False
    function: str = ""
    result: str = ""
    remark: str = ""

    def join_outcome(self) -> str:
        """Return the text and the outcome as one phrase."""
        return ("; " if self.kind == "fault" else " ").join(filter(None, (self.text, self.outcome)))

    def summarize(self) -> str:
        """Return the receivers, the text and the outcome as one phrase."""
        return f"to {', '.join(self.receivers)}: {self.join_outcome()}" if self.receivers else self.join_outcome()

    def describe(self) -> str:
        """Return the reaction, the text and the outcome as one phrase."""
        return ": ".join(filter(None, (self.reaction, self.summarize())))

    def locate(self) -> str:
        """Return the source line and its callers, as in `log.py:74 append < 198 on_put`.  A file is named when it changes."""
        return locate_lines(self.stack[:_FRAMES] or self.sources)


class Story(Struct, frozen=True):
    """The `rows` that explain a failure, each a `StoryRow`.  The long form numbers them from 1, and the short form selects from them."""

    rows: tuple[StoryRow, ...] = ()
    facts: tuple[str, ...] = ()
    """Findings about the cause, such as the state that a restarted host forgot."""
    notes: tuple[str, ...] = ()
    """The reasons for which the story is incomplete, each with a remedy."""
    events: int = 0
    """The number of events in the whole trace."""
    values: tuple[str, ...] = ()
    """The keys and values that a shortened statement must still show, the most important first."""
    exceptions: tuple[RaisedError, ...] = ()
    """The last distinct exceptions before a stall."""
    asserted: str = ""
    """The variables of the `assert` that crashed a host, with their values."""
    places: tuple[CodePlace, ...] = ()
    """The functions that raised, waited or were interrupted.  Their facts are certain, but none of them need be at fault."""
    requests: tuple[TraceRow, ...] = ()
    """The request trees of the failure, each row before the rows below it."""
    other_requests: int = 0
    """The number of calls and requests that have no row."""
    request_notes: tuple[str, ...] = ()
    ending: tuple[str, ...] = ()
    """The line that counts the actions after the end of the run."""
    other_actions: int = 0
    """The number of earlier actions that have no row."""
    differs: bool = False
    """Whether the steps are from another run, because a rerun of the schedule differed."""

    def list_calls(self) -> set[int]:
        """Return the ids of the calls that have a row."""
        return {row.operation for row in self.rows if row.kind == "call" and row.operation is not None}


def fact_lines(story: Story | None) -> list[str]:
    """Format the findings about the cause for a terminal."""
    return [] if story is None else [clean(fact, 600) for fact in story.facts]
