"""Answer `trace`: what the hosts did for the calls of the evidence, or for the calls that the user names."""

import sys

from ....properties.history import Operation
from ....report.answers.rows import Answer
from ....sim.engines.debugging import ignoring_breakpoints
from ....sim.record import Record, is_stall
from ....sim.rerun import Observer, rerun
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ..table.budget import Budget
from ..table.events import Span, Table
from ..table.functions import TreeRecorder
from ..trees.choice import choose_trees, plan_budget
from ..trees.rows import Formatter
from .question import Question, QuestionError, describe_nearest

__all__ = ["answer_trace"]

_START_STEPS = 30
"""The steps of a host's start, which include all of its background work, unless the question asks for all rows."""
_STEPS_PER_ROW = 2
"""The steps of a cause whose values are copied, for each row of the limit.  Equal steps share a row, and routine ones have none."""


class _Trace(TreeRecorder):
    def trace_processes(self, _machine: object) -> None:
        """Leave a process host untraced, because its tasks cannot be followed."""


def answer_trace(question: Question, schedule: Schedule, scenario: type[Scenario]) -> Answer:
    """Return request trees in the order of time.  A plain replay comes first, because the verdict says which trees are wanted."""
    with ignoring_breakpoints():
        record = rerun(schedule, scenario, Observer(), question.options)
    calls = _find_calls(question, record)
    has_scope = (question.host, question.since, question.until) != (None, None, None)
    wanted = {call.invoked for call in calls}
    if has_scope:
        wanted.update(event.index for event in record.trace or () if question.covers(event.host, event.time))
    recorder = _Trace(question, Budget(wanted) if wanted else plan_budget(record))
    recorder.shown_steps = _STEPS_PER_ROW * question.limit or None
    traced = recorder.replay(schedule, scenario)
    if question.subjects:
        roots = [span for span in recorder.table.causes if span.kind == "call" and span.index in {call.invoked for call in calls}]
    elif has_scope:
        roots = [span for span in recorder.table.causes if _is_first_in_scope(span, question)]
    else:
        related, others = choose_trees(record, recorder)
        has_calls = any(choice.root.kind != "start" for choice in related) and not is_stall(record)
        roots = [choice.root for choice in (related if has_calls else related + others)]
        roots = _keep_first_failed_probes(roots, recorder.table)
    formatter = Formatter(recorder)
    rows = formatter.list_trees(roots, _START_STEPS if question.limit else sys.maxsize)
    recorder.notes += formatter.list_notes()
    return recorder.answer([row for row in rows if row.depth < (question.depth or sys.maxsize)], traced)


def _find_calls(question: Question, record: Record) -> list[Operation]:
    """Return the calls that the subject names: by their id, their operation or their client."""
    if not question.subjects:
        return []
    [subject], operations = question.subjects, record.history.operations
    hosts = {event.index: event.host for event in record.trace or () if event.kind == "invoke"}
    calls = [each for each in operations if subject in (each.id, each.function, hosts.get(each.invoked))]
    if not calls and isinstance(subject, int):
        raise QuestionError(f"no call has the id {subject}; `trace` shows the id beside each call, and also takes an operation's name")
    if not calls:
        names = [*(each.function for each in operations), *map(str, hosts.values())]
        raise QuestionError(f"no operation or client {subject!r} made a call{describe_nearest(str(subject), names)}")
    return [each for each in calls if question.covers(hosts.get(each.invoked), each.invoked_at)]


def _keep_first_failed_probes(roots: list[Span], table: Table) -> list[Span]:
    """Return the roots of the run itself, and the first probe of each operation that got no `ok`."""
    if not table.probes:
        return roots
    first = table.probes[0].index
    probes: dict[object, Span] = {}
    succeeded = {event.cause for event in table.probes if event.kind == "complete" and event.detail["outcome"] == "ok"}
    for span in table.causes:
        if span.kind == "call" and span.event is not None and span.index >= first and span.index not in succeeded:
            probes.setdefault(span.event.detail["function"], span)
    return [root for root in roots if root.index < first] + list(probes.values())


def _is_first_in_scope(span: Span, question: Question) -> bool:
    """Return True if the question covers a cause, and no request or call above it."""
    above = [cause for cause in span.list_causes()[1:] if cause.kind != "start"]
    return question.covers(span.host, span.time) and not any(question.covers(cause.host, cause.time) for cause in above)
