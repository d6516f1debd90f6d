"""Choose the questions that end a failure report.  Each is a tuple of the arguments of `killpoint ask FILE`."""

from __future__ import annotations

from collections.abc import Collection
from math import floor

from ...properties.history import Incident
from ...report.failures.sections import has_stacks
from ...report.failures.story import Story
from ...report.failures.tracebacks import find_own_frame, read_crash_frames
from ...sim.base.frames import is_program
from ...sim.processes import find_process_hosts
from ...sim.record import Record
from ...sim.recovery import is_stall
from ...sim.scenario import Scenario

__all__ = ["choose_questions"]


def choose_questions(record: Record, scenario: type[Scenario], story: Story | None) -> tuple[tuple[str, ...], ...]:
    """Return a question about the exceptions or the crashed function, and one about a host's part in the failure."""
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
        if has_stacks(record) and record.asked:  # the wait begins on the host that the last call has reached
            stalled = [name for name in record.asked[max(record.asked)] if name in readable]
        host, time = _choose_moment(story, stalled or readable or hosts or record.hosts)
    # The time is rounded down, so that the period includes the moment.
    since = ("--since", str(floor(time * 1000) / 1000)) if time >= 0.001 else ()
    if host in opaque:
        return first, ("traffic", host, *since)
    if first == ("errors",) and crash is None and story is not None and not story.exceptions and not is_stall(record):
        return (("calls", "--host", host, *since),)  # only the recovery probes could add exceptions to those in the report
    return first, ("calls", "--host", host, *since)


def _choose_moment(story: Story | None, hosts: Collection[str]) -> tuple[str, float]:
    """Return the host and time of the first main row about one of `hosts` after the last fault."""
    rows = [] if story is None else [row for _, row in story.list_main_rows()]
    start = max((row.time for row in rows if row.kind == "fault" and row.host), default=0.0)
    rows = [row for row in rows if row.host in hosts]
    for row in rows:
        if row.time > start:
            return row.host, row.time
    return (rows[-1].host if rows else next(iter(hosts))), start
