"""Render a story as HTML rows that unfold to their details and source, for the page and for notebooks.

Unfolding needs no script, because a notebook may not run one.
"""

from __future__ import annotations

import linecache
from collections.abc import Sequence
from math import inf
from pathlib import PurePath
from textwrap import dedent

from ...properties._secrets.masking import mask
from ..formatting import clean, seconds
from ..page import escape_html
from .story import SourceLine, Story, StoryRow, story_heading

__all__ = ["escape_text", "quote_stack", "story_html"]

_CONTEXT = 2
"""The lines of source on each side of the innermost frame's line.  Callers get none, so that an unfolded row fits above the diagram."""
_KEY_LINES = 60
"""Enough lines for a private key of 4,096 bits."""
_LONGEST = 2000
"""The most characters of one text."""


def story_html(story: Story | None, until: float = inf) -> str:
    """Return the folded rows up to `until` (virtual seconds) and the notes, or "" without a story.  All text is masked and escaped."""
    if story is None:
        return ""
    notes = "".join(f'<p class="facts">{escape_text(note)}</p>' for note in story.notes)
    rows = {number: row for number, row in enumerate(story.rows, 1) if row.time <= until}
    if not rows:
        return notes
    body = "".join(_format_row(number, row) for number, row in rows.items())
    times = max(len(seconds(row.time)) for row in rows.values())
    hosts = max(len(row.name_hosts()) for row in rows.values())
    style = f"--times:{times}ch;--hosts:{hosts}ch"
    return f'<details class="story-rows" style="{style}"><summary>{story_heading(story)}</summary>{body}</details>{notes}'


def _format_row(number: int, row: StoryRow) -> str:
    events = " ".join(map(str, (row.index, *row.events)))
    attributes = f'data-row="{escape_text(row.kind)}" data-events="{events}" data-lane="{escape_text(row.host)}" data-time="{row.time}"'
    frame = row.find_main_frame() if row.stack else None
    place = f"{PurePath(frame.file).name}:{frame.line}" if frame else ""
    cells = (str(number), seconds(row.time), row.name_hosts(), row.summarize() or row.reaction, place)
    summary = " ".join(f"<span>{escape_text(cell)}</span>" for cell in cells)
    return f"<details {attributes}><summary>{summary}</summary><div>{_format_details(row)}</div></details>"


def _format_details(row: StoryRow) -> str:
    parts = [f"<p>{escape_text(row.describe())}</p>"]
    if row.others:
        parts.append(f"<p>Also on {escape_text(', '.join(row.others))}</p>")
    return "".join(parts) + quote_stack(row.stack)


def quote_stack(stack: Sequence[SourceLine], *, is_chain: bool = True) -> str:
    """Return the innermost line in its context, and then the other lines.  `is_chain` says that each has called the previous one."""
    parts = [f"<small>{escape_text(str(line))}</small>{_quote_source(line, _CONTEXT)}" for line in stack[:1]]
    label = "called from " if is_chain else ""
    parts += [f"<small>{label}{escape_text(str(line))}</small>{_quote_source(line, 0)}" for line in stack[1:]]
    return "".join(parts)


def _quote_source(frame: SourceLine, context: int) -> str:
    """Return the frame's line with `context` lines on each side, or "" if the source is not available."""
    source = linecache.getlines(frame.file)
    if not 1 <= frame.line <= len(source):
        return ""
    nearby = "".join(source[max(frame.line - _KEY_LINES, 0) : frame.line + _KEY_LINES])
    if mask(nearby).count("\n") != nearby.count("\n"):
        context = 0  # one line of a secret that has several would not be recognized
    first = max(frame.line - context, 1)
    excerpt = dedent("".join(source[first - 1 : frame.line + context]).expandtabs(4))
    lines = []
    for number, text in enumerate(excerpt.rstrip().split("\n"), first):
        line = f"{number:>4}  {escape_text(text)}"
        lines.append(f"<mark>{line}</mark>" if number == frame.line else line)
    return '<pre class="source">' + "\n".join(lines) + "</pre>"


def escape_text(text: str) -> str:
    """Return a text as masked HTML."""
    return escape_html(clean(text, _LONGEST))
