"""Choose the questions that end a failure report.  Each is a tuple of the arguments of `killpoint ask FILE`."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from math import floor

from ...properties.history import Incident
from ...report.failures.sections import has_stacks
from ...report.failures.story import Story
from ...report.failures.tracebacks import find_own_frame, read_crash_frames
from ...sim.base.frames import is_installed, is_program
from ...sim.processes import find_process_hosts
from ...sim.record import Record
from ...sim.recovery import is_stall
from ...sim.scenario import Scenario
from .races.files import is_observed

__all__ = ["choose_questions"]

_FRAME = re.compile(r"    at (.+?):\d+ in ([^\s:]+)")
_ONLY_WAITS = re.compile(r"(?:^|[._])(?:read|recv|receive|wait|poll|select|sleep)\w*$")
"""The names of a library's functions whose callers decide how long to wait."""


def choose_questions(record: Record, scenario: type[Scenario], story: Story | None) -> tuple[tuple[str, ...], ...]:
    """Return up to two questions: about the crashed or stuck function, the exceptions, or a host's calls from the first fault on."""
    kind = scenario.mutant(record.schedule.mutant).fitted(record.schedule.settings)
    processes = dict(find_process_hosts(kind))
    opaque = [name for name, program in processes.items() if not program.is_python]
    evidence = None if record.failure is None else record.failure.evidence
    named = () if evidence is None else evidence.events
    crash = next(
        (event for event in record.history if isinstance(event, Incident) and event.kind == "crash" and event.index in named), None
    )
    first: tuple[str, ...] = ("errors",)
    if crash is not None:
        host, time = str(crash.host), crash.time
        frames = read_crash_frames(crash.detail)
        if frames and host not in opaque:
            source = find_own_frame(frames).source
            if source.function.isidentifier() and is_program(source.file):
                first = ("lines", source.function, "--host", host)
    else:
        hosts = [name for name in record.hosts if name in kind.hosts or name in kind.spares]
        readable = [name for name in hosts if name not in opaque]
        stalled = []
        if evidence is not None and is_stall(record):  # it names a client only if restarting the clients ends the stall
            stalled = [name for name in evidence.hosts if name in kind.client_names()]
        suspects = stalled or readable
        if not stalled and has_stacks(record) and record.asked:  # the wait begins on the host that the last call has reached
            stalled = [name for name in record.asked[max(record.asked)] if name in readable]
        host, time = _choose_moment(story, stalled or readable or hosts or record.hosts)
        if evidence is not None and has_stacks(record):
            stuck = _find_stuck_functions(evidence.lines)
            for name in (*stalled, *suspects, *kind.client_names()):
                if name in stuck:
                    return ("lines", stuck[name], "--host", name, *_format_since(time)), first
    since = _format_since(time)
    if host in opaque:
        return first, ("traffic", host, *since)
    if first == ("errors",) and crash is None and story is not None and not story.exceptions and not is_stall(record):
        return (("calls", "--host", host, *since),)  # only the recovery probes could add exceptions to those in the report
    return first, ("calls", "--host", host, *since)


def _format_since(time: float) -> tuple[str, ...]:
    """Return the option for a period that includes a moment."""
    return ("--since", str(floor(time * 1000) / 1000)) if time >= 0.001 else ()


def _find_stuck_functions(lines: Sequence[str]) -> dict[str, str]:
    """Return the function that decides the wait in each host's first stack.  Evidence has its stacks only as lines."""
    found: dict[str, str] = {}
    host = ""
    for line in lines:
        frame = _FRAME.match(line)
        if frame is None:
            host = line.partition(": ")[0]
            continue
        file, function = frame[1], frame[2].replace(".<locals>", "")
        if is_installed(file) and _ONLY_WAITS.search(function):
            continue
        if is_observed(file) and "<" not in function:
            found.setdefault(host, function)
    return found


def _choose_moment(story: Story | None, hosts: Collection[str]) -> tuple[str, float]:
    """Return the first of `hosts` to act after the story's first fault, and the time of that fault, or else of the host's row."""
    rows = [] if story is None else [row for _, row in story.list_main_rows()]
    start = min((row.time for row in rows if row.kind == "fault" and row.host), default=0.0)
    rows = [row for row in rows if row.host in hosts]
    for row in rows:
        if row.time > start:
            return row.host, start or row.time
    return (rows[-1].host if rows else next(iter(hosts))), start
