"""Make the runs that a story needs, within limits that count events and not seconds."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from msgspec.structs import replace

from ....properties.history import Complete, Incident
from ....report.failures.actions import RowLimit, add_actions
from ....report.failures.story import Story
from ....report.failures.story_connections import drop_wake_ups
from ....report.run_secrets import note_run_secrets
from ....sim.record import Record
from ....sim.rerun import Observer, describe_mismatch, find_limit
from ....sim.scenario import Scenario
from ..changes.recorder import ChangeRecorder, Recording, record_changes
from ..items import find_items, follow_items
from ..recording import observe_run
from .amnesia import find_amnesia
from .context import Context
from .locks import describe_stale_locks
from .places import TracedRun, examine_code
from .stalls import add_stalled_call
from .statements import list_shown_values
from .timeline import choose_steps

__all__ = ["build_story"]

_EVENTS = 8_000
"""The number of traced events beyond which no further run starts."""
_LONGEST = 40_000
"""The most events of a run that is traced at all.  A longer run is unshrunk, and tracing it would delay the report."""
_WORK = 800_000
"""The most work of the hosts' code that is recorded.  It costs a trial half of `_EVENTS`, so one further run fits."""
_WORK_PER_EVENT = 200
"""The work of the hosts' code that costs a trial as much as one event."""
_TRIALS = 8

_DIFFERED = "differed; `killpoint determinism FILE` finds the difference"
_ONLY_EVENTS = "Only events are shown, because a second run of the schedule {}."
_TOO_LONG = f"Only events are shown, because the run has more than {_LONGEST:,} of them; run `killpoint shrink` first."
_STOPPED = "Only events are shown, because the explanation was stopped early; `killpoint replay FILE` shows more."
_OTHER_RUN = "The steps are from a second run of the schedule, which {} but violates the same property."
_OTHER_PLACES = "The source lines above are from a second run of the schedule, which {}."
_NO_TRACE = "The timeline has only the actions, because a second run of the schedule {}."


def build_story(record: Record, scenario: type[Scenario], stop: Callable[[], bool] = lambda: False, limit: RowLimit = "auto") -> Story:
    """Return the story of a failing run with the rows of the long form, with at most `limit` rows, or with every row for None.

    `scenario` is the class without the mutant.  No variables are recorded once `stop` returns True.  Cost: `examine_code`,
    `record_changes`, a run for small integers, and one for each variable that a restart forgot, with `_EVENTS` events in all.
    """
    if record.failure is None or not record.digest:
        return add_actions(record, Story(), limit)
    found, traced = (Story(), None) if stop() else examine_code(record, scenario, _find_end(record), stop)  # first, as time may run out
    other = None
    if traced is not None and traced.record.digest != record.digest:
        other, traced = traced.record, None
    told = _build_rows(record, scenario, stop, limit, traced)
    notes = told.notes + found.notes
    if other is not None and found.places and not told.differs:
        notes += (_OTHER_PLACES.format(describe_mismatch(other)),)
    told = replace(told, notes=notes, exceptions=found.exceptions, places=found.places)
    told = replace(told, requests=found.requests, other_requests=found.other_requests, request_notes=found.request_notes)
    return add_actions(record, add_stalled_call(told, record, scenario, traced.inquiry if traced else None, stop), limit)


def _build_rows(record: Record, scenario: type[Scenario], stop: Callable[[], bool], limit: RowLimit, traced: TracedRun | None) -> Story:
    notes: list[str] = []
    named = _find_named_events(record)
    length = len(record.trace) if record.trace else record.statistics.events
    recording = again = None
    others: list[Record | None] = []
    if length > _LONGEST:
        notes.append(_TOO_LONG)
    elif stop():
        notes.append(_STOPPED)
    else:
        recording = record_changes(record, scenario, limit=_WORK, reach=max(named, default=0), stop=stop, on_mismatch=others.append)
        notes += [_ONLY_EVENTS.format(describe_mismatch(other, _DIFFERED)) for other in others]
    if record.trace is None:
        again = recording.record if recording else observe_run(record.schedule, scenario, Observer())
        if again is not None and again.digest == record.digest:
            record = replace(record, trace=again.trace, asked=again.asked)
        elif again is not None and _fails_alike(again, record):
            return _tell_other_run(again, scenario, limit, has_variables=bool(others))
    if not record.trace:
        return Story(notes=(_NO_TRACE.format(describe_mismatch(again, _DIFFERED)),))
    return replace(_tell(record, scenario, recording, stop, limit, traced), notes=tuple(notes))


def _fails_alike(one: Record, other: Record) -> bool:
    if find_limit(one) and not find_limit(other):
        return False
    return one.failure is not None and other.failure is not None and one.failure.name == other.failure.name


def _tell_other_run(record: Record, scenario: type[Scenario], limit: RowLimit, *, has_variables: bool) -> Story:
    """Return the story of a schedule whose runs differ.  Events and variables must come from one run, so no trials follow."""
    recording = ChangeRecorder(limit=_WORK).run(record.schedule, scenario) if has_variables else None
    if recording is not None and _fails_alike(recording.record, record):
        record = recording.record
    else:
        recording = None
    story = _tell(record, scenario, recording, lambda: True, limit)
    return replace(story, notes=(_OTHER_RUN.format(describe_mismatch(record)),), differs=True)


def _tell(
    record: Record,
    scenario: type[Scenario],
    recording: Recording | None,
    stop: Callable[[], bool],
    limit: RowLimit,
    traced: TracedRun | None = None,
) -> Story:
    """Return the steps and the facts of a traced run."""
    assert record.trace
    note_run_secrets(record)
    named = _find_named_events(record)
    end = _find_end(record)
    trace = drop_wake_ups([event for event in record.trace if event.index <= end])
    context = Context(record, trace, named, find_items(record), recording)
    facts = [] if recording is None else _run_trials(context, recording, scenario, stop)
    facts += describe_stale_locks(context.trace)
    steps = choose_steps(context, traced, is_complete=limit != "auto")
    story = Story(tuple(steps), tuple(facts), (), len(record.trace), list_shown_values(context))
    if recording is not None and trace[-1].detail.get("error") == "AssertionError":
        story = replace(story, asserted=recording.asserted.get(trace[-1].host, ""))
    return story


def _find_named_events(record: Record) -> frozenset[int]:
    evidence = record.failure.evidence if record.failure else None
    if evidence is None:
        return frozenset()
    calls = [each for each in record.history.operations if each.id in evidence.operations]
    return frozenset({*evidence.events, *(each.completed or each.invoked for each in calls)})


def _find_end(record: Record) -> float:
    """Return the index of the last event of the story.  If the evidence ends with the start of a wait, the story has no end."""
    last = max(_find_named_events(record), default=None)
    for event in record.history:
        if event.index == last and (isinstance(event, Complete) or (isinstance(event, Incident) and event.kind == "crash")):
            return event.index
    return inf


def _run_trials(context: Context, recording: Recording, scenario: type[Scenario], stop: Callable[[], bool]) -> list[str]:
    """Follow the items and look for amnesia.  Return the facts."""
    if not recording.effects:
        return []
    cost = max(len(context.record.trace or ()), recording.work // _WORK_PER_EVENT)
    runs = min(_EVENTS // cost - 1, _TRIALS)
    since = max(recording.skipped, default=0)
    can_repeat = runs > 0 and recording.stopped_at is None and not stop()
    follow_items(context.items, recording, scenario, ChangeRecorder(since, _WORK, decisions=False) if can_repeat else None)
    forgotten = find_amnesia(context, scenario, max(runs - 1, 0), stop)
    if forgotten is None:
        return []
    context.forgotten = forgotten.written
    return [forgotten.describe()]
