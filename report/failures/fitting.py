"""Fit lines into the width and height of a short report."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from ...properties._secrets.masking import mask
from ..formatting import format_count, short

__all__ = ["WIDTH", "fit_lines", "note_omission", "wrap_line", "wrap_lines"]

WIDTH = 100
"""The columns of a short report.  Only a command or a path is longer, so that it can be copied."""

_BREAKS = re.compile(r"(?<=[.;]) +|(?<=\w:) +| +(?=<- )"), re.compile(r"(?<=,) +| +(?=\()"), re.compile(" +")
"""The places at which a line may continue on the next one, the best first."""
_PADDING = re.compile(r"(?<=\S) {3,}")


def wrap_line(line: str, most: int | None = None, *, indent: int | None = None) -> list[str]:
    """Break a line, at a clause if possible.  Cut it after `most` lines.  Further lines start at column `indent`."""
    line = mask(line)  # a break could separate a secret from its name
    if len(line) <= WIDTH:
        return [line]
    if indent is None:
        indent = len(line) - len(line.lstrip()) + 2
    indent = min(indent, WIDTH // 2)
    line = line[:indent] + _PADDING.sub("  ", line[indent:])
    lines: list[str] = []
    while len(line) > WIDTH and len(lines) + 1 != most:
        space = _find_break(line, indent)
        if space is None:
            break
        lines.append(line[: space.start()])
        line = " " * indent + line[space.end() :]
    return [*lines, line if most is None else short(line, WIDTH)]


def _find_break(line: str, indent: int) -> re.Match[str] | None:
    # A break at a clause must not cost a further line.
    earliest = min(max(len(line) + indent - WIDTH, WIDTH // 2), WIDTH * 3 // 4)
    for pattern in _BREAKS:
        if spaces := [space for space in pattern.finditer(line) if earliest <= space.start() <= WIDTH]:
            return spaces[-1]
    spaces = list(_BREAKS[-1].finditer(line, indent + 1))
    fitting = [space for space in spaces if space.start() <= WIDTH]
    return fitting[-1] if fitting else next(iter(spaces), None)


def wrap_lines(lines: Iterable[str], most: int | None = None, *, indent: int | None = None) -> list[str]:
    """Apply `wrap_line` to each line."""
    return [part for line in lines for part in wrap_line(line, most, indent=indent)]


def fit_lines(lines: Sequence[str], room: int, *, indent: int | None = None) -> list[str]:
    """Return at most `room` lines, but at least one.  Long lines are cut first, and then the middle is left out."""
    for most in room, 2, 1:
        wrapped = wrap_lines(lines, max(most, 1), indent=indent)
        if len(wrapped) <= max(room, 1):
            return wrapped
    if room <= 1:
        hint = f" (-v shows {format_count(len(lines) - 1, 'more line')})"
        return [short(lines[0], WIDTH - len(hint)) + hint]
    head = room // 2
    tail = len(lines) - (room - head - 1)
    return [*wrapped[:head], note_omission(tail - head, "more line"), *wrapped[tail:]]


def note_omission(count: int, noun: str) -> str:
    """Return the line that stands for `count` omitted things."""
    return f"    ... {format_count(count, noun)} (-v shows all)"
