"""Format "Where to look": the places of a story, each with its facts, and its requests."""

from __future__ import annotations

from pathlib import PurePath

from msgspec.structs import replace

from ..cells import name_cells
from ..formatting import clean, short
from .fitting import WIDTH, abridge_line
from .requests import request_lines
from .story import CodePlace, Story

__all__ = ["HEADING", "fit_places", "format_places", "place_lines"]

HEADING = "Where to look"
_LEADS = ("cancellation handler", "cleanup", "skipped use", "left", "write")
"""The kinds of place that a short report adds to the place that raised or waits.  They show where a resource or a state was left."""


def place_lines(story: Story | None) -> list[str]:
    """Return a heading, the places and the requests, or no lines."""
    if story is None:
        return []
    places = format_places(story)
    requests = request_lines(story)
    lines = places + requests if story.begins_with_places else requests + places
    return [f"{HEADING}:", *lines] if lines else []


def fit_places(story: Story | None, room: int) -> list[str]:
    """Return the place that raised or waits, and the interrupted cleanups.  The first place is kept even if it exceeds `room`."""
    if story is None:
        return []
    places = [place for place in story.places if place.kind in ("crash", "stall")][:1]
    is_stall = any(place.kind == "stall" for place in places)
    leads = (
        (*_LEADS, "cancellation", "exception", "timeout", "caller") if is_stall else _LEADS
    )  # a leak begins where a call was interrupted
    places += [place for place in story.places if place.kind in leads]
    lines: list[str] = []
    for place in places:
        rows = _describe(place)
        if len(lines) + len(rows) >= room:
            rows = _describe(replace(place, lines=(), chain=()))
        if not lines or len(lines) + len(rows) < room:
            lines += rows
    return [f"{HEADING}:", *lines] if lines else []


def format_places(story: Story) -> list[str]:
    """Return a few lines for each place that is not merely a function of a request."""
    return [line for place in story.places if place.kind != "request" for line in _describe(place)]


def _describe(place: CodePlace) -> list[str]:
    file = name_cells("/".join(PurePath(place.source.file).parts[-2 if place.source.file.endswith("__init__.py") else -1 :]))
    heading = clean(f"{place.function}  {file}:{place.source.line}", 200)
    lines = [f"    {heading}  {short(place.statement, max(WIDTH - 6 - len(heading), 20))}".rstrip()]
    facts = "; ".join(place.facts)
    lines += abridge_line(f"      {clean(f'on {place.host}, {facts}' if place.host else facts, 600)}", 2)
    chain = list(place.chain)
    while len(" < ".join(chain)) > WIDTH - 9 and len(chain) > 1:
        del chain[-1 if chain[0] == place.function else 0]
    if len(chain) > 1:
        lines.append(f"      in {clean(' < '.join(chain))}")
    texts = [short(line.text.expandtabs(4), WIDTH // 2) for line in place.lines]
    margin = min((len(text) - len(text.lstrip()) for text in texts), default=0)
    width = max(map(len, texts), default=0) - margin
    for line, text in zip(place.lines, texts, strict=True):
        values = ", ".join(f"{name}={value}" for name, value in line.values)
        row = f"      {line.line:>4}  {text[margin:]:{width}}"
        lines.append(f"{row}  | {short(values, WIDTH - len(row) - 4)}" if values else row.rstrip())
    return lines
