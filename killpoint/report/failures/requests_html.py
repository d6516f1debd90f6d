"""Render the request trees of a story as HTML that folds without a script.  Each row has a bar for its time, as in Jaeger."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

from ..formatting import clean, format_count, seconds
from ..page import escape_html
from .story import RequestRow, Story, TraceRow

__all__ = ["format_trees", "split_trees"]

_Row = TypeVar("_Row", bound=TraceRow)


def split_trees(rows: Sequence[RequestRow]) -> list[Sequence[RequestRow]]:
    """Return the rows of each tree."""
    return [rows[place : _find_end(rows, place)] for place, row in enumerate(rows) if not row.depth]


def format_trees(trees: Sequence[Sequence[RequestRow]], story: Story | None = None, *, has_steps: bool = True) -> str:
    """Return some trees, with a note on what the `story` leaves out.  All text is masked and escaped."""
    body = "".join(_format_tree(tree, has_steps=has_steps) for tree in trees)
    notes = "".join(f"<p>{escape_html(note)}</p>" for note in (_describe_omissions(story) if story else ()))
    return f'<div class="request-tree tex2jax_ignore mathjax_ignore">{body}{notes}</div>'


def _name_hosts(row: RequestRow) -> str:
    """Return the hosts of a row, as in `n2, n3`.  A request that begins a tree also has its sender, as in `n1 > n2`."""
    hosts = f"{row.host} +{len(row.others)}" if len(row.others) > 3 else ", ".join((row.host, *row.others))
    return clean(f"{row.sender} > {hosts}" if row.sender else hosts, 60)


def _describe_omissions(story: Story) -> list[str]:
    others = [f"Left out: {format_count(story.other_requests, 'other request')}."] if story.other_requests else []
    return [clean(note, 2000) for note in (*story.request_notes, *others)]


def _format_tree(tree: Sequence[RequestRow], *, has_steps: bool) -> str:
    period = tree[0].time, max(max(row.time, row.ended or 0) for row in tree)
    return _nest(tree, 0, len(tree), lambda place, inner: _format_request(tree[place], period, inner, has_steps=has_steps))


def _find_end(rows: Sequence[TraceRow], place: int) -> int:
    """Return the position after the last row below the row at `place`."""
    return next((end for end in range(place + 1, len(rows)) if rows[end].depth <= rows[place].depth), len(rows))


def _nest(rows: Sequence[_Row], start: int, stop: int, format_row: Callable[[int, str], str]) -> str:
    parts = []
    while start < stop:
        end = _find_end(rows, start)
        parts.append(format_row(start, _nest(rows, start + 1, end, format_row)))
        start = end
    return "".join(parts)


def _format_request(row: RequestRow, period: tuple[float, float], inner: str, *, has_steps: bool) -> str:
    began, ended = period
    scale = 100 / ((ended - began) or 1)
    left, width = (row.time - began) * scale, ((row.ended or row.time) - row.time) * scale
    bar = f'<span class="period"><i style="margin-left:{min(left, 99):.1f}%;width:{width:.1f}%"></i></span>'
    heading = f"<span><b>{escape_html(_name_hosts(row))}</b> {_describe(row)}</span><time>{seconds(row.time)}</time>{bar}"
    body = f"<p>{_escape(row.remark)}</p>" if row.remark else ""
    if row.functions and has_steps:
        steps = _nest(row.steps, 0, len(row.steps), lambda place, below: _format_step(row.steps[place], below))
        host = f"on {row.host}: " if row.others else ""  # the other hosts may have had other values
        body += f'<details class="steps"><summary>{_escape(host + ", ".join(row.functions))}</summary>{steps}</details>'
    if not body and not inner:
        return f'<div class="request"><div class="leaf">{heading}</div></div>'
    return f'<details class="request" open><summary>{heading}</summary>{body}{inner}</details>'


def _format_step(row: TraceRow, inner: str) -> str:
    text = _describe(row) + (f" <small>{_escape(str(row.source))}</small>" if row.source else "")
    if inner:
        return f"<details open><summary>{text}</summary>{inner}</details>"
    return f'<div class="leaf" data-step="{row.kind}">{text}</div>'


def _describe(row: TraceRow) -> str:
    count = f" ({row.count} in all)" if row.count > 1 else ""
    return f"{_escape(row.text)} <em>{_escape(row.outcome)}</em>{count}"


def _escape(text: str) -> str:
    return escape_html(clean(text, 600))
