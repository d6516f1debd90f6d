"""Render a story as an HTML table, for the page and for notebooks."""

from __future__ import annotations

from math import inf

from ..formatting import clean, seconds
from ..page import escape_html
from .story import Story, StoryRow, story_heading

__all__ = ["story_html"]

_LEFT = 'style="text-align:left"'
"""Notebooks align cells to the right."""


def story_html(story: Story | None, until: float = inf) -> str:
    """Return the rows up to `until` (virtual seconds) and the notes, or "" without a story.  All text is escaped."""
    if story is None:
        return ""
    notes = "".join(f'<p class="facts">{_escape(note)}</p>' for note in story.notes)
    rows = "".join(_format_row(number, row) for number, row in enumerate(story.rows, 1) if row.time <= until)
    if not rows:
        return notes
    return f'<details open class="story-rows"><summary>{story_heading(story)}</summary><table>{rows}</table>{notes}</details>'


def _format_row(number: int, row: StoryRow) -> str:
    stack = "\n".join(_escape(str(line)) for line in row.stack)
    events = " ".join(map(str, (row.index, *row.events)))
    return (
        f'<tr tabindex="0" data-row="{_escape(row.kind)}" data-events="{events}" data-lane="{_escape(row.host)}" data-time="{row.time}">'
        f"<td>{number}</td><td>{seconds(row.time)}</td><th>{_escape(row.host)}</th>"
        f'<td {_LEFT}><code>{_escape(row.describe())}</code></td><td {_LEFT} title="{stack}">{_escape(row.locate())}</td></tr>'
    )


def _escape(text: str) -> str:
    return escape_html(clean(text, 600))
