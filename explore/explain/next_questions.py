"""Choose the questions that end a failure report.  Each is a tuple of the arguments of `killpoint ask FILE`."""

from __future__ import annotations

from collections.abc import Collection
from math import floor

from ...properties.history import Incident
from ...report.failures.story import Story
from ...sim.processes import find_process_hosts
from ...sim.record import Record, is_stall
from ...sim.scenario import Scenario
from .wrong_answer import locate_wrong_answer

__all__ = ["choose_questions"]


def choose_questions(record: Record, scenario: type[Scenario], story: Story | None) -> tuple[tuple[str, ...], ...]:
    """Return up to three questions about the failure, and one about the last twin if none of them names it."""
    questions = _choose_main_questions(record, scenario, story)
    starts = [event for event in record.history if isinstance(event, Incident) and event.kind == "twin"]
    if not starts:
        return questions
    twin = str(starts[-1].detail["twin"])
    return questions if any(twin in question for question in questions) else (*questions, ("calls", "--host", twin))


def _choose_main_questions(record: Record, scenario: type[Scenario], story: Story | None) -> tuple[tuple[str, ...], ...]:
    """Return questions about the requests, the first place, the exceptions, and the calls of the host that went wrong."""
    kind = scenario.mutant(record.schedule.mutant).fitted(record.schedule.settings)
    opaque = [name for name, program in find_process_hosts(kind) if not program.is_python]
    hosts = [name for name in record.hosts if name in kind.hosts or name in kind.spares]
    has_requests = story is not None and not story.begins_with_places and any(row.kind != "start" for row in story.requests)
    trace = [("trace",)] if has_requests else []
    places = () if story is None else story.places
    # The evidence of a stall shows the wait.  The next place may show why it never ends.
    place = next((place for place in places if place.kind != "stall"), places[0] if places else None)
    # The record of a search has no trace, so only the story may know the answer.
    answering, asked = (story.wrong_answer if story else None) or locate_wrong_answer(record) or ("", 0.0)
    has_answer = answering not in ("", *opaque)
    if place is not None and place.host not in ("", *opaque) and all(map(str.isidentifier, place.function.split("."))):
        host, time = _choose_moment(record, story, [place.host])
        lines, since = ("lines", place.function, "--host", host), _format_since(time)
        if is_stall(record):  # the probes add calls and exceptions that the report lacks
            return (*lines, *since), ("errors",), ("calls", "--host", host, *since)
        if has_answer:
            host, since = answering, _format_since(asked)
        if place.kind == "request" and place.host == host:
            return *trace, (*lines, *since), ("calls", "--host", host, *since)
        if place.kind == "request" and has_answer:  # the client only reports the answer
            return *trace, ("calls", "--host", host, *since)
        return *trace, lines, ("calls", "--host", host, *since)
    evidence = None if record.failure is None else record.failure.evidence
    crashed = [name for name in evidence.hosts if name in record.hosts] if evidence and evidence.category == "crash" else []
    readable = [name for name in hosts if name not in opaque]
    wrong = [answering] if answering in readable else []
    host, time = _choose_moment(record, story, crashed or wrong or readable or hosts or record.hosts)
    question = ("traffic", host) if host in opaque else ("calls", "--host", host)
    return *trace, ("errors",), (*question, *_format_since(time))


def _format_since(time: float) -> tuple[str, ...]:
    """Return the option for a period that includes a moment."""
    return ("--since", str(floor(time * 1000) / 1000)) if time >= 0.001 else ()


def _choose_moment(record: Record, story: Story | None, hosts: Collection[str]) -> tuple[str, float]:
    """Return the first of `hosts` to act after the first fault, and the time of that fault, or else of the host's row."""
    rows = [] if story is None else [row for _, row in story.list_main_rows()]
    start = min((strike.time for strike in record.strikes if strike.struck), default=0.0)
    rows = [row for row in rows if row.host in hosts]
    for row in rows:
        if row.time > start:
            return row.host, start or row.time
    return (rows[-1].host if rows else next(iter(hosts))), start
