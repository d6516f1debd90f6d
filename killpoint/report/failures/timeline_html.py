"""Render the timeline of a failure for the page and for notebooks.  A row unfolds into its source and its request tree, without a script."""

from collections.abc import Sequence
from math import inf

from ..formatting import format_count, seconds
from ..page import asset
from .places import place_lines
from .requests_html import format_trees, split_trees
from .source_html import escape_text, quote_stack
from .story import ACTIONS, Story, StoryRow, TraceRow, locate_lines
from .timeline import describe_row, name_hosts

__all__ = ["failure_html"]

_OPEN_STEPS = 12
"""The steps that are visible at first.  With a shrunk schedule, they fit above the diagram in a window that is 900 pixels high."""


def failure_html(story: Story, until: float = inf) -> str:
    """Return the timeline up to `until` (virtual seconds), the places and the notes.  All text is masked and escaped."""
    trees = split_trees(story.requests)
    rows = [row for row in story.rows if row.time <= until]
    calls = {row.operation for row in rows if row.kind == "call"}
    parts = [f"<style>{asset('story.css')}</style>", _format_timeline(rows, trees)]
    if places := place_lines(story):
        text = "\n".join(map(escape_text, places))
        parts.append(f'<div class="sources"><pre class="places">{text}</pre></div>')
    if others := [tree for tree in trees if tree[0].operation not in calls]:
        parts.append(f'<details class="sources"><summary>Other requests</summary>{format_trees(others, story)}</details>')
    parts += [f'<p class="facts">{escape_text(note)}</p>' for note in story.notes]
    return "".join(parts)


def _is_extra(row: StoryRow) -> bool:
    return row.is_detail or row.rank > _OPEN_STEPS


def _format_timeline(rows: Sequence[StoryRow], trees: Sequence[Sequence[TraceRow]]) -> str:
    if not rows:
        return ""
    by_call: dict[int | None, Sequence[TraceRow]] = {tree[0].operation: tree for tree in trees if tree[0].operation is not None}
    body = "".join(_format_row(rows, place, by_call.get(row.operation, ())) for place, row in enumerate(rows))
    extra = sum(map(_is_extra, rows))
    more = f' <label><input type="checkbox"> show {format_count(extra, "more step")}</label>' if extra else ""
    times = max(len(seconds(row.time)) for row in rows)
    hosts = max(len(name_hosts(row)) for row in rows)
    style = f"--times:{times}ch;--hosts:{hosts}ch"
    return f'<details open class="story-rows" style="{style}"><summary>Timeline{more}</summary>{body}</details>'


def _format_row(rows: Sequence[StoryRow], place: int, tree: Sequence[TraceRow]) -> str:
    """Return one row.  Only the row of a call has the steps within its tree, which would otherwise be repeated many times."""
    row = rows[place]
    events = " ".join(map(str, (row.index, *row.events)))
    attributes = f'data-row="{escape_text(row.kind)}" data-events="{events}" data-lane="{escape_text(row.host)}" data-time="{row.time}"'
    for name, applies in (("action", row.kind in ACTIONS), ("wrong", row.mark), ("extra", _is_extra(row))):
        if applies:
            attributes += f" data-{name}"
    text = row.join_outcome() + describe_row(rows, place)
    cells = str(row.number or ""), seconds(row.time), name_hosts(row), text, row.mark or locate_lines(row.sources[:1])
    summary = " ".join(f"<span>{escape_text(cell)}</span>" for cell in cells)
    details = f"<p>{escape_text(': '.join(filter(None, (row.reaction, text))))}</p>"
    details += quote_stack(row.stack) if row.stack[:1] == row.sources[:1] else quote_stack(row.sources, is_chain=False)
    if tree:
        details += format_trees([tree], has_steps=row.kind == "call")
    return f"<details {attributes}><summary>{summary}</summary><div>{details}</div></details>"
