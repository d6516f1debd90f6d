"""The story of a failure: the few moments that explain it, in time order."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import PurePath

from msgspec import Struct

from ...sim.base.frames import is_installed
from ..cells import name_cells
from ..formatting import clean, format_count, reword_loss, seconds, short
from .fitting import WIDTH, abridge_line, wrap_line
from .statements import StatementReport, statement_report_lines

__all__ = [
    "MAIN_ROWS",
    "CodePlace",
    "ExecutedLine",
    "RaisedError",
    "RequestRow",
    "SourceLine",
    "Story",
    "StoryRow",
    "TraceRow",
    "fact_lines",
    "fit_story",
    "story_heading",
    "story_lines",
]

MAIN_ROWS = 6
"""The rows of a short report."""
_REACTION = 32
"""The columns for the reaction of a long row, which are enough for the sender and the type of a message."""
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
    """The place of the row by importance, from 0.  A short report has the rows of the lowest ranks."""
    steps: tuple[TraceRow, ...] = ()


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
    """The one thing that a short report says about the moment, or "" if that is `text`."""
    rank: int = 0
    """The place of the row by importance, from 0.  A short report has the rows of the lowest ranks."""
    others: tuple[str, ...] = ()
    """The other hosts that did the same, at this time or later."""
    is_whole: bool = False
    """Whether a short report must wrap the text instead of cutting it, as for a fault, an error or the fate of a connection."""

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
        parts, file = [], None
        for line in self.stack[:_FRAMES]:
            parts.append(f"{line.line} {line.function}" if line.file == file else str(line))
            file = line.file
        return " < ".join(parts)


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

    def count_main_rows(self) -> int:
        """Return the most rows of a short report.  They take the room that a short "Where to look" leaves."""
        taken = len(self.requests) // 2 + 2 * sum(place.kind != "request" for place in self.places)
        return max(2 * MAIN_ROWS - taken, MAIN_ROWS)

    def list_main_rows(self, limit: int | None = None) -> list[tuple[int, StoryRow]]:
        """Return the `limit` most important rows with their numbers, in time order."""
        limit = limit or self.count_main_rows()
        ranked = sorted(enumerate(self.rows, 1), key=lambda entry: entry[1].rank)
        return sorted(ranked[:limit], key=lambda entry: entry[0])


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


def fit_story(story: Story | None, room: int) -> list[str]:
    """Return a heading and the main rows in `room` lines.

    An error takes the lines that it needs from the least important rows.  Spare lines go to the most important rows that would be cut.
    """
    if story is None or not story.rows:
        return []
    for count in range(min(room, story.count_main_rows()), 0, -1):
        rows = story.list_main_rows(count)
        lines = _fit_rows(rows, room)
        if sum(map(len, lines.values())) <= room:
            break
    else:
        rows = story.list_main_rows(1)
        lines = _fit_rows(rows, room)
    hint = f"{len(rows)} of {len(story.rows)} rows; -v shows all" if len(rows) < len(story.rows) else "-v shows details"
    return [f"{story_heading(story)} ({hint}):", *(line for number, _ in rows for line in lines[number])]


def _fit_rows(rows: list[tuple[int, StoryRow]], room: int) -> dict[int, list[str]]:
    """Return the lines of each row, by its number."""
    times = max(len(seconds(row.time)) for _, row in rows)
    hosts = max(len(short(row.name_hosts(), 20)) for _, row in rows)
    spare = room - len(rows)
    lines = {}
    for number, row in sorted(rows, key=lambda entry: (not entry[1].is_whole, entry[1].rank)):
        start = f"{number:>4}  {seconds(row.time):>{times}}  {short(row.name_hosts(), 20):{hosts}}  "
        lines[number] = _fit_row(start, row, can_wrap=spare > 0)
        spare -= len(lines[number]) - 1
    return lines


def _fit_row(start: str, row: StoryRow, *, can_wrap: bool) -> list[str]:
    """Format a row's summary and source line.  Add its reaction and its function where they fit."""
    text = clean(row.summarize(), 600)
    place = function = ""
    if row.stack:
        frame = row.find_main_frame()
        place = f" [{short(PurePath(frame.file).name, 32)}:{frame.line}]"
        function = f" [{clean(str(frame))}]"
    with_reaction = f"{clean(row.reaction)}: {text}" if row.reaction else text
    choices = [with_reaction + function, with_reaction + place]
    if can_wrap and row.reaction:
        text = f"{short(row.reaction, _REACTION)}: {text}"
    for line in *choices, text + function, text + place:
        if len(start + line) <= WIDTH:
            return [start + line]
    indent = len(start) + 2
    if row.kind == "fault":
        return wrap_line(start + text + place, indent=indent)
    if row.is_whole:
        return abridge_line(start + text + place, indent=indent)
    lines = wrap_line(start + text, 2 if can_wrap else 1, indent=indent)
    if can_wrap and len(lines) == 1:
        lines.append(" " * (indent - 1))
    source = function if len(lines[-1] + function) <= WIDTH else place
    return [*lines[:-1], short(lines[-1], WIDTH - len(source)) + source]


def fact_lines(story: Story | None) -> list[str]:
    """Format the findings about the cause for a terminal."""
    return [] if story is None else [clean(fact, 600) for fact in story.facts]
