"""The story of a failure: the few moments that explain it, in time order."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import PurePath

from msgspec import Struct

from ...sim.base.frames import is_installed
from ..cells import name_cells
from ..formatting import clean, format_count, reword_loss, seconds
from .statements import StatementReport, statement_report_lines

__all__ = [
    "CodePlace",
    "ExecutedLine",
    "RaisedError",
    "RequestRow",
    "SourceLine",
    "Story",
    "StoryRow",
    "TimelineRow",
    "TraceRow",
    "fact_lines",
    "locate_lines",
    "story_heading",
    "story_lines",
]

_FRAMES = 3
"""The most frames that a row shows."""
_WIDTH = 140
"""A longer row continues on further lines, which begin at a clause or at the source."""


class SourceLine(Struct, frozen=True):
    """One frame of a stack in the user's code: its `file`, `line` and `function`."""

    file: str
    line: int
    function: str

    def __str__(self) -> str:
        path = PurePath(self.file)
        name = "/".join(path.parts[-2:]) if path.name == "__init__.py" else path.name
        return f"{name_cells(name)}:{self.line} {self.function}"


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
    """A `function` at which to look, with the `statement` at its `source` and the `facts` that put it there."""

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
    """The kind of its first fact, such as `crash` or `stall`.  With `request`, a report names it only in the row of that request."""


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


@dataclass(slots=True, eq=False)
class RequestRow(TraceRow):
    """A call, a request or a start, with the `functions` that ran for it and its own `steps`."""

    functions: tuple[str, ...] = ()
    others: tuple[str, ...] = ()
    """The other hosts that did the same."""
    remark: str = ""
    rank: int = 0
    """The place of the row by importance, from 0."""
    steps: tuple[TraceRow, ...] = ()


class TimelineRow(Struct, frozen=True):
    """A row of the timeline: an action of the schedule, or a **step** that a host took.

    Attributes:
        index: The trace event at or before the row.
        kind: `call`, `fault` or `action` for an action.  A step is a `request`, `statement`, `change`, `disk`, `damage`, `decision`,
            `error`, `log`, `restart`, `role` or `event`.
        receivers: The hosts to which `host` sent a request or a statement.
        outcome: The result, the answer or the loss.
        ended: When a call returned.
        operation: The id of the call that the row is, or for which it worked.
        sources: The two or fewer lines that the row names, innermost first.
        others: The other hosts that did the same at about that time.
        count: The number of equal steps that it stands for.
        rank: The order in which steps get room, from 1.  A row of rank 0 is always shown.
        is_context: Whether a step is shown only if the report is short anyway.
        mark: `wrong`, `fails` or `stalls` on the row at which the violation shows, or "".
    """

    time: float
    index: int
    host: str
    kind: str
    text: str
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


class StoryRow(Struct, frozen=True):
    """One moment of a story."""

    time: float
    """Simulated seconds since the start of the run."""
    index: int
    """The trace event at or before the moment."""
    host: str
    kind: str
    """The source of the row, such as `fault`, `call`, `role`, `item`, `change`, `message` or `folded`."""
    reaction: str = ""
    """The event to which the host reacted."""
    text: str = ""
    """What changed."""
    stack: tuple[SourceLine, ...] = ()
    """Where it changed, innermost frame first."""
    events: tuple[int, ...] = ()
    """The trace events that the row stands for."""
    is_statement: bool = False
    """Whether the row is also in the table of statements."""
    summary: str = ""
    """The main part of the moment, or "" if that is `text`."""
    rank: int = 0
    """The place of the row by importance, from 0."""
    others: tuple[str, ...] = ()
    """The other hosts that did the same, at this time or later."""
    is_whole: bool = False
    """Whether the text would mislead if it were cut, as for a fault, an error or the fate of a connection."""

    def summarize(self) -> str:
        """Return the most important part of `describe`."""
        return self.summary or self._format_text()

    def _format_text(self) -> str:
        is_loss = self.kind == "message" and self.text.startswith("misses ")
        return reword_loss(self.text) if is_loss else self.text

    def name_hosts(self) -> str:
        """Return the host and the number of others that did the same, as in `n1 +23`."""
        return f"{self.host} +{len(self.others)}" if self.others else self.host

    def describe(self) -> str:
        """Return the reaction and the change as one phrase."""
        return ": ".join(filter(None, (self.reaction, self._format_text())))

    def find_main_frame(self) -> SourceLine:
        """Return the innermost frame, unless it is in a package.  Then return the package's frame that the user's code has called."""
        own = next((place for place, line in enumerate(self.stack) if not is_installed(line.file)), 0)
        return self.stack[max(own - 1, 0)]

    def locate(self) -> str:
        """Return the source line and its callers, as in `log.py:74 append < 198 on_put`.  A file is named when it changes."""
        return locate_lines(self.stack[:_FRAMES])


class Story(Struct, frozen=True):
    """The `rows` that explain a failure, each a `StoryRow`.  Every report numbers them from 1."""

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
    """The functions at which to look first.  Their facts are certain, but none of them need be at fault."""
    requests: tuple[RequestRow, ...] = ()
    """The request trees of the failure, each row before the rows below it."""
    other_requests: int = 0
    """The number of calls and requests that have no row."""
    other_functions: tuple[str, ...] = ()
    """The user's functions that ran outside these trees, the least called first."""
    request_notes: tuple[str, ...] = ()
    begins_with_places: bool = False
    """Whether the places come before the requests, as for a crash or a stall."""
    wrong_answer: tuple[str, float] | None = None
    """The host that gave the wrong answer, and the time at which it got the request."""
    steps: tuple[TimelineRow, ...] = ()
    """The rows that the timeline may have besides the schedule's actions."""


def story_heading(story: Story) -> str:
    """Return the title of the rows."""
    return f"Story, from {format_count(story.events, 'event')}"


def story_lines(story: Story | None, table: StatementReport | None = None) -> list[str]:
    """Format the rows, the notes and the table of statements for a terminal.

    A table that was reduced to the story's rows is left out.  A complete table replaces the statements that have no source line.
    """
    if story is None:
        return statement_report_lines(table)
    if table is None:
        return _format_rows(story)
    if any(row.kind == "skipped" for row in table.rows) and any(row.is_statement for row in story.rows):
        return [*_format_rows(story), *table.notes]
    tabled = [number for number, row in enumerate(story.rows, 1) if row.is_statement and row.kind != "folded" and not row.stack]
    return _format_rows(story, tabled) + statement_report_lines(table)


def _format_rows(story: Story, tabled: Collection[int] = ()) -> list[str]:
    lines = [f"{story_heading(story)}:"] if story.rows else []
    times = max((len(seconds(row.time)) for row in story.rows), default=0)
    hosts = max((len(clean(row.name_hosts(), 40)) for row in story.rows), default=0)
    for number, row in enumerate(story.rows, 1):
        if number in tabled:
            if number - 1 not in tabled:
                lines.append("      ... statements, in the table below")
            continue
        start = f"{number:>4}  {seconds(row.time):>{times}}  {clean(row.name_hosts(), 40):{hosts}}  "
        first, *others = re.split("(?<=;) ", clean(row.describe(), 600))
        if row.stack:
            others.append(f"[{clean(row.locate())}]")
        lines.append(start + first)
        for part in others:
            if len(lines[-1]) + len(part) < _WIDTH:
                lines[-1] += f" {part}"
            else:
                lines.append(f"{' ' * len(start)}  {part}")
    return lines + [clean(note, 600) for note in story.notes]


def fact_lines(story: Story | None) -> list[str]:
    """Format the findings about the cause for a terminal."""
    return [] if story is None else [clean(fact, 600) for fact in story.facts]
