"""Fit lines into the width and height of a short report.

A line is identified by its two ends, such as an exception's type and the end of its message.  So a long line is wrapped, a path loses its
outer folders, and a very long line loses its middle.  If that is not enough, whole lines are left out.
"""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from itertools import accumulate, chain, takewhile

from ...properties._secrets.masking import mask
from ...sim.base.frames import is_program, select_frames
from ..commands import name_verbose
from ..formatting import format_count

__all__ = ["WIDTH", "abridge_line", "fit_evidence", "fit_lines", "fit_stacks", "note_omission", "wrap_line", "wrap_lines"]

WIDTH = 100
"""The columns of a short report.  Only a command or a path is longer, so that it can be copied."""

_BREAKS = re.compile(r"(?<=[.;]) +|(?<=\w:) +| +(?=<- )"), re.compile(r"(?<=,) +| +(?=\()"), re.compile(" +")
"""The places at which a line may continue on the next one, the best first."""
_PADDING = re.compile(r"(?<=\S) {3,}")
_SITE_PACKAGES = re.compile(r"(?<![^\s(\[])/\S*/(?:site|dist)-packages/(?=\S+:\d)")
"""The part of a frame's path before the name of its package."""
_OUTER_FOLDERS = re.compile(r"(?<![^\s(\[])/(?:[^\s/]+/)+(?=[^\s/]+/[^\s/:]+:\d)")
"""The absolute path of a frame, without its last folder and its file."""

_ADDRESS = re.compile(r"(?: object)? at 0x[0-9a-f]{6,}(?=[>,; ])")

_ROWS = 4
"""The rows that one line may take, however little room there is."""


def wrap_line(line: str, most: int | None = None, *, indent: int | None = None) -> list[str]:
    """Break a line, at a clause if possible.  Further rows start at column `indent`.

    With `most`, the row of that number takes all the rest, and a word that is too long for an earlier row is split.
    """
    line = _ADDRESS.sub("", mask(line))  # a break could separate a secret from its name
    if len(line) <= WIDTH:
        return [line]
    if indent is None:
        indent = len(line) - len(line.lstrip()) + 2
    indent = min(indent, WIDTH // 2)
    line = line[:indent] + _PADDING.sub("  ", line[indent:])
    lines: list[str] = []
    while len(line) > WIDTH and len(lines) + 1 != most:
        space = _find_break(line, indent)
        if space is not None and (most is None or space.start() <= WIDTH):
            end, start = space.span()
        elif most is not None:
            end = start = WIDTH
        else:
            break
        lines.append(line[:end])
        line = " " * indent + line[start:]
    return [*lines, line]


def abridge_line(line: str, most: int = _ROWS, *, indent: int | None = None) -> list[str]:
    """Wrap a line into at most `most` rows.  Shorten the paths of frames first, and then cut the middle of the last row."""
    line = mask(line)
    if len(line) > WIDTH:
        line = _OUTER_FOLDERS.sub("\u2026/", _SITE_PACKAGES.sub("\u2026/", line))
    *rows, last = wrap_line(line, most, indent=indent)
    if len(last) > WIDTH:
        head = WIDTH // 2 if not rows else len(last) - len(last.lstrip()) + WIDTH // 8
        last = f"{last[:head].rstrip()} \u2026 {last[head + 3 - WIDTH :].lstrip()}"
    return [*rows, last]


def _find_break(line: str, indent: int) -> re.Match[str] | None:
    # A break at a clause must not cost a further line.
    earliest = min(max(len(line) + indent - WIDTH, WIDTH // 2), WIDTH * 3 // 4)
    for pattern in _BREAKS:
        if spaces := [space for space in pattern.finditer(line) if earliest <= space.start() <= WIDTH]:
            return spaces[-1]
    spaces = list(_BREAKS[-1].finditer(line, indent + 1))
    fitting = [space for space in spaces if space.start() <= WIDTH]
    return fitting[-1] if fitting else next(iter(spaces), None)


def wrap_lines(lines: Iterable[str]) -> list[str]:
    """Apply `wrap_line` to each line."""
    return [part for line in lines for part in wrap_line(line)]


def fit_lines(lines: Sequence[str], room: int, *, indent: int | None = None, fewest: int = _ROWS) -> list[str]:
    """Return at most `room` rows, unless the first line alone needs more.  Each line that is shown may take `fewest` rows."""
    for most in range(max(room, fewest), fewest - 1, -1):
        wrapped = [abridge_line(line, most, indent=indent) for line in lines]
        if len(lines) <= 1 or sum(map(len, wrapped)) <= room:
            return list(chain.from_iterable(wrapped))
    if len(wrapped[0]) >= room:
        return abridge_line(f"{lines[0]} ({name_verbose()} shows {format_count(len(lines) - 1, 'more line')})", fewest, indent=indent)
    head, tail = _choose_gap(lines, [len(rows) for rows in wrapped], room - 1)
    return [*chain.from_iterable(wrapped[:head]), note_omission(tail - head, "more line"), *chain.from_iterable(wrapped[tail:])]


def fit_evidence(lines: Sequence[str], room: int, decisive: int | None) -> list[str]:
    """Apply `fit_lines`.  If that loses the line at index `decisive`, keep that line and its predecessors instead.

    That line and the note on the omitted lines are kept even if they exceed `room`.
    """
    fitted = fit_lines(lines, room)
    if decisive is None:
        return fitted
    rows = abridge_line(lines[decisive])
    if decisive == 0 or rows[0] in fitted:
        return fitted
    omitted = len(lines) - 1
    for earlier in map(abridge_line, reversed(lines[:decisive])):
        if len(earlier) + len(rows) >= room:
            break
        rows = earlier + rows
        omitted -= 1
    return [note_omission(omitted, "more line"), *rows]


def fit_stacks(lines: Sequence[str], room: int, sources: Sequence[str | None]) -> list[str]:
    """Return at most `room` rows of lines that include stacks.  A stack is a heading, followed by its frames from the innermost.

    `sources` has the file of each frame, and None for any other line.
    The first line is always kept.  Then come the first frame of each stack with its heading, a frame of each package,
    the second frames, and all other lines.
    """
    rows = [abridge_line(line) for line in lines]
    if sum(map(len, rows)) <= room:
        return list(chain.from_iterable(rows))
    is_frame = [source is not None for source in sources]
    headings = [place for place in range(1, len(lines) - 1) if is_frame[place + 1] and not is_frame[place]]
    groups = [(place, place + 1) for place in headings]
    for heading in headings:
        stack = takewhile(is_frame.__getitem__, range(heading + 1, len(lines)))
        files = {place: sources[place] or "" for place in stack}
        program = [place for place, file in files.items() if is_program(file)]
        groups += [(heading + 1, program[each]) for each in select_frames([files[place] for place in program])]
    groups += [(place + 1, place + 2) for place in headings if any(is_frame[place + 2 : place + 3])]
    groups += [(place, place) for place in range(len(lines)) if not is_frame[place] and place not in headings]
    groups += [(place - 1, place) for place in range(1, len(lines)) if is_frame[place] and is_frame[place - 1]]
    kept = {0}
    for first, last in groups:
        is_orphan = is_frame[first] and first not in kept
        if not is_orphan and sum(len(rows[place]) for place in kept | {first, last}) < room:
            kept |= {first, last}
    return [*chain.from_iterable(rows[place] for place in sorted(kept)), note_omission(len(lines) - len(kept), "more line")]


def _choose_gap(lines: Sequence[str], sizes: Sequence[int], room: int) -> tuple[int, int]:
    """Return the start and the end of the lines to leave out, so that the `sizes` of the others fit `room`."""
    depths = [len(line) - len(line.lstrip()) for line in lines]
    starts = list(accumulate(sizes, initial=0))
    tail_room = min(max((room + 1) // 2, sizes[-1]), room - sizes[0])
    for tail in range(bisect_left(starts, starts[-1] - tail_room), len(lines)):
        head = bisect_right(starts, room - (starts[-1] - starts[tail])) - 1
        # A line without its heading would seem to belong to another, such as a frame to the wrong thread.
        if depths[tail] <= min(depths[head:tail]):
            return head, tail
    return bisect_right(starts, room) - 1, len(lines)


def note_omission(count: int, noun: str) -> str:
    """Return the line that stands for `count` omitted things."""
    return f"    ... {format_count(count, noun)} ({name_verbose()} shows all)"
