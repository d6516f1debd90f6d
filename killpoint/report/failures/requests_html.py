"""Render the request trees of a story as HTML that folds without a script.  Each row has a bar for its time, as in Jaeger."""

from collections.abc import Sequence

from ..formatting import clean, format_count, seconds
from ..page import escape_html
from .source_html import escape_text
from .story import CAUSES, Story, TraceRow

__all__ = ["format_trees", "split_trees"]


def split_trees(rows: Sequence[TraceRow]) -> list[Sequence[TraceRow]]:
    """Return the rows of each tree, given rows that begin with a root."""
    trees: list[list[TraceRow]] = []
    for row in rows:
        if row.depth == rows[0].depth:
            trees.append([])
        trees[-1].append(row)
    return list(trees)


def format_trees(trees: Sequence[Sequence[TraceRow]], story: Story | None = None, *, has_steps: bool = True) -> str:
    """Return some trees, with a note on what the `story` leaves out.  All text is masked and escaped."""
    body = "".join(_format_tree(tree, has_steps=has_steps) for tree in trees)
    notes = "".join(f"<p>{escape_html(note)}</p>" for note in (_describe_omissions(story) if story else ()))
    return f'<div class="request-tree tex2jax_ignore mathjax_ignore">{body}{notes}</div>'


def _describe_omissions(story: Story) -> list[str]:
    others = [f"Left out: {format_count(story.other_requests, 'other request')}."] if story.other_requests else []
    return [clean(note, 2000) for note in (*story.request_notes, *others)]


def _format_tree(tree: Sequence[TraceRow], *, has_steps: bool) -> str:
    causes = [row for row in tree if row.kind in CAUSES]
    period = tree[0].time, max(max(row.time, row.ended or 0) for row in causes)
    return _format_node(tree, period, has_steps=has_steps)


def _format_node(tree: Sequence[TraceRow], period: tuple[float, float], *, has_steps: bool) -> str:
    """Return a row with the rows below it.  Only the rows above a request are unfolded."""
    row = tree[0]
    inner = "".join(_format_node(each, period, has_steps=has_steps) for each in split_trees(tree[1:]))
    if row.kind not in CAUSES and not has_steps:
        return inner
    text = f"{escape_text(row.text)} <em>{escape_text(row.outcome)}</em>"
    if row.count > 1:
        text += f" ({row.count} in all)"
    if row.source is not None:
        text += f" <small>{escape_text(str(row.source))}</small>"
    style = "step"
    if row.kind in CAUSES:
        hosts = f"{row.sender} > {row.host}" if row.sender else row.host
        style, text = "request", f"<span><b>{escape_text(hosts)}</b> {text}</span><time>{seconds(row.time)}</time>{_draw_bar(row, period)}"
    if not inner:
        return f'<div class="{style}"><div class="leaf" data-step="{row.kind}">{text}</div></div>'
    is_open = row.kind != "start" and any(each.kind in CAUSES for each in tree)
    return f'<details class="{style}"{" open" * is_open}><summary>{text}</summary>{inner}</details>'


def _draw_bar(row: TraceRow, period: tuple[float, float]) -> str:
    began, ended = period
    scale = 100 / ((ended - began) or 1)
    left, width = (row.time - began) * scale, ((row.ended or row.time) - row.time) * scale
    return f'<span class="period"><i style="margin-left:{min(left, 99):.1f}%;width:{width:.1f}%"></i></span>'
