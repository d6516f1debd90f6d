"""Choose the questions that end a failure report.  Each is a tuple of the arguments of `killpoint ask FILE`."""

from __future__ import annotations

from collections.abc import Collection
from math import floor

from ...report.failures.story import Story
from ...sim.processes import find_process_hosts
from ...sim.record import Record, is_stall
from ...sim.recording.trace import TraceEvent
from ...sim.scenario import Scenario
from .wrong_answer import find_wrong_answer

__all__ = ["choose_questions"]


def choose_questions(record: Record, scenario: type[Scenario], story: Story | None) -> tuple[tuple[str, ...], ...]:
    """Return up to three questions: about the requests, the first place, the exceptions, and the calls of the host that went wrong."""
    kind = scenario.mutant(record.schedule.mutant).fitted(record.schedule.settings)
    opaque = [name for name, program in find_process_hosts(kind) if not program.is_python]
    hosts = [name for name in record.hosts if name in kind.hosts or name in kind.spares]
    has_requests = story is not None and not story.begins_with_places and any(row.kind != "start" for row in story.requests)
    trace = [("trace",)] if has_requests else []
    places = () if story is None else story.places
    # The evidence of a stall shows the wait.  The next place may show why it never ends.
    place = next((place for place in places if place.kind != "stall"), places[0] if places else None)
    answer = find_wrong_answer(record)
    if place is not None and place.host not in ("", *opaque) and all(map(str.isidentifier, place.function.split("."))):
        host, time = _choose_moment(record, story, [place.host])
        lines, since = ("lines", place.function, "--host", host), _format_since(time)
        if is_stall(record):  # the probes add calls and exceptions that the report lacks
            return (*lines, *since), ("errors",), ("calls", "--host", host, *since)
        if answer is not None and answer.host not in opaque:
            host, since = str(answer.host), _format_since(_find_arrival(record, answer))
        if place.kind == "request" and place.host == host:
            return *trace, (*lines, *since), ("calls", "--host", host, *since)
        if place.kind == "request" and answer is not None and answer.host not in opaque:  # the client only reports the answer
            return *trace, ("calls", "--host", host, *since)
        return *trace, lines, ("calls", "--host", host, *since)
    evidence = None if record.failure is None else record.failure.evidence
    crashed = [name for name in evidence.hosts if name in record.hosts] if evidence and evidence.category == "crash" else []
    readable = [name for name in hosts if name not in opaque]
    answering = [str(answer.host)] if answer is not None and answer.host in readable else []
    host, time = _choose_moment(record, story, crashed or answering or readable or hosts or record.hosts)
    question = ("traffic", host) if host in opaque else ("calls", "--host", host)
    return *trace, ("errors",), (*question, *_format_since(time))


def _find_arrival(record: Record, answer: TraceEvent) -> float:
    """Return the time at which the last message from the receiver of an answer reached its sender."""
    link = answer.host, answer.detail["to"]
    earlier = (event for event in record.trace or () if event.kind == "deliver" and event.index < answer.index)
    return max((event.time for event in earlier if (event.host, event.detail["sender"]) == link), default=0.0)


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
