"""Format the rows of a story for a terminal: a selection in the short report, and all of them with their numbers in the long form."""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial
from math import inf

from msgspec.structs import replace

from ...properties._support.phrases import escape_unprintable
from ...sim.base.frames import name_package
from ..commands import name_verbose
from ..formatting import clean, format_count, seconds, short
from .eliding import elide
from .fitting import WIDTH, abridge_line, note_omission, wrap_line
from .statements import StatementReport, statement_report_lines
from .story import ACTIONS, SourceLine, Story, StoryRow, locate_lines

__all__ = ["describe_row", "fit_timeline", "name_hosts", "story_lines"]

_LONG_WIDTH = 140
"""The columns beyond which the long form puts the functions of a row on a line of their own."""
_ROW_LINES = 3
"""The most lines for the text of a step."""
_SHORTEST = 30
"""The characters that a text and its outcome each keep."""
_NEXT_LINE = WIDTH * 2 // 3
"""The characters that a second line adds, after its indentation and a break at a word."""
_SAME = "the same"
_HOSTS = 3
"""The most receivers that a row names."""


def name_hosts(row: StoryRow) -> str:
    """Return the host of a row, with its receivers as in `n1 > n2, n3`."""
    names = row.receivers or (row.host, *row.others)
    listed = f"{names[0]} +{len(names) - 1}" if len(names) > _HOSTS else ", ".join(names)
    return clean(f"{row.host} > {listed}" if row.receivers else listed, 80)


def describe_row(rows: Sequence[StoryRow], place: int) -> str:
    """Return the words that follow the outcome of a row: its end, its count and its call, where the other rows leave them open."""
    row = rows[place]
    if row.kind == "call":
        ended = inf if row.ended is None else row.ended
        overlaps = any(other.time < ended and other.operation != row.operation for other in rows[place + 1 :])
        return f" at {seconds(ended)}" if overlaps and row.ended is not None else ""
    words = f" ({row.count} in all)" if row.count > 1 else ""
    calls = [other for other in rows[:place] if other.kind == "call"]
    call = next((other for other in calls if other.operation == row.operation), None)
    if call is None:
        return words
    others = [other for other in calls if other is not call and (other.ended is None or other.ended > row.time)]
    if call is not calls[-1] or others:
        words += f", for {call.host}'s {call.function}"
    return words


def fit_timeline(story: Story, room: int, context_room: int | None = None) -> list[str]:
    """Return the actions, and the steps of the lowest ranks that fit `room` lines.  Steps that are context must fit `context_room` too."""
    rows = tuple(row for row in story.rows if not row.is_detail)
    shorten = cache(partial(_shorten, replace(story, rows=rows)))
    ending = [note_omission(story.other_actions, "more action")] if story.other_actions else []
    ending += story.ending
    chosen = {place for place, row in enumerate(rows) if not row.rank}
    lines = _format_rows([rows[place] for place in sorted(chosen)], shorten)
    for place in sorted(set(range(len(rows))) - chosen, key=lambda place: rows[place].rank):
        longer = _format_rows([rows[each] for each in sorted({*chosen, place})], shorten)
        if len(longer) + len(ending) >= room:  # the last line may have to count the other steps
            break
        if rows[place].is_context and context_room is not None and len(longer) > context_room:
            break
        lines = longer
        chosen.add(place)
    missing = sum(not row.is_context for place, row in enumerate(rows) if place not in chosen)
    note = [f"    ... {format_count(missing, 'more step')} ({name_verbose()} shows more)"] if missing else []
    return [*lines, *ending, *note]


def story_lines(story: Story | None, table: StatementReport | None = None) -> list[str]:
    """Return all rows uncut with their numbers, the notes, and the table of statements unless it was reduced to those rows."""
    if story is None:
        return statement_report_lines(table)
    rows = story.rows
    lines = [f"Timeline, from {format_count(story.events, 'event')}:"] if rows else []
    shown = {row.index for row in rows if row.kind == "request"}
    for place, (row, start, sources) in enumerate(zip(rows, _format_starts(rows), _name_sources(rows), strict=True)):
        reaction = f"{row.reaction}: " if row.reaction and row.cause not in shown else ""
        lines.append(clean(f"{row.number:>4}  {start}{reaction}{row.join_outcome()}{_format_end(rows, place)}", 2000))
        if sources and len(f"{lines[-1]}  {sources}") <= _LONG_WIDTH:
            lines[-1] += f"  {sources}"
        elif sources:
            lines.append(f"{'':{len(start) + 4}}{sources}")
    lines += [clean(note, 600) for note in story.notes]
    if table is not None and any(row.kind == "skipped" for row in table.rows) and any(row.is_statement for row in rows):
        return [*lines, *table.notes]
    return lines + statement_report_lines(table)


def _shorten(story: Story, row: StoryRow, limit: int) -> str:
    """Return the text and the outcome of a row in about `limit` characters.  Errors, faults, conditions and paths are wrapped instead."""
    if row.kind not in ("call", "request", "statement", "change"):
        return row.join_outcome()
    text = _elide_row(story, row, limit)
    return text if len(text) <= limit else _elide_row(story, row, limit + _NEXT_LINE)


def _elide_row(story: Story, row: StoryRow, limit: int) -> str:
    alike = [other for other in story.rows if other.kind == row.kind]
    outcome = row.outcome
    if row.result:
        room = max(limit - len(row.text) - len(row.remark) - 2, _SHORTEST)
        result = elide(row.result, sorted({other.outcome for other in alike} - {outcome}), story.values, room)
        outcome = f"{result} {row.remark}".rstrip()
    text = elide(row.text, sorted({other.text for other in alike}), story.values, max(limit - len(outcome) - 1, 2 * _SHORTEST))
    return f"{text} {outcome}".rstrip()


def _format_starts(rows: Sequence[StoryRow]) -> Iterator[str]:
    """Yield the time and the hosts of each row.  Steps are indented."""
    times = max((len(seconds(row.time)) for row in rows), default=0)
    hosts = max((len(short(row.host, 20)) for row in rows if row.kind in ACTIONS), default=0)
    for row in rows:
        start = f"{seconds(row.time):>{times}}  "
        if row.kind not in ACTIONS:
            start += f"  {name_hosts(row)}  "
        elif hosts:
            start += f"{short(row.host, 20):{hosts}}  "
        yield start


def _format_end(rows: Sequence[StoryRow], place: int) -> str:
    mark = rows[place].mark
    return describe_row(rows, place) + (f"  <- {mark}" if mark else "")


def _format_rows(rows: Sequence[StoryRow], shorten: Callable[[StoryRow, int], str]) -> list[str]:
    indent = max((len(seconds(row.time)) for row in rows), default=0) + 10
    lines: list[str] = []
    for place, (row, columns, sources) in enumerate(zip(rows, _format_starts(rows), _name_sources(rows), strict=True)):
        start, end = f"    {columns}", _format_end(rows, place)
        line = escape_unprintable(start + shorten(row, WIDTH - len(start + end)) + end)
        block = wrap_line(line, indent=indent) if row.kind in ("fault", "damage", "disk") else abridge_line(line, _ROW_LINES, indent=indent)
        if sources and len(f"{block[-1]}  {sources}") <= WIDTH:
            block[-1] += f"  {sources}"
        elif sources:
            block += abridge_line(" " * indent + sources, 2, indent=indent + 1)
        lines += block
    return lines


def _name_sources(rows: Sequence[StoryRow]) -> Iterator[str]:
    """Yield the functions of each row, as in `[log.py:74 append < 198 on_put]`.

    A caller in the same package is left out if most rows share it, but not the sender of a request or the handler of an error.
    Lines that an earlier row has named appear only as their functions.
    """
    located = [row for row in rows if row.sources]
    counts = Counter((line.file, line.function) for row in located for line in row.sources)
    named: list[tuple[SourceLine, ...]] = []
    for row in rows:
        sources = row.sources
        if len(sources) > 1 and row.kind not in ("error", "request") and name_package(sources[0].file) == name_package(sources[1].file):
            is_shared = 2 * counts[sources[1].file, sources[1].function] > len(located) > 2
            sources = sources[:1] if is_shared else sources
        if not sources:
            yield ""
            continue
        names = " < ".join(line.function for line in sources) if sources in named else locate_lines(sources)
        if named[-1:] == [sources] and len(names) > len(_SAME):
            names = _SAME
        named.append(sources)
        yield clean(f"[{names}]")
