"""Format the rows of an answer for a terminal.  The rows are already masked, because a cut could separate a secret from its name."""

import linecache
from collections.abc import Sequence

from ...properties._support.phrases import escape_unprintable
from ..failures.story import SourceLine, name_line
from ..formatting import format_count, short
from .rows import AnswerRow, CallRow, ErrorRow, LineRow, TraceRow, TrafficRow, WriteRow

__all__ = ["describe_call", "describe_handlers", "describe_outcome", "describe_step", "format_rows", "format_values"]

_WIDTH = 150
_SHORTEST = 16
"""The characters that a value keeps, however long its line is."""
_CALLERS = 3
_LATE = 0.05
"""The seconds of flight from which a row shows its time of arrival."""


def format_rows(rows: Sequence[AnswerRow], *, full: bool) -> list[list[str]]:
    """Return the printable lines of each row.  Without `full`, long values are cut."""
    width = None if full else _WIDTH
    hosts = max((len(_name_hosts(row)) for row in rows if not isinstance(row, LineRow)), default=0)
    formatted = []
    for row in rows:
        start = "" if isinstance(row, LineRow) else f"{row.time:10.6f}  {_name_hosts(row):{hosts}}  "
        room = None if width is None else max(width - len(start), width // 2)
        first, *others = _format_row(row, room)
        lines = [start + first, *(f"{'':14}{line}" for line in others)]
        formatted.append([escape_unprintable(line).rstrip() for line in lines])
    return formatted


def _name_hosts(row: CallRow | WriteRow | ErrorRow | TrafficRow | TraceRow) -> str:
    if isinstance(row, TrafficRow):
        return f"{row.sender} > {row.receiver}" if row.receiver else row.sender
    return row.host or ""


def _format_row(row: AnswerRow, room: int | None) -> list[str]:
    match row:
        case CallRow():
            return [_format_call(row, room)]
        case LineRow():
            return [_format_line(row, room)]
        case WriteRow():
            return _format_write(row, room)
        case ErrorRow():
            text = f"{row.kind}: {row.message}" if row.message else row.kind
            origin = [f"raised at {_quote(row.origin, row.call)}"] if row.origin else []
            return [_cut(text, room) + _note_count(row.count), *origin, *describe_handlers(row)]
        case TrafficRow():
            return _format_traffic(row, room)
        case TraceRow():
            return [_format_step(row, room)]


def _cut(text: str, room: int | None, used: int = 0) -> str:
    if room is None:
        return text
    text = escape_unprintable(text[: room + _SHORTEST])
    room = max(room - used, _SHORTEST)
    return text if len(text) <= room else f"{text[: room - 1]}\u2026"


def _note_count(count: int) -> str:
    return f"  ({count:,} times)" if count > 1 else ""


def _locate(source: SourceLine | None, call: int | None) -> str:
    return f"{source or ''}{'' if call is None else f' #{call}'}".strip()


def _quote(source: SourceLine | None, call: int | None) -> str:
    """Return a place with the masked text of its line, for a reader without the source."""
    text = linecache.getline(source.file, source.line).strip() if source else ""
    return _locate(source, call) + (f"  | {short(text, _WIDTH // 2)}" if text else "")


def format_values(values: Sequence[tuple[str, str]], room: int | None = None) -> str:
    """Join names and values.  The longest values are cut first to fit `room`, and every name stays."""
    longest = room
    while True:
        text = ", ".join(f"{name}={_cut(value, longest)}" if name else _cut(value, longest) for name, value in values)
        if room is None or longest is None or len(text) <= room or longest <= _SHORTEST:
            return text
        longest -= 4


def describe_call(row: CallRow, room: int | None = None) -> str:
    """Return the indented function with its arguments."""
    start = f"{' ' * row.depth}{row.function}"
    arguments = [("" if name in ("self", "cls") else name, value) for name, value in row.arguments]
    return f"{start}({format_values(arguments, None if room is None else max(room - len(start) - 2, 0))})"


def describe_outcome(row: CallRow) -> str:
    """Return the result of a call, as in `-> 5` or `raised KeyError('a')`."""
    words = {"returned": "->", "raised": "raised", "unfinished": "did not end"}
    return f"{words[row.outcome]} {row.result}".rstrip()


def describe_handlers(row: ErrorRow) -> list[str]:
    """Return a phrase for each place that an exception reached."""
    return [f"{each.action} {_quote(each.source, each.call)}".rstrip() for each in row.handlers]


def _format_call(row: CallRow, room: int | None) -> str:
    end = f"  #{row.number}{_note_count(row.count)}"
    if row.ended is not None and row.ended > row.time:
        end = f" at {row.ended:.6f}{end}"
    if row.hidden:
        end += f"  (+{row.hidden:,} inside)"
    if row.source is not None and not row.depth:
        end += f"  [{name_line(row.source)}]"
    outcome = describe_outcome(row)
    call = describe_call(row, None if room is None else room - len(end) - min(len(outcome) + 1, room // 3))
    return f"{call} {_cut(outcome, room, min(len(call + end) + 1, 2 * (room or 0) // 3))}{end}"


def describe_step(row: TraceRow) -> str:
    """Return the indented text of a row of a request tree."""
    return " " * row.depth + (f"from {row.sender}: {row.text}" if row.sender else row.text)


def _format_step(row: TraceRow, room: int | None) -> str:
    end = _note_count(row.count)
    if row.operation is not None:
        end += f"  (call {row.operation})"
    if row.source is not None:
        end += f"  [{name_line(row.source)}{'' if row.call is None else f' #{row.call}'}]"
    text = _cut(describe_step(row), room, len(end) + min(len(row.outcome) + 1, (room or 0) // 3))
    return f"{text} {_cut(row.outcome, room, len(text + end) + 1)}".rstrip() + end


def _format_line(row: LineRow, room: int | None) -> str:
    mark = "" if row.line is None else {0: "-", 1: ""}.get(row.count, f"{row.count}x")
    start = f"{row.line or '':>5} {mark:>4}  {_cut(row.text.expandtabs(4), room):56}  "
    calls = "".join(f" #{number}" for number in row.calls)
    values = format_values(row.values, None if room is None else max(room - len(start + calls), room // 3))
    return f"{start}| {(values + calls).strip()}" if values or calls else start


def _format_write(row: WriteRow, room: int | None) -> list[str]:
    text = _cut(f"{row.owner} {row.change}".lstrip(), room)
    if not row.stack:
        return [text]
    callers = row.stack[1 : None if room is None else _CALLERS]
    place = f"[{' < '.join([_locate(row.stack[0], row.call), *map(str, callers)])}]"
    return [f"{text}  {place}"] if len(text + place) < (room or _WIDTH) else [text, place]


def _format_traffic(row: TrafficRow, room: int | None) -> list[str]:
    start = "" if row.connection is None else f"tcp {row.connection}  "
    if row.kind not in ("data", "message"):
        start += f"({row.kind}) "
    facts = [] if row.size is None else [format_count(row.size, "byte")]
    if row.state:
        facts.append(row.fate)
    if row.arrived is not None and (room is None or row.arrived - row.time > _LATE):
        facts.append(f"arrived at {row.arrived:.6f}")
    end = f"  [{', '.join(facts)}]" if facts else ""
    lines = [start + _cut(row.text, room, len(start + end)) + end]
    return lines if row.data is None else [*lines, repr(row.data)]
