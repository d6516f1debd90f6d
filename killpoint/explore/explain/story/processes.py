"""Propose rows for the scheduling points of process hosts: forks, signals, exits, locks and changes of files."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from itertools import groupby
from typing import cast

from ....properties._support.phrases import join_with_and
from ....report.failures.story import StoryRow
from ....report.formatting import describe_process_call, event_text, process_name, short
from ....sim.recording.trace import TraceEvent
from .locks import find_lock_files
from .selection import FAULT, ITEM, LAST_TOUCH, RARE, Candidate, Context

__all__ = ["propose_scheduling_points"]

_DELAYS = 3
"""The most delays that are explained.  With more, the failure probably does not depend on each."""
_PATHS = 3
"""The most files in one row."""
_LIFE = ("fork", "signal", "exit")
_SCRATCH = re.compile(r"(?:/var)?/(?:tmp|dev|proc)/")
_NUMBER = re.compile(r"\d+")

_Series = Sequence[TraceEvent]


def propose_scheduling_points(context: Context) -> Iterator[Candidate]:
    """Yield a row for each series of points that one process passed without interruption."""
    points = [event for event in context.trace if event.kind in ("step", "disk") and "step" in event.detail]
    delays = [event for event in points if event.detail["delay"]]
    if len(delays) > _DELAYS:
        delays = []
    all_series = list(_group(context, points, delays))
    counts = Counter(map(_find_shape, all_series))
    interrupted = context.find_interrupted([(series[0].host, series[0].index) for series in all_series])
    locks = {event.index for event in find_lock_files(context.trace)}
    writes = [point for point in points if point.kind == "disk"]
    touches = {item: point for point in writes for item in context.items.find_in(str(point.detail["path"]))}
    for series in all_series:
        first = series[0]
        effect = max(map(_rate_effect, series))
        weight = effect / counts[_find_shape(series)] ** 0.5
        topics: dict[Hashable, float] = {("process", effect): RARE * weight * (1.0 if first.index > context.first_action else 0.3)}
        for call in context.calls:
            if call.invoked <= first.index <= (call.completed or first.index):
                topics["point of a call", call.id] = ITEM * weight
        if any(context.items.find_in(str(point.detail["path"])) for point in series):
            topics["file of an item"] = ITEM * 2 * effect
        if any(touches.get(item) in series for item in context.items.lost):
            topics[LAST_TOUCH] = FAULT
        if any(point.index in locks for point in series):
            topics["lock"] = FAULT
        if first.index in interrupted:
            topics["last point"] = ITEM * 2 * effect
        for delayed in delays:
            topics |= _weigh_overlap(series, delayed, effect)
        text = event_text(first) if first in delays else _describe(series)
        events = tuple(point.index for point in series)
        yield Candidate(StoryRow(first.time, first.index, str(first.host), "process", text=text, events=events), topics)


def _group(context: Context, points: _Series, delays: _Series) -> Iterator[_Series]:
    def identify(point: TraceEvent) -> Hashable:
        faults = sum(strike.index < point.index for strike in context.record.strikes)
        return point.host, point.detail["process"], point.time, faults, point in delays, point.detail["operation"] in _LIFE

    for _, together in groupby(points, identify):
        by_path = [list(same) for _, same in groupby(together, lambda point: point.detail["path"])]
        for start in range(0, len(by_path), _PATHS):
            yield [point for same in by_path[start : start + _PATHS] for point in same]


def _find_shape(series: _Series) -> Hashable:
    return frozenset((point.detail["operation"], _NUMBER.sub("", str(point.detail["path"]))) for point in series)


def _rate_effect(point: TraceEvent) -> float:
    """Return a factor for how much the call at a point can affect other processes."""
    call, path = point.detail["operation"], str(point.detail["path"])
    if _SCRATCH.match(path):
        return 0.2 if point.kind == "disk" else 0.05
    if point.kind == "disk" or call in ("signal", "exit"):
        return 1.0
    if call in ("fork", "lock", "unlock"):
        return 0.6
    return 0.2 if "/" in path and call in ("read", "list") else 0.05


def _weigh_overlap(series: _Series, delayed: TraceEvent, effect: float) -> dict[Hashable, float]:
    """Return the topics of a series that is a delay, or happens just before it, during it or at its end."""
    first = series[0]
    if first is delayed:
        return {"delay": FAULT}
    end = round(delayed.time + float(str(delayed.detail["delay"])), 6)
    if first.host != delayed.host or not round(delayed.time, 6) <= round(first.time, 6) <= end:
        return {}
    shares_file = any(point.detail["path"] == delayed.detail["path"] for point in series)
    is_own = first.detail["process"] == delayed.detail["process"]
    return {("overlap", delayed.index, is_own, shares_file): ITEM * 2 * (effect + shares_file)}


def _describe(series: _Series) -> str:
    """Describe a series briefly: `child 2 locks, reads and unlocks /srv/host/ledger`."""
    _incarnation, number, _visit = cast("tuple[int, int, int]", series[0].detail["step"])
    # A look-up of a file that the process then creates is half of a race.
    checks = {("stat", point.detail["path"]) for point in series if point.detail["operation"] == "create"}
    minor = {(call, point.detail["path"]) for point in series for call in ("open", "stat", "close")} - checks
    main = [point for point in series if (point.detail["operation"], point.detail["path"]) not in minor] or series
    parts = []
    for path, same in groupby(main, lambda point: str(point.detail["path"])):
        verbs = []
        for call, repeats in groupby(str(point.detail["operation"]) for point in same):
            count = len(list(repeats))
            verbs.append(describe_process_call(call, "") + (f" {count} times" if count > 1 and call in _LIFE else ""))
        parts.append(f"{short(join_with_and(verbs), 100)} {path}".rstrip())
    pid = f" (pid {series[0].detail['process']})" if number else ""
    return f"{process_name(number)}{pid} {'; '.join(parts)}"
