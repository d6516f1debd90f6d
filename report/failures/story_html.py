"""Render a story as HTML rows that unfold to their details and source, for the page and for notebooks.

Unfolding needs no script, because a notebook may not run one.
"""

from __future__ import annotations

import linecache
from math import inf
from pathlib import PurePath
from textwrap import dedent

from ...properties._secrets.masking import mask
from ..formatting import clean, format_count, seconds
from ..page import asset, escape_html
from .places import HEADING, format_places
from .requests_html import requests_html
from .story import SourceLine, Story, StoryRow, story_heading

__all__ = ["story_html"]

_CONTEXT = 2
"""The lines of source on each side of the innermost frame's line.  Callers get none, so that an unfolded row fits above the diagram."""
_KEY_LINES = 60
"""Enough lines for a private key of 4,096 bits."""
_LONGEST = 2000
"""The most characters of one text."""


def story_html(story: Story | None, until: float = inf) -> str:
    """Return the places, the rows up to `until` (virtual seconds) and the notes, or "" without a story.  All text is masked and escaped.

    The rows of the short report are visible at first, and a checkbox adds the others.
    """
    if story is None:
        return ""
    notes = "".join(f'<p class="facts">{_escape(note)}</p>' for note in story.notes)
    places = f"<style>{asset('story.css')}</style>{_format_where_to_look(story)}"
    rows = {number: row for number, row in enumerate(story.rows, 1) if row.time <= until}
    if not rows:
        return (places if story.places or story.requests else "") + notes
    extra = rows.keys() - {number for number, _ in story.list_main_rows()}
    body = "".join(_format_row(number, row, is_extra=number in extra) for number, row in rows.items())
    more = f' <label><input type="checkbox"> show {format_count(len(extra), "more row")}</label>' if extra else ""
    times = max(len(seconds(row.time)) for row in rows.values())
    hosts = max(len(row.name_hosts()) for row in rows.values())
    return (
        f'{places}<details open class="story-rows" style="--times:{times}ch;--hosts:{hosts}ch">'
        f"<summary>{story_heading(story)}{more}</summary>{body}{notes}</details>"
    )


def _format_where_to_look(story: Story) -> str:
    places = escape_html("\n".join(format_places(story)))
    places = f'<pre class="places">{places}</pre>' if places else ""
    body = places + requests_html(story) if story.begins_with_places else requests_html(story) + places
    return f'<details open class="where-to-look"><summary>{HEADING}</summary>{body}</details>' if body else ""


def _format_row(number: int, row: StoryRow, *, is_extra: bool) -> str:
    events = " ".join(map(str, (row.index, *row.events)))
    attributes = f'data-row="{_escape(row.kind)}" data-events="{events}" data-lane="{_escape(row.host)}" data-time="{row.time}"'
    if is_extra:
        attributes += " data-extra"
    frame = row.find_main_frame() if row.stack else None
    place = f"{PurePath(frame.file).name}:{frame.line}" if frame else ""
    cells = (str(number), seconds(row.time), row.name_hosts(), row.summarize() or row.reaction, place)
    summary = " ".join(f"<span>{_escape(cell)}</span>" for cell in cells)
    return f"<details {attributes}><summary>{summary}</summary><div>{_format_details(row)}</div></details>"


def _format_details(row: StoryRow) -> str:
    parts = [f"<p>{_escape(row.describe())}</p>"]
    if row.others:
        parts.append(f"<p>Also on {_escape(', '.join(row.others))}</p>")
    if row.stack:
        innermost, *callers = row.stack
        parts.append(f"<small>{_escape(str(innermost))}</small>{_quote_source(innermost, _CONTEXT)}")
        parts += [f"<small>called from {_escape(str(caller))}</small>{_quote_source(caller, 0)}" for caller in callers]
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
        line = f"{number:>4}  {_escape(text)}"
        lines.append(f"<mark>{line}</mark>" if number == frame.line else line)
    return '<pre class="source">' + "\n".join(lines) + "</pre>"


def _escape(text: str) -> str:
    return escape_html(clean(text, _LONGEST))
