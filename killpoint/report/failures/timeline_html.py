"""Render the timeline of a failure for the page and for notebooks.  A row unfolds into its source and its request tree, without a script."""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

from ..formatting import format_count, seconds
from ..page import asset
from .places import HEADING, format_places
from .requests_html import format_trees, split_trees
from .story import RequestRow, Story, TimelineRow, locate_lines
from .story_html import escape_text, quote_stack, story_html
from .timeline import ACTIONS, FailureTimeline, describe_row, name_hosts

__all__ = ["failure_html"]

_OPEN_STEPS = 12
"""The steps that are visible at first.  With a shrunk schedule, they fit above the diagram in a window that is 900 pixels high."""


def failure_html(timeline: FailureTimeline, story: Story, until: float = inf) -> str:
    """Return the timeline up to `until` (virtual seconds), the places, and the folded long form.  All text is masked and escaped."""
    trees = split_trees(story.requests)
    rows = [row for row in timeline.rows if row.time <= until]
    calls = {row.operation for row in rows if row.kind == "call"}
    parts = [f"<style>{asset('story.css')}</style>", _format_timeline(rows, trees)]
    if places := format_places(story):
        text = "\n".join(map(escape_text, places))
        parts.append(f'<details open class="where-to-look"><summary>{HEADING}</summary><pre class="places">{text}</pre></details>')
    if others := [tree for tree in trees if tree[0].operation not in calls]:
        parts.append(f'<details class="where-to-look"><summary>Other requests</summary>{format_trees(others, story)}</details>')
    return "".join(parts) + story_html(story, until)


def _format_timeline(rows: Sequence[TimelineRow], trees: Sequence[Sequence[RequestRow]]) -> str:
    if not rows:
        return ""
    by_call: dict[int | None, Sequence[RequestRow]] = {tree[0].operation: tree for tree in trees if tree[0].operation is not None}
    body = "".join(_format_row(rows, place, by_call.get(row.operation, ())) for place, row in enumerate(rows))
    extra = sum(row.rank > _OPEN_STEPS for row in rows)
    more = f' <label><input type="checkbox"> show {format_count(extra, "more step")}</label>' if extra else ""
    times = max(len(seconds(row.time)) for row in rows)
    hosts = max(len(name_hosts(row)) for row in rows)
    style = f"--times:{times}ch;--hosts:{hosts}ch"
    return f'<details open class="story-rows timeline" style="{style}"><summary>Timeline{more}</summary>{body}</details>'


def _format_row(rows: Sequence[TimelineRow], place: int, tree: Sequence[RequestRow]) -> str:
    """Return one row.  Only the row of a call has the steps within its tree, which would otherwise be repeated many times."""
    row = rows[place]
    attributes = f'data-row="{row.kind}" data-events="{row.index}" data-lane="{escape_text(row.host)}" data-time="{row.time}"'
    for name, applies in (("action", row.kind in ACTIONS), ("wrong", row.mark), ("extra", row.rank > _OPEN_STEPS)):
        if applies:
            attributes += f" data-{name}"
    text = f"{row.text} {row.outcome}".rstrip() + describe_row(rows, place)
    cells = "", seconds(row.time), name_hosts(row), text, row.mark or locate_lines(row.sources[:1])
    summary = " ".join(f"<span>{escape_text(cell)}</span>" for cell in cells)
    details = f"<p>{escape_text(text)}</p>{quote_stack(row.sources, is_chain=False)}"
    if tree:
        details += format_trees([tree], has_steps=row.kind == "call")
    return f"<details {attributes}><summary>{summary}</summary><div>{details}</div></details>"
