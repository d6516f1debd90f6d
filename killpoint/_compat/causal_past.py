"""Released functions that list a causal past.  Reports show the story instead.  `moved.py` serves these under their old paths."""

from __future__ import annotations

import re
from collections.abc import Collection

from ..report.formatting import event_text, format_count
from ..report.messages import arrows
from ..sim.record import Record

__all__ = ["fault_events", "past_lines"]

NUMBER = re.compile(r"\d+(?:\.\d+)?(?:e-?\d+)?")


def fault_events(record: Record, past: Collection[int]) -> list[int]:
    """Return the indices of the faults injected up to the last event of `past`, and of their direct effects, in order."""
    last = max(past, default=-1)
    struck = {strike.index for strike in record.strikes if strike.struck}
    return [event.index for event in record.trace or () if event.index <= last and (event.index in struck or event.cause in struck)]


def past_lines(
    record: Record, past: Collection[int], own: Collection[int] = (), limit: int | None = 40, *, all_irregular: bool = False
) -> list[str]:
    """List `limit` of the events in `past`, preferring those in `own`, then faults, then the latest.

    `all_irregular` adds the deliveries that were late, duplicated or across a pause.  Raises ValueError if `limit` is less than 1.
    """
    if limit is not None and limit < 1:
        raise ValueError(f"a causal past cannot be shown in {limit} lines: give a limit of at least 1, or None for no limit")
    trace = record.trace or ()
    faults = set(fault_events(record, past))
    chosen = set(sorted(past, key=lambda index: (index not in own, index not in faults, -index))[:limit])
    if all_irregular:
        chosen |= {trace[arrow.end].index for arrow in arrows(trace) if arrow.irregular and arrow.end is not None}.intersection(past)
    lines = [f"{event.time:12.6f} s  {event.host or '-':6} {event.kind}  {event_text(event)}" for event in trace if event.index in chosen]
    if len(chosen) < len(past):
        lines.insert(0, f"({format_count(len(past) - len(chosen), 'event')} of less weight left out)")
    return lines
