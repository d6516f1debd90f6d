"""The difference between two runs, for `Run.diff` and `killpoint diff`.

`report/difference.py` compares the records.  This module adds what records lack, by running both schedules again: the bytes written to
disk, and the code and variables of the host at the first difference.
"""

from collections.abc import Sequence
from html import escape
from typing import Protocol

import msgspec

from ..report.difference import WINDOW, Change, first_difference, later_changes, operation_changes, schedule_changes
from ..report.formatting import clean, event_text, format_count, instant
from ..report.verdicts import columns, indent_lines
from ..sim.base.run_options import UNPROBED
from ..sim.engines.debugging import ignoring_breakpoints
from ..sim.engines.stacks import running_stack
from ..sim.record import Record
from ..sim.recording.trace import TraceEvent
from ..sim.rerun import Observer, rerun
from ..sim.scenario import Scenario
from ..sim.world import World
from .moment import FrameState, TaskState, capture_task

__all__ = ["Difference"]

_CONTEXT = 3
"""The number of equal events that are shown before the first difference."""
_MINOR = frozenset({"send", "deliver", "drop", "disk", "step", "killpoint"})
"""Kinds of events that are listed after the first difference only on request."""


class _Checksums(Observer):
    """Collects the checksum of the data of each write, by the index of its event."""

    def __init__(self) -> None:
        self.checksums: dict[int, int] = {}

    def event(self, world: World, event: TraceEvent) -> None:
        if event.kind == "disk" and event.detail["size"]:
            self.checksums[event.index] = world.event_log.last_checksum()


class _StackAt(Observer):
    """Captures the stack of the code that causes one event."""

    def __init__(self, index: int) -> None:
        self._index = index
        self.task: TaskState | None = None

    def event(self, world: World, event: TraceEvent) -> None:
        if event.index == self._index and world.running is not None and world.running.name == event.host:
            stack = running_stack()
            self.task = None if stack is None else capture_task(stack)


class TracedRun(Protocol):
    """The parts of a `Run` that a comparison needs.  The record has a trace."""

    record: Record
    scenario: type[Scenario]


def _trace_with_checksums(run: TracedRun) -> list[TraceEvent]:
    trace = list(run.record.trace or ())
    if not any(event.kind == "disk" for event in trace):
        return trace
    observer = _Checksums()
    with ignoring_breakpoints():
        rerun(run.record.schedule, run.scenario, observer, UNPROBED)
    return [
        msgspec.structs.replace(event, detail={**event.detail, "crc32": observer.checksums[event.index]})
        if event.kind == "disk" and event.index in observer.checksums
        else event
        for event in trace
    ]


def _task_at(run: TracedRun, event: TraceEvent | None) -> TaskState | None:
    if event is None:
        return None
    observer = _StackAt(event.index)
    with ignoring_breakpoints():
        rerun(run.record.schedule, run.scenario, observer, UNPROBED)
    return observer.task


class Difference:
    """Where two runs, A and B, first differ and what follows.  Print it, or show it in a notebook cell.

    Cost: up to two more runs of each schedule.

    Args:
        a: the first run.
        b: the second run.
        limit: the maximum number of lines in each list, or None for no limit.
        everything: also list the messages, disk operations and kill points after the first difference.

    Attributes:
        identical: True if the runs have the same events and the same digest.
        first: the first differing event of A and of B, or None if the events are the same.  An event is None if its run had ended.
        tasks: the stack and variables of the code that caused each of these events, where a host's code did.
        changes: the later events that only one run has, up to the end of the shorter run.
        operations: the call, the outcome in A and the outcome in B of each operation that ends differently.
        schedules: one line for each difference between the schedules.

    Raises:
        ValueError: `limit` is less than 1.
    """

    def __init__(self, a: TracedRun, b: TracedRun, *, limit: int | None = 20, everything: bool = False) -> None:
        if limit is not None and limit < 1:
            raise ValueError(f"a limit of {limit} lines shows nothing: give at least 1, or None for no limit")
        self.a, self.b, self._limit = a, b, limit
        self.schedules = schedule_changes(a.record.schedule, b.record.schedule, a.record.statistics.servers)
        self.operations = operation_changes(a.record, b.record)
        self.first: tuple[TraceEvent | None, TraceEvent | None] | None = None
        self.tasks: tuple[TaskState | None, TaskState | None] = (None, None)
        self.changes: list[Change] = []
        self._cut = False
        traces = _trace_with_checksums(a), _trace_with_checksums(b)
        place = first_difference(*traces)
        self.identical = place is None and a.record.digest == b.record.digest
        self._equal = traces[0][:place]
        if place is not None:
            one, other = (trace[place] if place < len(trace) else None for trace in traces)
            self.first = one, other
            self.tasks = _task_at(a, one), _task_at(b, other)
            ended = min(a.record.ended, b.record.ended)
            later = [[e for e in trace[place:] if e.time <= ended and (everything or e.kind not in _MINOR)] for trace in traces]
            self._cut = max(map(len, later)) > WINDOW
            self.changes = [change for change in later_changes(*later) if change.event is not one and change.event is not other]

    @property
    def variables(self) -> list[tuple[str, str, str]]:
        """The name, the value in A and the value in B of each variable that differs in the code that caused the first difference."""
        one, other = self.tasks
        if one is None or other is None:
            return []
        rows = []
        for mine, theirs in zip(reversed(one.frames), reversed(other.frames), strict=False):
            if mine.function.rpartition(".")[2] == theirs.function.rpartition(".")[2]:
                # A mutant is a subclass, so `self` differs only by its class name.
                shared = [name for name in mine.variables if name in theirs.variables and name != "self"]
                rows = [(name, mine.variables[name], theirs.variables[name]) for name in shared]
                break
        return [row for row in rows if row[1] != row[2]]

    def lines(self) -> list[str]:
        """Return the report."""
        lines = [f"A: {_describe_run(self.a)}", f"B: {_describe_run(self.b)}"]
        lines += self._section("The schedules differ:", self.schedules)
        if self.identical:
            return [*lines, "", f"The runs are identical: {format_count(len(self._equal), 'event')}, digest {self.a.record.digest}."]
        if self.first is None:
            hidden = "The digests differ, so a host ran its tasks in another order, or woke up without causing an event."
            return [*lines, "", f"All {len(self._equal):,} events are the same.  {hidden}"]
        rows = [_row(" ", event) for event in self._equal[-_CONTEXT:]]
        rows += [_row(side, event) for side, event in zip("AB", self.first, strict=True)]
        lines += ["", f"First difference, after {format_count(len(self._equal), 'equal event')}:", *indent_lines(columns(rows))]
        places = [(side, task.frames[-1]) for side, task in zip("AB", self.tasks, strict=True) if task is not None]
        lines += self._section("Caused by:", [f"{side}  {frame.place}: {frame.source}" for side, frame in places])
        parting = list(zip("AB", _find_parting(*self.tasks), strict=False))
        if parting != places:
            lines += self._section("The stacks part at:", [f"{side}  {frame.place}: {frame.source}" for side, frame in parting])
        lines += self._section("Variables that differ there:", columns([(name, f"A: {a}", f"B: {b}") for name, a, b in self.variables]))
        within = f" (of the next {WINDOW:,} of each run)" if self._cut else ""
        changes = columns([_row(change.side, change.event) for change in self.changes])
        lines += self._section(f"Later events that only one run has{within}:", changes)
        outcomes = columns([(call, f"A {a}", f"B {b}") for call, a, b in self.operations])
        lines += self._section("Operations that end differently:", outcomes)
        return [*lines, "", *(f"{side} {_describe_end(run)}" for side, run in (("A", self.a), ("B", self.b)))]

    def _section(self, heading: str, lines: Sequence[str]) -> list[str]:
        shown = lines[: self._limit]
        more = [f"({len(lines) - len(shown):,} more)"] if len(shown) < len(lines) else []
        return ["", heading, *indent_lines([*shown, *more])] if lines else []

    def __str__(self) -> str:
        return "\n".join(self.lines())

    def __repr__(self) -> str:
        return "<Difference: none>" if self.identical else f"<Difference after {format_count(len(self._equal), 'equal event')}>"

    def _repr_html_(self) -> str:
        return f'<pre style="font-family: monospace">{escape(str(self))}</pre>'


def _find_parting(one: TaskState | None, other: TaskState | None) -> tuple[FrameState, ...]:
    """Return the frame of each stack at the outermost place where they differ, or nothing if there is no such place."""
    if one is None or other is None:
        return ()
    for mine, theirs in zip(one.frames, other.frames, strict=False):
        if (mine.file, mine.line) != (theirs.file, theirs.line):
            return mine, theirs
    return ()


def _row(side: str, event: TraceEvent | None) -> tuple[str, ...]:
    if event is None:
        return side, "", "", "", "(the run has ended)"
    checksum = f", crc32 {event.detail['crc32']:08x}" if event.kind == "disk" and "crc32" in event.detail else ""
    return side, instant(event.time), clean(event.host or ""), event.kind, event_text(event) + checksum


def _describe_run(run: TracedRun) -> str:
    schedule = run.record.schedule
    return clean(f"{schedule.scenario}{f' with {schedule.mutant}' if schedule.mutant else ''}, seed {schedule.seed}")


def _describe_end(run: TracedRun) -> str:
    failure = run.record.failure
    verdict = run.record.status.value if failure is None else f"{failure.name} fails: {failure.reason}"
    return clean(f"ends at {instant(run.record.ended)}: {verdict}")
