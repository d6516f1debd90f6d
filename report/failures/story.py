"""The story of a failure: the few moments that explain it, in time order."""

from __future__ import annotations

from pathlib import PurePath

from msgspec import Struct


class SourceLine(Struct, frozen=True):
    """One frame of a stack in the user's code."""

    file: str
    line: int
    function: str

    def __str__(self) -> str:
        return f"{PurePath(self.file).name}:{self.line} {self.function}"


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
    """What the host reacted to."""
    text: str = ""
    """What changed."""
    stack: tuple[SourceLine, ...] = ()
    """Where it changed, innermost frame first."""
    events: tuple[int, ...] = ()
    """The trace events that the row stands for."""


class Story(Struct, frozen=True):
    """The rows that explain a failure. Every report numbers them from 1."""

    rows: tuple[StoryRow, ...] = ()
    facts: tuple[str, ...] = ()
    """Findings about the cause, such as the state that a restarted host forgot."""
    notes: tuple[str, ...] = ()
    """What the story could not see or left out."""
    events: int = 0
    """The number of events in the whole trace."""


def story_lines(story: Story) -> list[str]:
    """Format the rows and the notes for a terminal."""
    lines = []
    for number, row in enumerate(story.rows, 1):
        text = ": ".join(filter(None, (row.reaction, row.text)))
        where = " < ".join(map(str, row.stack[:2]))
        lines.append(f"{number:>3} {row.time:9.4f}s {row.host} {text}  {where}".rstrip())
    return [*lines, *story.notes]
