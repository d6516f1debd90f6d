"""Format the places of a story.  Each has a heading that states a fact, such as "Raised at", and none is called the cause."""

from msgspec.structs import replace

from ..formatting import clean, short
from .fitting import WIDTH, abridge_line
from .story import CodePlace, SourceLine, Story

__all__ = ["fit_places", "place_lines"]

_HEADINGS = {
    "crash": "Raised at",
    "stall": "Waiting at",
    "other stall": "Also waiting at",
    "cancellation handler": "Cancellation handled at",
    "cleanup": "Cleanup cut short at",
    "preemption": "Preempted at",
    "cancellation": "Cancelled at",
    "skipped use": "Interrupted at",
    "start": "Task started at",
    "left": "Left earlier at",
    "exception": "Exception at",
    "write": "Written at",
    "timeout": "Timeout or cancellation at",
    "caller": "Called from",
}
_SELF_EXPLAINING = ("crash", "stall", "other stall", "preemption", "caller")
"""The kinds whose heading says all that their first fact does."""
_LEADS = ("cancellation handler", "cleanup", "skipped use", "left", "write")
"""The kinds of place that a short report adds to the place that raised or waits.  They show where a resource or a state was left."""
_LEADS_OF_STALL = (*_LEADS, "cancellation", "exception", "timeout", "caller")
"""A leak begins where a call was interrupted."""


def place_lines(story: Story | None) -> list[str]:
    """Return a few lines for each place."""
    return [] if story is None else [line for place in story.places for line in _describe(place)]


def fit_places(story: Story | None, room: int) -> list[str]:
    """Return the place that raised or waits, and the interrupted cleanups.  The first place is kept even if it exceeds `room`."""
    if story is None:
        return []
    places = [place for place in story.places if place.kind in ("crash", "stall")][:1]
    leads = _LEADS_OF_STALL if any(place.kind == "stall" for place in places) else _LEADS
    places += [place for place in story.places if place.kind in leads]
    lines: list[str] = []
    for place in places:
        rows = _describe(place)
        if len(lines) + len(rows) > room:
            rows = _describe(replace(place, lines=(), chain=()))
        if not lines or len(lines) + len(rows) <= room:
            lines += rows
    return lines


def _describe(place: CodePlace) -> list[str]:
    source = SourceLine(place.source.file, place.source.line, place.function)
    heading = clean(f"{_HEADINGS[place.kind]} {source}{f' on {place.host}' if place.host else ''}:", 300)
    lines = abridge_line(f"{heading} {short(place.statement, WIDTH - 4)}".rstrip(), indent=4)
    if facts := place.facts[1:] if place.kind in _SELF_EXPLAINING else place.facts:
        lines += abridge_line(f"    {clean('; '.join(facts), 600)}", 2)
    chain = list(place.chain)
    while len(" < ".join(chain)) > WIDTH - 9 and len(chain) > 1:
        del chain[-1 if chain[0] == place.function else 0]
    if len(chain) > 1:
        lines.append(f"    in {clean(' < '.join(chain))}")
    texts = [short(line.text.expandtabs(4), WIDTH // 2) for line in place.lines]
    margin = min((len(text) - len(text.lstrip()) for text in texts), default=0)
    width = max(map(len, texts), default=0) - margin
    for line, text in zip(place.lines, texts, strict=True):
        values = ", ".join(f"{name}={value}" for name, value in line.values)
        row = f"    {line.line:>4}  {text[margin:]:{width}}"
        lines.append(f"{row}  | {short(values, WIDTH - len(row) - 4)}" if values else row.rstrip())
    return lines
