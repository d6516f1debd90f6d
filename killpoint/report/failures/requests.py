"""Format the request trees of a story, with one row per request."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from ..formatting import clean, format_count, seconds, short
from .fitting import WIDTH, wrap_line
from .story import RequestRow, Story

__all__ = ["describe_omissions", "name_hosts", "request_lines", "shorten_apart"]

_CONTEXT = 24
"""The most equal characters that are shown before the difference between two texts."""
_DEEPEST = 8
"""The levels that are indented."""
_SHORTEST = 24
"""The characters that the request and the answer each keep, however deep their row is."""


def shorten_apart(text: str, others: Sequence[str], limit: int) -> str:
    """Cut a masked text to `limit` characters.  If it would then look like another text, keep its start and their first difference."""
    same = max((_count_common(text, other) for other in others if other != text), default=0)
    return _keep_position(text, same, limit)


def _keep_position(text: str, position: int, limit: int) -> str:
    """Cut a text so that it keeps its start and the character at `position`."""
    if len(text) <= limit or position < limit * 3 // 4:
        return short(text, limit)
    head = text[: limit // 3].rstrip()
    earliest = max(position - min(_CONTEXT, limit // 3), len(head))
    start = text.rfind(" ", earliest, position) + 1 or earliest
    return short(f"{head}\u2026 {text[start:]}", limit)


def _count_common(text: str, other: str) -> int:
    differences = (place for place, (one, two) in enumerate(zip(text, other, strict=False)) if one != two)
    return next(differences, min(len(text), len(other)))


def name_hosts(row: RequestRow) -> str:
    """Return the hosts of a row, as in `n2, n3`.  A request that begins a tree also has its sender, as in `n1 > n2`."""
    hosts = f"{row.host} +{len(row.others)}" if len(row.others) > 3 else ", ".join((row.host, *row.others))
    return clean(f"{row.sender} > {hosts}" if row.sender else hosts, 60)


def request_lines(story: Story) -> list[str]:
    """Return the rows of the trees.  The last lines say what they leave out."""
    if not story.requests:
        return []
    notes = [line for note in describe_omissions(story) for line in _wrap(f"    {note}", None, 6)]
    return _format_rows(story.requests, story.values) + notes


def describe_omissions(story: Story) -> list[str]:
    """Return sentences about the requests and the user's functions that the trees lack."""
    parts = [f"Left out: {format_count(story.other_requests, 'other request')}."] if story.other_requests else []
    if story.other_functions:
        parts.append(f"Also ran: {', '.join(story.other_functions)}.")
    return [clean(note, 2000) for note in (*story.request_notes, " ".join(parts)) if note]


def _format_rows(rows: Sequence[RequestRow], values: Sequence[str]) -> list[str]:
    times = max(len(seconds(row.time)) for row in rows)
    texts, outcomes = [row.text for row in rows], [row.outcome for row in rows]
    brief = _drop_classes(rows)
    named: set[str] = set()
    lines = []
    for row in rows:
        indent = f"    {seconds(row.time):>{times}}  {'  ' * min(row.depth, _DEEPEST)}"
        start = f"{indent}{name_hosts(row)}  "
        end = f" ({row.count} {'in all' if row.others else 'times'})" if row.count > 1 + len(row.others) else ""
        room = max(WIDTH - len(start + end) - 1, 2 * _SHORTEST)
        text = _shorten(row.text, texts, values, max(room - len(row.outcome), room // 2))
        outcome = _shorten_outcome(row.outcome, outcomes, values, room - len(text))
        text = _shorten(row.text, texts, values, max(room - len(outcome), _SHORTEST // 2))
        line = f"{start}{text} {outcome}".rstrip() + end
        functions = ", ".join(brief[name] if name in named else name for name in row.functions)
        margin = len(indent) + 2
        named.update(row.functions)
        if functions and len(line) + len(functions) + 4 <= WIDTH:
            lines.append(f"{line}  [{clean(functions)}]")
        else:
            lines += [line, *(_wrap(f"{'':{margin}}[{clean(functions, 2000)}]", None, margin + 1) if functions else ())]
        if row.remark:
            lines += _wrap(f"{'':{margin}}{clean(row.remark)}", 2, margin + 2)
    return lines


def _drop_classes(rows: Sequence[RequestRow]) -> dict[str, str]:
    """Return the name by which each function is repeated: without its class, unless that would be ambiguous."""
    names = {name: name.rpartition(".")[2] for row in rows for name in row.functions}
    counts = Counter(names.values())
    return {name: last if counts[last] == 1 and not last.startswith("__") else name for name, last in names.items()}


def _shorten(text: str, others: Sequence[str], values: Sequence[str], limit: int) -> str:
    text = clean(text, 4000)
    brief = shorten_apart(text, others, limit)
    if brief != short(text, limit) or any(value in brief for value in values[:1]):
        return brief
    return _keep_position(text, next((text.index(value) for value in values if value in text), 0), limit)


def _shorten_outcome(outcome: str, others: Sequence[str], values: Sequence[str], limit: int) -> str:
    """Cut an answer, but not the remark on its loss."""
    answer, separator, fate = outcome.rpartition("  (")
    if not separator:
        return _shorten(outcome, others, values, limit)
    return f"{_shorten(answer, [], values, max(limit - len(fate) - 2, 8))} ({clean(fate)}"


def _wrap(line: str, most: int | None, indent: int) -> list[str]:
    *lines, last = wrap_line(line, most, indent=indent)
    return [*lines, short(last, WIDTH)]
