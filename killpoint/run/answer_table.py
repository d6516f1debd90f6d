"""The table that `Run.ask` returns."""

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import Any

from ..properties._secrets.masking import mask
from ..properties._support.phrases import escape_unprintable
from ..report.answers.rows import Answer, AnswerRow, CallRow, ErrorRow, LineRow, TraceRow, TrafficRow, WriteRow
from ..report.answers.text import describe_call, describe_handlers, describe_outcome, describe_step, format_values
from ..report.formatting import clean, format_count
from ..tables import Table

__all__ = ["tabulate_answer"]

_COLUMNS = {
    "calls": ("number", "time", "host", "call", "result", "ended", "count", "hidden", "source"),
    "lines": ("line", "count", "source", "values", "calls"),
    "writes": ("time", "host", "owner", "change", "source", "call", "callers"),
    "errors": ("time", "host", "error", "message", "count", "origin", "call", "handlers"),
    "traffic": ("time", "sender", "receiver", "connection", "kind", "text", "size", "state", "arrived", "data"),
    "trace": ("time", "host", "kind", "step", "outcome", "count", "source", "call", "operation"),
}


class _AnswerTable(Table):
    """A table with notes, whose cells keep their indentation and are never cut."""

    def __init__(self, rows: Iterable[Mapping[str, Any]], columns: Sequence[str], notes: Sequence[str] = ()) -> None:
        super().__init__(rows, columns=columns)
        self._notes = notes

    def __getitem__(self, index: Any) -> Any:
        return _AnswerTable(self._rows[index], self.columns) if isinstance(index, slice) else self._rows[index]

    def _cells(self) -> list[list[str]]:
        return [[_format_cell(value) for value in row.values()] for row in self._rows]

    def _repr_html_(self) -> str:
        table = super()._repr_html_().replace("<th>", '<th style="text-align: left">')
        table = table.replace("<td>", '<td style="text-align: left; white-space: pre-wrap; font-family: monospace">')
        # Jupyter would read the text between two dollar signs, as in SQL's parameters, as a formula.
        notes = "".join(f"<p>{escape(note)}</p>" for note in self._notes)
        return f'<div class="tex2jax_ignore mathjax_ignore">{table}{notes}</div>'

    def __str__(self) -> str:
        return "\n".join([self._align(self._cells()), *self._notes])

    def __repr__(self) -> str:
        return str(self)


def tabulate_answer(kind: str, answer: Answer, warnings: Sequence[str]) -> Table:
    """Return the rows of an answer as a table, with its notes and the `warnings` below it."""
    notes = [clean(note, 2000) for note in (*answer.notes, *warnings)]
    if answer.omitted:
        notes.insert(0, f"{format_count(answer.omitted, 'more row')}: narrow with host=, since= and until=, or show all with limit=0.")
    return _AnswerTable((dict(zip(_COLUMNS[kind], _list_cells(kind, row), strict=True)) for row in answer.rows), _COLUMNS[kind], notes)


def _format_cell(value: object) -> str:
    if value is None:
        return ""
    return f"{value:.6f}" if isinstance(value, float) else escape_unprintable(mask(str(value)))


def _list_cells(kind: str, row: AnswerRow) -> tuple[object, ...]:
    match row:
        case CallRow() if kind == "lines":
            heading = f"{row.time:.6f} {row.host} {describe_call(row)} [{row.source}]"
            return None, row.count, heading, describe_outcome(row), f"#{row.number}"
        case CallRow():
            source = str(row.source or "")
            return row.number, row.time, row.host, describe_call(row), describe_outcome(row), row.ended, row.count, row.hidden, source
        case LineRow():
            count = None if row.line is None else row.count
            return row.line, count, row.text.expandtabs(4), format_values(row.values), " ".join(f"#{number}" for number in row.calls)
        case WriteRow():
            source = str(row.stack[0]) if row.stack else ""
            return row.time, row.host, row.owner, row.change, source, row.call, " < ".join(map(str, row.stack[1:4]))
        case ErrorRow():
            return row.time, row.host, row.kind, row.message, row.count, str(row.origin or ""), row.call, "; ".join(describe_handlers(row))
        case TraceRow():
            return row.time, row.host, row.kind, describe_step(row), row.outcome, row.count, str(row.source or ""), row.call, row.operation
        case TrafficRow():
            return tuple(getattr(row, name) for name in _COLUMNS[kind])
