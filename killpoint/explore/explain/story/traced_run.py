"""Trace a failing run once, and select its places, exceptions and request trees from the table of its events."""

from collections.abc import Callable
from typing import NamedTuple

from msgspec.structs import replace

from ....report.failures.story import Story
from ....sim.record import Record
from ....sim.scenario import Scenario
from ..questions.question import QuestionError
from ..table.errors import list_first_errors
from ..table.events import Span
from ..trees.choice import Choice, choose_trees, find_observing_causes
from ..trees.rows import Formatter
from .facts import StoryRecorder, is_spinning
from .places import Examiner
from .stalls import find_stalled_call

__all__ = ["TracedRun", "examine_code", "trace_run"]


class TracedRun(NamedTuple):
    """A run whose code was traced.  `trees` concern the failure, the most direct first.

    `other_trees` are the other calls and the rare requests.  `observed` has the causes of the evidence's observations.
    """

    recorder: StoryRecorder
    formatter: Formatter
    trees: list[Choice]
    other_trees: list[Choice]
    observed: set[Span]


def trace_run(
    record: Record, scenario: type[Scenario], end: float, stop: Callable[[], bool], *, has_variables: bool = True
) -> StoryRecorder | None:
    """Record a failing run up to the trace event `end`.  Return None if the scenario's own code fails."""
    recorder = StoryRecorder(record, end, stop)
    if not has_variables:
        recorder.variables = None
    try:
        recorder.trace(record, scenario)
    except QuestionError:
        return None
    return recorder


def examine_code(record: Record, recorder: StoryRecorder, scenario: type[Scenario], stop: Callable[[], bool]) -> tuple[Story, TracedRun]:
    """Return a story with only the requests, the places and the first exceptions, and the traced run."""
    traced, examiner = recorder.table.record, Examiner(record, recorder)
    # The indices of a run that differs would name other calls.
    judged = replace(record, trace=traced.trace) if traced.digest == record.digest else traced
    related, others = choose_trees(judged, recorder)
    formatter = Formatter(recorder)
    requests, other_requests = formatter.list_first_trees([choice.root for choice in related + others])
    story = Story(
        notes=() if is_spinning(record) else recorder.describe_limit(),
        places=() if is_spinning(record) else examiner.find_places(scenario, stop),
        exceptions=list_first_errors(recorder, traced),
        requests=tuple(requests),
        other_requests=other_requests,
        request_notes=tuple(formatter.list_notes()),
    )
    if find_stalled_call(record) is not None:  # the other calls that have checked the system only repeat that one
        last_action = max((action.at for action in record.schedule.actions), default=0.0)
        others = [choice for choice in others if choice.root.kind != "call" or choice.root.time <= last_action]
    if examiner.is_crash_or_stall() or not related:  # such evidence often names no call
        related, others = related + others, []
    return story, TracedRun(recorder, formatter, related, others, set(find_observing_causes(judged, recorder)))
