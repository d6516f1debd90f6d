"""Select the output that explains why a program has exited."""

import re
from collections.abc import Iterable, Iterator, Sequence

from ...properties.history import Event, Incident
from .outcomes import LogLine

__all__ = ["is_error_row", "list_last_output", "list_printed_errors"]

_ROWS, _ROW_LENGTH = 5, 400
_LINES = 500
"""How many of the last log lines are examined.  A printed traceback has one for each row."""

_TRACEBACK = "Traceback (most recent call last):"
_ERROR = re.compile(r"\w(Error|Exception): |\b(ERROR|FATAL|PANIC|CRITICAL)\b|\b([Ee]rror|[Ff]atal|panic): |\[(error|crit|emerg)\]")
"""Finds an exception without a plain traceback, and the words with which programs mark an error."""
_EARLIER_ERRORS = 3
"""Enough for a child's exception, its cause, and the exception with which the launcher gives up."""


def is_error_row(row: str) -> bool:
    """Return True if a row of output marks itself as an error.  This only selects the rows that a report shows."""
    return _ERROR.search(row) is not None


def list_last_output(host: str, history: Sequence[Event], logs: Sequence[LogLine]) -> tuple[str, ...]:
    """Return the last rows that the latest incarnation of a host has printed or logged, without the frames of tracebacks.

    Errors before those rows are kept too, because a launcher logs its shutdown after its child's error.
    """
    rows = list(_read_rows(host, history, logs))
    last = [row for row, _ in rows[-_ROWS:]]
    earlier = _select_errors(row for row, is_error in rows if is_error and row not in last)
    return (*earlier, "...", *last) if earlier else tuple(last)


def list_printed_errors(host: str, history: Sequence[Event], logs: Sequence[LogLine], exception: str) -> tuple[str, ...]:
    """Return the errors in the output of the latest incarnation of a host, except the `exception` that has ended it."""
    return _select_errors(row for row, is_error in _read_rows(host, history, logs) if is_error and not row.endswith(exception))


def _select_errors(rows: Iterable[str]) -> tuple[str, ...]:
    """Return the last errors, and the first one, from which the others often follow."""
    errors = list(dict.fromkeys(rows))
    return (*errors[:1], *errors[1:][1 - _EARLIER_ERRORS :])


def _read_rows(host: str, history: Sequence[Event], logs: Sequence[LogLine]) -> Iterator[tuple[str, bool]]:
    """Yield each row that is neither blank nor a frame, and whether it is an error."""
    incidents = (event for event in reversed(history) if isinstance(event, Incident) and event.host == host)
    started = next((event.index for event in incidents if event.kind in ("start", "restart")), 0)
    texts = [line.text for line in logs if line.host == host and line.index > started]
    in_traceback = follows_frame = False
    for row in "\n".join(texts[-_LINES:]).split("\n"):
        is_frame = in_traceback and row.startswith(" ")
        in_traceback = is_frame or row.endswith(_TRACEBACK)
        if row.strip() and not in_traceback:
            half = _ROW_LENGTH // 2
            shown = row if len(row) <= _ROW_LENGTH else f"{row[: half - 5]} ... {row[-half:]}"
            yield shown, follows_frame or is_error_row(row)
        follows_frame = is_frame
