"""Verdicts and operations in plain lines.

A recorded history is judged without a simulator, so this knows none: `killpoint check` begins in half the time.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from ..properties._support.time_format import spans
from ..properties.history import History, Operation, Outcome, render
from ..properties.verdict import SAID, Verdict
from .formatting import clean, result_text

__all__ = ["columns", "indented", "operation_lines", "verdict_lines"]


def verdict_lines(verdict: Verdict, history: History | None = None) -> list[str]:
    """The verdict as a sentence, and below it its evidence, indented.

    Operations that the evidence names but its lines do not show are looked up in `history` and shown first.
    """
    reason = verdict.reason.rstrip(".")
    lines = [f"{clean(verdict.name, 200)} {SAID[verdict.status]}{': ' if reason else ''}{clean(reason, 2000)}."]
    if verdict.evidence is None:
        return lines
    told = [clean(line, 2000) for line in verdict.evidence.lines]
    wanted = frozenset(verdict.evidence.operations)
    named = [operation for operation in history.operations if operation.id in wanted] if history is not None else []
    untold = [operation for operation in named if not any(line.startswith((_called(operation), f"T{operation.id} (")) for line in told)]
    return [*lines, *indented(operation_lines(untold, history.operations if history is not None else ())), *indented(told)]


def operation_lines(operations: Sequence[Operation], history: Sequence[Operation] = ()) -> list[str]:
    """One line per operation: `c1 write(3)   0.100 s .. 0.141 s   ok`.

    None is what an operation found, not just `ok`, if others of its function, there or elsewhere in `history`, found something.
    """
    finding = {done.function for done in (*operations, *history) if done.outcome is Outcome.OK and done.result is not None}
    rows = [
        (_called(operation), span, clean(_end(operation, finds=operation.function in finding), 100))
        for operation, span in zip(operations, spans(operations), strict=True)
    ]
    return columns(rows, gap=3)


def _called(operation: Operation) -> str:
    argument = "" if operation.argument is None else render(operation.argument)
    return clean(f"{operation.process} {operation.function}({argument})", 100)


def _end(operation: Operation, *, finds: bool) -> str:
    if operation.outcome is Outcome.OK:
        if finds:
            return f"-> {render(operation.result)}"
        result = result_text(operation.argument, operation.result)
        return result if operation.result is None and result == "ok" else f"-> {result}"
    word = "fail" if operation.outcome is Outcome.FAIL else "unknown"
    return f"{word} ({operation.error})" if operation.error else word


def indented(lines: Iterable[str]) -> list[str]:
    """Lines as those that belong to the one before them."""
    return [f"    {line}" for line in lines]


def columns(rows: Sequence[tuple[str, ...]], gap: int = 2) -> list[str]:
    """Rows padded to columns; the last cell of a row, or one over 60 characters, does not push the others away."""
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
