"""Check a question as a user wrote it, and answer it.  `Run.ask` and `killpoint ask` share this."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from difflib import get_close_matches
from math import inf

from ..explore.explain.questions.calls import answer_calls
from ..explore.explain.questions.errors import answer_errors
from ..explore.explain.questions.lines import answer_lines
from ..explore.explain.questions.question import Question, QuestionError, describe_nearest
from ..explore.explain.questions.trace import answer_trace
from ..explore.explain.questions.traffic import answer_traffic
from ..explore.explain.questions.writes import answer_writes
from ..report.answers.masking import mask_rows
from ..report.answers.rows import Answer
from ..report.failures.story import Story
from ..report.run_secrets import note_run_secrets
from ..sim.base.run_options import Horizon, RunOptions
from ..sim.engines.debugging import ignoring_breakpoints
from ..sim.processes import find_process_hosts
from ..sim.record import Record
from ..sim.recovery import UNJUDGED
from ..sim.rerun import Observer, find_limit, rerun
from ..sim.scenario import Scenario
from ..sim.scenario.schedule_validation import list_twin_names
from ..sim.schedule import Schedule
from .times import parse_time

__all__ = ["Request", "ask", "describe_replay"]

_ANSWERS = {
    "trace": answer_trace,
    "calls": answer_calls,
    "lines": answer_lines,
    "writes": answer_writes,
    "errors": answer_errors,
    "traffic": answer_traffic,
}
_SUBJECTS = {
    "trace": (0, 1, "at most one operation, client or id of a call"),
    "calls": (0, 1, "at most one function or number of a call"),
    "lines": (1, 1, "one function or number of a call, as `calls` lists them"),
    "writes": (1, 1, "the name of one attribute, variable or file"),
    "errors": (0, 0, "no subject"),
    "traffic": (0, 2, "at most two hosts"),
}
"""The fewest and the most subjects of each question."""
_APPLIES_TO = {"only": ("calls", "lines", "writes", "errors"), "depth": ("calls", "trace")}
_TRACE_ROWS = 200
"""The default limit of `trace`, whose trees are of little use in part."""
_MOST_FAILURES = 3
"""The further failed probes that end an overview of a stall.  A question with a subject sees more, since the subject may get stuck later."""
_MILLISECOND_ROUNDING, _MICROSECOND_ROUNDING = 5.00001e-4, 5.01e-7
_OTHER_PROBES = "The system answered these probes.  The stall may need a rerun with other probes, which a question does not make."


@dataclass(frozen=True)
class Request:
    """An unchecked question, with the arguments of `Run.ask`."""

    question: str
    subjects: tuple[str | int, ...] = ()
    host: str | None = None
    since: str | float | None = None
    until: str | float | None = None
    row: int | None = None
    only: str | None = None
    depth: int | None = None
    limit: int | None = None
    full: bool = False


def ask(
    request: Request,
    schedule: Schedule,
    scenario: type[Scenario],
    tell: Callable[[], Story | None],
    *,
    has_run: bool = True,
    stalled_at: float | None = None,
    has_hung: bool = False,
) -> tuple[Request, Answer]:
    """Return the request with a host and a period in place of its row, and the masked answer.  Only a row needs the story from `tell`.

    `has_run` is False if this process has not run the schedule yet.  `stalled_at` is the time at which its stall began.
    `has_hung` is True if the original run has failed `NoHang`.

    Raises:
        QuestionError: The request is malformed, or names something that the run lacks.
    """
    variant = scenario.mutant(schedule.mutant)
    hosts = [*variant.hosts, *variant.client_names(), *variant.outsiders, *variant.spares, *variant._kp_list_set_ups()]
    hosts += list_twin_names(variant, schedule)
    question = _check(request, hosts)
    notes = []
    if request.row is not None:
        request, note = _resolve_row(request, request.row, tell(), hosts)
        notes.append(note)
        has_run = True
        question = _check(request, hosts)
    program = dict(find_process_hosts(variant)).get(question.host or "")
    if program is not None and not program.is_app and question.kind not in ("traffic", "trace"):
        raise QuestionError(
            f"{question.host} is a real server, which has no Python code: ask for its `traffic`, or name a host that calls it"
        )
    horizon = Horizon(question.since or 0.0, question.until, inf if stalled_at is None else stalled_at)
    if not question.subjects:
        horizon.most_failures = _MOST_FAILURES
    try:
        answer = _replay(question, schedule, scenario, horizon, has_run=has_run)
    except QuestionError:
        if horizon.ended is None and horizon.until is None:
            raise
        answer = _replay(question, schedule, scenario, Horizon(until=inf), has_run=has_run)  # the subject may occur later
    if answer.record is not None:
        note_run_secrets(answer.record)
    notes += answer.notes
    if has_hung and horizon.ended is None and _has_recovered(answer.record):
        notes.append(_OTHER_PROBES)
    return request, replace(answer, rows=mask_rows(answer.rows), notes=tuple(notes))


def _has_recovered(record: Record | None) -> bool:
    """Return True if a replay has reached its end, and the system has answered its ordinary probes."""
    if record is None or not record.digest or find_limit(record):
        return False
    return record.failure is None and UNJUDGED not in record.doubts


def _replay(question: Question, schedule: Schedule, scenario: type[Scenario], horizon: Horizon, *, has_run: bool) -> Answer:
    """Answer a question from the part of the run before `horizon`."""
    question = replace(question, options=RunOptions(horizon=horizon))
    if not has_run and question.kind not in ("traffic", "trace"):
        # The first run of a process fills the caches of libraries.  Those calls would shift the numbers of all later ones.
        with ignoring_breakpoints():
            rerun(schedule, scenario, Observer(), question.options)
    answer = _ANSWERS[question.kind](question, schedule, scenario)
    if horizon.ended is None:
        return answer
    cause = "the first stalled calls" if horizon.until is None else "the period"
    return replace(
        answer, notes=(*answer.notes, f"The replay ended at {horizon.ended:.3f} s, after {cause}. A later `--until` shows more.")
    )


def _check(request: Request, hosts: Sequence[str]) -> Question:
    kind = request.question
    if not isinstance(kind, str) or kind not in _SUBJECTS:
        nearest = "".join(f" (did you mean {name!r}?)" for name in get_close_matches(str(kind), _SUBJECTS, n=1))
        raise QuestionError(f"there is no question {kind!r}{nearest}; the questions are {', '.join(_SUBJECTS)}")
    _check_options(request)
    subjects = tuple(_parse_subject(kind, subject) for subject in request.subjects)
    named: list[str | int] = [] if request.host is None else [request.host]
    if kind == "traffic":
        named += subjects
    fewest, most, words = _SUBJECTS[kind]
    if not fewest <= len(named if kind == "traffic" else subjects) <= most:
        raise QuestionError(f"`{kind}` takes {words}")
    for host in named:
        if host not in hosts:
            raise QuestionError(f"there is no host {host!r}{describe_nearest(str(host), hosts)}")
    since, until = _parse_bound("since", request.since), _parse_bound("until", request.until)
    if since is not None and until is not None and since > until:
        raise QuestionError(f"the period from {request.since} to {request.until} is empty: give a later `until`")
    question = Question(kind, subjects, request.host, since, until, request.only, request.depth, full=request.full)
    if request.limit is not None:
        return replace(question, limit=request.limit)
    return replace(question, limit=_TRACE_ROWS) if kind == "trace" else question


def _check_options(request: Request) -> None:
    for name, kinds in _APPLIES_TO.items():
        if getattr(request, name) is not None and request.question not in kinds:
            raise QuestionError(f"`{name}` does not apply to `{request.question}`: leave it out")
    for name, least in (("row", 1), ("depth", 1), ("limit", 0)):
        value = getattr(request, name)
        if value is not None and (type(value) is not int or value < least):
            raise QuestionError(f"`{name}` must be a whole number of at least {least}, not {value!r}")
    if request.only == "" or not isinstance(request.only, str | None):
        raise QuestionError(f"`only` must be a string with a part of a path, not {request.only!r}")
    if request.row is not None and request.since is not None:
        raise QuestionError("`row` and `since` both give the start of the period: leave one out")


def _parse_subject(kind: str, subject: object) -> str | int:
    if kind in ("calls", "lines", "trace") and re.fullmatch("#?[0-9]{1,18}", str(subject)):
        return int(str(subject).removeprefix("#"))
    if not isinstance(subject, str) or not subject:
        raise QuestionError(f"`{kind}` takes {_SUBJECTS[kind][2]}, not {subject!r}")
    return subject


def _parse_bound(name: str, given: str | float | None) -> float | None:
    """Return an end of the period.  It includes the moments that a report, which rounds to milliseconds, or an answer shows as `given`."""
    if given is None:
        return None
    text = str(given)
    try:
        time = -parse_time(text[1:]) if text.startswith("-") else parse_time(given)  # set-ups run before 0
    except ValueError as error:
        raise QuestionError(f"`{name}`: {error}") from None
    is_precise = round(time, 3) != round(time, 9) or re.search(r"\.\d{4}", text)
    margin = _MICROSECOND_ROUNDING if is_precise else _MILLISECOND_ROUNDING
    return time - margin if name == "since" else time + margin


def _resolve_row(request: Request, number: int, story: Story | None, hosts: Sequence[str]) -> tuple[Request, str]:
    """Replace a row of the story with its host and period, and return a note that quotes the row."""
    if story is None:
        raise QuestionError("this run has no story, which only a failure has: give `since` and `host` in place of `row`")
    if number > len(story.rows):
        raise QuestionError(f"the story has no row {number}; its rows are numbered from 1 to {len(story.rows)}")
    row = story.rows[number - 1]
    request = replace(request, row=None, since=f"{row.time:.6f}")
    has_host = request.host is not None or (request.question == "traffic" and request.subjects)
    if not has_host and row.host in hosts and row.kind != "fault":  # the other hosts react to a fault
        request = replace(request, host=row.host)
    if request.question == "calls" and row.stack and row.kind != "fault" and request.until is None:
        request = replace(request, until=request.since)
    return request, f"Row {number}: {request.since} {row.host} {row.summarize()}"


def describe_replay(record: Record | None, digest: str | None, signature: tuple[str, str] | None) -> str:
    """Compare the replay behind an answer with the original run's digest and failure.  Return a sentence."""
    if record is None:
        return "The replay did not finish."
    if not record.digest:
        return "Only a whole replay can be compared with the original run."
    if record.digest == digest:
        return "The replay was the identical run."
    if reason := find_limit(record):
        return f"The replay did not finish: {reason}"
    if record.failure is None and UNJUDGED in record.doubts:
        result = "hangs were not checked (`killpoint replay` gives the verdict)"
    elif record.failure is None:
        result = "no property failed"
    elif record.failure.signature == signature:
        result = "the same failure occurred"
    else:
        result = f"{record.failure.signature[0]} failed{'' if signature is None else ', which is a different failure'}"
    return f"The replay differed from the original run, and {result}." if digest else f"In the replay, {result}."
