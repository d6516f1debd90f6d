"""Propose rows for the steps of process hosts: forks, signals, exits, locks and changes of files."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from itertools import groupby
from typing import cast

from ....properties._support.phrases import join_with_and
from ....report.failures.story import StoryRow
from ....report.formatting import event_text, process_name, short, step_text
from ....sim.recording.trace import TraceEvent
from .locks import find_lock_files
from .selection import FAULT, ITEM, RARE, Candidate, Context

__all__ = ["propose_process_steps"]

_DELAYS = 3
"""The most delays that are explained.  With more, the failure probably does not depend on each."""
_PATHS = 3
"""The most files in one row."""
_LIFE = ("fork", "signal", "exit")
_SCRATCH = re.compile(r"(?:/var)?/(?:tmp|dev|proc)/")
_NUMBER = re.compile(r"\d+")

_Series = Sequence[TraceEvent]


def propose_process_steps(context: Context) -> Iterator[Candidate]:
    """Yield a row for each series of steps that one process took without interruption."""
    steps = [event for event in context.trace if event.kind in ("step", "disk") and "step" in event.detail]
    delays = [event for event in steps if event.detail["delay"]]
    if len(delays) > _DELAYS:
        delays = []
    all_series = list(_group(context, steps, delays))
    counts = Counter(map(_find_shape, all_series))
    interrupted = _find_interrupted(context, all_series)
    locks = {event.index for event in find_lock_files(context.trace)}
    calls = [
        call for call in context.record.history.operations if call.completed in context.named or context.items.has_value(call.argument)
    ]
    for series in all_series:
        first = series[0]
        effect = max(map(_rate_effect, series))
        weight = effect / counts[_find_shape(series)] ** 0.5
        topics: dict[Hashable, float] = {("process", effect): RARE * weight * (1.0 if first.index > context.first_action else 0.3)}
        for call in calls:
            if call.invoked <= first.index <= (call.completed or first.index):
                topics["step of a call", call.id] = ITEM * weight
        if any(context.items.find_in(str(step.detail["path"])) for step in series):
            topics["file of an item"] = ITEM * 2 * effect
        if any(step.index in locks for step in series):
            topics["lock"] = FAULT
        if first.index in interrupted:
            topics["last step"] = ITEM * 2 * effect
        for delayed in delays:
            topics |= _weigh_overlap(series, delayed, effect)
        text = event_text(first) if first in delays else _describe(series)
        events = tuple(step.index for step in series)
        yield Candidate(StoryRow(first.time, first.index, str(first.host), "process", text=text, events=events), topics)


def _group(context: Context, steps: _Series, delays: _Series) -> Iterator[_Series]:
    def identify(step: TraceEvent) -> Hashable:
        faults = sum(strike.index < step.index for strike in context.record.strikes)
        return step.host, step.detail["process"], step.time, faults, step in delays, step.detail["operation"] in _LIFE

    for _, together in groupby(steps, identify):
        by_path = [list(same) for _, same in groupby(together, lambda step: step.detail["path"])]
        for start in range(0, len(by_path), _PATHS):
            yield [step for same in by_path[start : start + _PATHS] for step in same]


def _find_shape(series: _Series) -> Hashable:
    return frozenset((step.detail["operation"], _NUMBER.sub("", str(step.detail["path"]))) for step in series)


def _rate_effect(step: TraceEvent) -> float:
    """Return a factor for how much a step can affect other processes."""
    call, path = step.detail["operation"], str(step.detail["path"])
    if _SCRATCH.match(path):
        return 0.2 if step.kind == "disk" else 0.05
    if step.kind == "disk" or call in ("signal", "exit"):
        return 1.0
    if call in ("fork", "lock", "unlock"):
        return 0.6
    return 0.2 if "/" in path and call in ("read", "list") else 0.05


def _find_interrupted(context: Context, all_series: Sequence[_Series]) -> set[int]:
    """Return the first event of the last series that a host took before each of its faults."""
    found = set()
    for strike in context.record.strikes:
        before = [series[0].index for series in all_series if series[0].host in strike.hosts and series[0].index < strike.index]
        if strike.struck:
            found.update(before[-1:])
    return found


def _weigh_overlap(series: _Series, delayed: TraceEvent, effect: float) -> dict[Hashable, float]:
    """Return the topics of a series that is a delay, or happens just before it, during it or at its end."""
    first = series[0]
    if first is delayed:
        return {"delay": FAULT}
    end = round(delayed.time + float(str(delayed.detail["delay"])), 6)
    if first.host != delayed.host or not round(delayed.time, 6) <= round(first.time, 6) <= end:
        return {}
    shares_file = any(step.detail["path"] == delayed.detail["path"] for step in series)
    is_own = first.detail["process"] == delayed.detail["process"]
    return {("overlap", delayed.index, is_own, shares_file): ITEM * 2 * (effect + shares_file)}


def _describe(series: _Series) -> str:
    """Describe steps briefly: `child 2 locks, reads and unlocks /srv/host/ledger`."""
    _incarnation, number, _visit = cast("tuple[int, int, int]", series[0].detail["step"])
    # A look-up of a file that the process then creates is half of a race.
    checks = {("stat", step.detail["path"]) for step in series if step.detail["operation"] == "create"}
    minor = {(call, step.detail["path"]) for step in series for call in ("open", "stat", "close")} - checks
    main = [step for step in series if (step.detail["operation"], step.detail["path"]) not in minor] or series
    parts = []
    for path, same in groupby(main, lambda step: str(step.detail["path"])):
        verbs = []
        for call, repeats in groupby(str(step.detail["operation"]) for step in same):
            count = len(list(repeats))
            verbs.append(step_text(call, "") + (f" {count} times" if count > 1 and call in _LIFE else ""))
        parts.append(f"{short(join_with_and(verbs), 100)} {path}".rstrip())
    pid = f" (pid {series[0].detail['process']})" if number else ""
    return f"{process_name(number)}{pid} {'; '.join(parts)}"
