"""Select the output that explains why a program has exited."""

from __future__ import annotations

from collections.abc import Sequence

from ...properties.history import Event, Incident
from .outcomes import LogLine

__all__ = ["list_last_output"]

_ROWS, _ROW_LENGTH = 5, 400
_LINES = 500
"""How many of the last log lines are examined.  A printed traceback has one for each row."""

_TRACEBACK = "Traceback (most recent call last):"


def list_last_output(host: str, history: Sequence[Event], logs: Sequence[LogLine]) -> tuple[str, ...]:
    """Return the last rows that the latest incarnation of a host has printed or logged, without the frames of tracebacks."""
    incidents = (event for event in reversed(history) if isinstance(event, Incident) and event.host == host)
    started = next((event.index for event in incidents if event.kind in ("start", "restart")), 0)
    texts = [line.text for line in logs if line.host == host and line.index > started]
    rows = []
    in_traceback = False
    for row in "\n".join(texts[-_LINES:]).split("\n"):
        in_traceback = row.endswith(_TRACEBACK) or (in_traceback and row.startswith(" "))
        if row.strip() and not in_traceback:
            rows.append(row[:_ROW_LENGTH])
    return tuple(rows[-_ROWS:])
