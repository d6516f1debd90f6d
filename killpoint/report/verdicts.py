"""Format verdicts and operations as plain lines.

This module does not import the simulator, which halves the start-up time of `killpoint check`.
"""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from ..properties._support.phrases import escape_unprintable
from ..properties._support.time_format import format_intervals
from ..properties.evidence_rows import EvidenceRow
from ..properties.history import History, Operation, Outcome, render
from ..properties.verdict import STATUS_PHRASES, Verdict
from .formatting import call_text, clean, result_text

__all__ = ["columns", "indent_lines", "list_evidence_rows", "operation_lines", "verdict_lines"]


def verdict_lines(verdict: Verdict, history: History | None = None) -> list[str]:
    """Return the verdict as a sentence, followed by its indented evidence.

    Operations that the evidence refers to but does not print are looked up in `history` and shown first.
    """
    reason = verdict.reason.rstrip(".")
    lines = [f"{clean(verdict.name, 200)} {STATUS_PHRASES[verdict.status]}{': ' if reason else ''}{clean(reason, 2000)}."]
    return lines + [row.text for row in list_evidence_rows(verdict, history)]


def list_evidence_rows(verdict: Verdict, history: History | None = None) -> list[EvidenceRow]:
    """Return the masked and indented rows of a verdict's evidence, after a row for each of its operations that it does not print."""
    if verdict.evidence is None:
        return []
    operations = history.operations if history is not None else ()
    wanted = frozenset(verdict.evidence.operations)
    named = [operation for operation in operations if operation.id in wanted]
    rows = [replace(row, text=clean(row.text, 2000)) for row in verdict.evidence.list_rows()]
    listed = {row.operation for row in rows}
    unlisted = [one for one in named if one.id not in listed]
    added = [EvidenceRow(line, "call", one.id) for one, line in zip(unlisted, operation_lines(unlisted, operations), strict=True)]
    return [replace(row, text=f"    {row.text}") for row in (*added, *rows)]


def operation_lines(operations: Sequence[Operation], history: Sequence[Operation] = ()) -> list[str]:
    """Return one line per operation: `c1 write(3)   0.100 s .. 0.141 s   ok`.

    A result of None is shown as `-> None` instead of `ok` if the same function returned another value in `operations` or `history`.
    """
    finding = {done.function for done in (*operations, *history) if done.outcome is Outcome.OK and done.result is not None}
    rows = [
        (_format_call(operation), span, clean(_format_outcome(operation, finds=operation.function in finding), 100))
        for operation, span in zip(operations, format_intervals(operations), strict=True)
    ]
    return columns(rows, gap=3)


def _format_call(operation: Operation) -> str:
    return clean(f"{operation.process} {call_text(operation.function, operation.argument)}", 100)


def _format_outcome(operation: Operation, *, finds: bool) -> str:
    if operation.outcome is Outcome.OK:
        if finds:
            return f"-> {render(operation.result)}"
        result = result_text(operation.argument, operation.result)
        return result if operation.result is None and result == "ok" else f"-> {result}"
    word = "fail" if operation.outcome is Outcome.FAIL else "unknown"
    return f"{word} ({operation.error})" if operation.error else word


def indent_lines(lines: Iterable[str]) -> list[str]:
    """Indent each line by four spaces."""
    return [f"    {line}" for line in lines]


def columns(rows: Sequence[tuple[str, ...]], gap: int = 2) -> list[str]:
    """Pad rows into printable columns.  The last cell of a row, and any cell over 60 characters, does not widen its column."""
    rows = [tuple(map(escape_unprintable, row)) for row in rows]
    widths = [0] * (len(rows[0]) if rows else 0)
    for row in rows:
        for column, cell in enumerate(row):
            if len(cell) <= 60 and any(row[column + 1 :]):
                widths[column] = max(widths[column], len(cell))
    lines = []
    for row in rows:
        cells = [cell.ljust(width) for cell, width in zip(row, widths, strict=True) if width or cell]
        lines.append((" " * gap).join(cells).rstrip())
    return lines
