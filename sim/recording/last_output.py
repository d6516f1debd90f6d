"""Select the output that explains why a program has exited."""

from __future__ import annotations

import re
from collections.abc import Sequence

from ...properties.history import Event, Incident
from .outcomes import LogLine

__all__ = ["list_last_output"]

_ROWS, _ROW_LENGTH = 5, 400
_LINES = 500
"""How many of the last log lines are examined.  A printed traceback has one for each row."""

_TRACEBACK = "Traceback (most recent call last):"
_EXCEPTION = re.compile(r"\w(Error|Exception): ")
"""Finds an exception without a plain traceback, as after a syntax error or under a launcher that prefixes each row."""
_EARLIER_EXCEPTIONS = 3
"""Enough for a child's exception, its cause, and the exception with which the launcher gives up."""


def list_last_output(host: str, history: Sequence[Event], logs: Sequence[LogLine]) -> tuple[str, ...]:
    """Return the last rows that the latest incarnation of a host has printed or logged, without the frames of tracebacks.

    The latest exceptions before those rows are kept too, because a launcher logs its shutdown after its child's exception.
    """
    incidents = (event for event in reversed(history) if isinstance(event, Incident) and event.host == host)
    started = next((event.index for event in incidents if event.kind in ("start", "restart")), 0)
    texts = [line.text for line in logs if line.host == host and line.index > started]
    rows = []
    exceptions = []
    in_traceback = follows_frame = False
    for row in "\n".join(texts[-_LINES:]).split("\n"):
        is_frame = in_traceback and row.startswith(" ")
        in_traceback = is_frame or row.endswith(_TRACEBACK)
        if row.strip() and not in_traceback:
            rows.append(row[:_ROW_LENGTH])
            if follows_frame or _EXCEPTION.search(row):
                exceptions.append(rows[-1])
        follows_frame = is_frame
    last = rows[-_ROWS:]
    earlier = [row for row in dict.fromkeys(exceptions) if row not in last]
    if not earlier:
        return tuple(last)
    return (*earlier[-_EARLIER_EXCEPTIONS:], "...", *last)
