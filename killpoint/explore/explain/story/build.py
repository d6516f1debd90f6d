"""Make the runs that a story needs, within limits that count events and not seconds."""

from collections.abc import Callable
from math import inf

from msgspec.structs import replace

from ....properties.history import Complete, Incident
from ....report.commands import name_shrink
from ....report.failures.actions import RowLimit, add_actions
from ....report.failures.story import Story
from ....report.failures.story_connections import drop_wake_ups
from ....report.run_secrets import note_run_secrets
from ....sim.record import Record
from ....sim.rerun import Observer, describe_mismatch, find_limit
from ....sim.scenario import Scenario
from ..items import find_items, follow_items
from ..recording import observe_run
from ..table.events import Table
from ..table.functions import TrialRecorder
from ..trees.choice import plan_budget
from .amnesia import find_amnesia
from .context import Context
from .locks import describe_stale_locks
from .stalls import add_stalled_call
from .statements import list_shown_values
from .timeline import choose_steps
from .traced_run import TracedRun, examine_code, trace_run

__all__ = ["build_story"]

_EVENTS = 8_000
"""The number of traced events beyond which no further run starts."""
_LONGEST = 40_000
"""The most events of a run whose variables are recorded.  A longer run is unshrunk, and they would delay the report."""
_WORK = 800_000
"""The most work of the hosts' code that counts for a trial.  It is half of `_EVENTS`, so one further run fits."""
_WORK_PER_EVENT = 200
"""The work of the hosts' code that costs a trial as much as one event."""
_TRIALS = 8

_DIFFERED = "differed; `killpoint determinism FILE` finds the difference"
_ONLY_EVENTS = "Only events are shown, because a second run of the schedule {}."
_TOO_LONG = f"Only events are shown, because the run has more than {_LONGEST:,} of them; run {{}} first."
_STOPPED = "Only events are shown, because the explanation was stopped early; `killpoint replay FILE` shows more."
_OTHER_RUN = "The steps are from a second run of the schedule, which {} but violates the same property."
_OTHER_PLACES = "The source lines above are from a second run of the schedule, which {}."
_NO_TRACE = "The timeline has only the actions, because a second run of the schedule {}."


def build_story(record: Record, scenario: type[Scenario], stop: Callable[[], bool] = lambda: False, limit: RowLimit = "auto") -> Story:
    """Return the story of a failing run with the rows of the long form, with at most `limit` rows, or with every row for None.

    `scenario` is the class without the mutant.  Nothing is recorded once `stop` returns True.  Cost: one traced run for the table, and
    one each for the lines of a place, the probes of a stall, small integers and each variable that a restart forgot.
    """
    if record.failure is None or not record.digest:
        return add_actions(record, Story(), limit)
    is_long = (len(record.trace) if record.trace else record.statistics.events) > _LONGEST
    found, traced, notes = Story(), None, [_TOO_LONG.format(name_shrink())] if is_long else []
    recorder = None if stop() else trace_run(record, scenario, _find_end(record), stop, has_variables=not is_long)
    again = None if recorder is None else recorder.table.record
    if stop() and not is_long:
        notes.append(_STOPPED)
    if recorder is not None:
        found, traced = examine_code(record, recorder, scenario, stop)
    if again is None or again.digest != record.digest:
        traced = None
        notes = notes or [_ONLY_EVENTS.format(describe_mismatch(again, _DIFFERED))]
        notes += [_OTHER_PLACES.format(describe_mismatch(again))] if found.places else []
        again = None if record.trace else observe_run(record.schedule, scenario, Observer())
    shown = record
    if record.trace is None and again is not None and again.digest == record.digest:
        shown = replace(record, trace=again.trace, asked=again.asked)
    if shown.trace:
        story = replace(_tell(found, shown, scenario, traced, stop, limit), notes=(*notes, *found.notes))
    elif again is not None and _fails_alike(again, record):
        story = _tell_other_run(found, again, scenario, stop, limit)
    else:
        story = replace(found, notes=(_NO_TRACE.format(describe_mismatch(again, _DIFFERED)), *found.notes))
    return add_actions(record, add_stalled_call(story, record, scenario, traced.recorder if traced else None, stop), limit)


def _fails_alike(one: Record, other: Record) -> bool:
    if find_limit(one) and not find_limit(other):
        return False
    return one.failure is not None and other.failure is not None and one.failure.name == other.failure.name


def _tell_other_run(found: Story, record: Record, scenario: type[Scenario], stop: Callable[[], bool], limit: RowLimit) -> Story:
    """Add the steps of a schedule whose runs differ.  Events and variables must come from one run, so no trials follow."""
    recorder, traced = None if stop() else trace_run(record, scenario, inf, stop), None
    if recorder is not None and _fails_alike(recorder.table.record, record):
        record = recorder.table.record
        _, traced = examine_code(record, recorder, scenario, lambda: True)
    story = _tell(found, record, scenario, traced, lambda: True, limit)
    return replace(story, notes=(_OTHER_RUN.format(describe_mismatch(record)), *found.notes), differs=True)


def _tell(
    found: Story, record: Record, scenario: type[Scenario], traced: TracedRun | None, stop: Callable[[], bool], limit: RowLimit
) -> Story:
    """Add the steps and the facts of a run with a trace."""
    assert record.trace
    note_run_secrets(record)
    end = _find_end(record)
    trace = drop_wake_ups([event for event in record.trace if event.index <= end])
    context = Context(record, trace, _find_named_events(record), find_items(record), traced.recorder.table if traced else Table())
    facts = [] if traced is None else _run_trials(context, traced, scenario, stop)
    facts += describe_stale_locks(context.trace)
    steps = choose_steps(context, traced, is_complete=limit != "auto")
    story = replace(found, rows=tuple(steps), facts=tuple(facts), events=len(record.trace), values=list_shown_values(context))
    if trace[-1].detail.get("error") == "AssertionError":
        story = replace(story, asserted=context.table.asserted.get(trace[-1].host, ""))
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


def _run_trials(context: Context, traced: TracedRun, scenario: type[Scenario], stop: Callable[[], bool]) -> list[str]:
    """Follow the items and look for amnesia.  Return the facts."""
    variables = traced.recorder.variables
    if variables is None or not context.table.list_effects():
        return []
    cost = max(len(context.record.trace or ()), min(variables.work, _WORK) // _WORK_PER_EVENT)
    runs = min(_EVENTS // cost - 1, _TRIALS)
    recorder = TrialRecorder(plan_budget(context.record, traced.recorder.end)) if runs > 0 and not stop() else None
    follow_items(context.items, context.table, scenario, recorder)
    forgotten = find_amnesia(context, scenario, max(runs - 1, 0), stop)
    if forgotten is None:
        return []
    context.forgotten = forgotten.written
    return [forgotten.describe()]
