"""Describe what real processes did around the delays on which a failure depends."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby

from ...sim.record import Record
from ...sim.recording.trace import TraceEvent
from ...sim.schedule import Schedule, StepNoise
from ..formatting import clean, event_text, format_count, seconds

__all__ = ["has_few_delays", "step_lines"]

_DELAYS = 3
"""The most delays that are explained.  With more, the failure probably does not depend on each."""
_AROUND, _MEANWHILE = 3, 10
"""The most lines for the delayed process on each side of its delay, and for the other processes."""
_MINOR = ("close", "open", "stat", "unlock", "lock")
"""The calls that are left out, in this order, while there are too many lines."""


def has_few_delays(schedule: Schedule) -> bool:
    """Return True if the schedule delays a few named steps, and none at random."""
    if schedule.noise.steps or schedule.noise.step_time:
        return False
    return 0 < sum(isinstance(override, StepNoise) for override in schedule.overrides) <= _DELAYS


def step_lines(record: Record) -> list[str]:
    """Return a section for each delay of a traced run during which its host took other steps."""
    if not has_few_delays(record.schedule):
        return []
    steps = [event for event in record.trace or () if event.kind in ("step", "disk") and "step" in event.detail]
    lines = []
    for delayed in steps:
        if delayed.detail["delay"]:
            lines += _describe_delay(delayed, [event for event in steps if event.host == delayed.host])
    return lines


def _describe_delay(delayed: TraceEvent, steps: Sequence[TraceEvent]) -> list[str]:
    end = round(delayed.time + float(str(delayed.detail["delay"])), 6)
    meanwhile = [event for event in steps if event.index > delayed.index and round(event.time, 6) < end]
    if not meanwhile:
        return []
    own = [event for event in steps if event.detail["process"] == delayed.detail["process"]]
    before = [event for event in own if event.index < delayed.index and event.time == delayed.time]
    after = [event for event in own if round(event.time, 6) == end]
    others = _summarize(meanwhile, _MEANWHILE)
    if len(others) > _MEANWHILE:
        others[_MEANWHILE:] = [f"    ... and {format_count(len(others) - _MEANWHILE, 'more step')}"]
    heading = f"The main steps of {clean(str(delayed.host), 60)} around the delay:"
    return [heading, *_summarize(before, _AROUND)[-_AROUND:], _format(delayed), *others, *_summarize(after, _AROUND)[:_AROUND]]


def _summarize(steps: Sequence[TraceEvent], wanted: int) -> list[str]:
    """Return a line for each series of equal steps.  Leave out minor calls to come near `wanted` lines, unless nothing else is left."""
    lines = _format_series(steps)
    for call in _MINOR:
        steps = [event for event in steps if event.detail["operation"] != call]
        if len(lines) <= wanted or not steps:
            break
        lines = _format_series(steps)
    return lines


def _format_series(steps: Sequence[TraceEvent]) -> list[str]:
    return [line for line, _ in groupby(map(_format, steps))]


def _format(event: TraceEvent) -> str:
    return f"    {seconds(event.time)}  {event_text(event)}"
