"""Open pdb inside a replayed run: at a virtual time, at the failure, at a row of its story, or at a `breakpoint()` of a host.

The debugger shows only the frames of the hosts' programs.  It has two extra commands, `tasks` and `task`, which reach the other tasks and
hosts of the stopped cluster.
"""

import os
import pdb
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from inspect import CO_COROUTINE
from pathlib import PurePath
from types import FrameType, TracebackType
from typing import Any, NamedTuple, cast

from ..explore.explain.wrong_answer import find_wrong_answer
from ..report.diagrams.spacetime_data import evidence_items
from ..report.failures.story import Story, StoryRow
from ..report.formatting import clean, event_text, instant
from ..sim.base.frames import is_program
from ..sim.cpython.opcodes import is_suspending
from ..sim.engines.debugging import call_as_debugger, ignoring_breakpoints, instrument
from ..sim.engines.stacks import TaskStack, exception_stack, running_stack, task_stacks
from ..sim.interpose import current as running
from ..sim.machine import Machine
from ..sim.processes import find_process_hosts
from ..sim.record import Record
from ..sim.recording.trace import TraceEvent
from ..sim.rerun import Observer, rerun
from ..sim.scenario import Scenario
from ..sim.threaded import RealCarrier
from ..sim.world import World
lazy from .moment import short_path

__all__ = [
    "NoStopError",
    "Stop",
    "add_commands",
    "break_at",
    "break_at_row",
    "find_row",
    "host_breakpoints",
    "post_mortem",
    "stop_at_failure",
]

HELP = "`tasks` lists the tasks of all hosts, and `task HOST [N]` selects one."

_LEAD = 0.1
"""Virtual seconds before a row in which its line is looked for first.  Tracing is slow, and only a line that blocks begins earlier."""


class NoStopError(ValueError):
    """The debugger cannot stop at the requested time or host.  The message gives the reason."""


class Stop(NamedTuple):
    """A run that is stopped at its failure.  `header` says where and why, and `traceback` holds the host's frames."""

    world: World
    header: str
    traceback: TracebackType


# -- pdb ----------------------------------------------------------------------------------------------


def add_commands(debugger: pdb.Pdb, world: World) -> None:
    """Give any pdb the commands `tasks` and `task` for the hosts of `world`."""
    vars(debugger).update(do_tasks=partial(_list_tasks, debugger, world), do_task=partial(_select_task, debugger, world))


def _list_tasks(debugger: pdb.Pdb, world: World, argument: str) -> None:
    """tasks [HOST]: list the tasks of one host, or of all hosts."""
    for name in argument.split() or world.machines:
        machine = world.machines.get(name)
        if machine is None:
            debugger.error(_no_such_host(name, world))
            continue
        debugger.message(f"{clean(name)}{' (paused)' if machine.paused else '' if machine.alive else ' (down)'}")
        for number, stack in enumerate(task_stacks(machine), 1):
            kind = "thread " if stack.kind == "thread" else ""
            debugger.message(clean(f"  {number}  {kind}{stack.name}  {short_path(str(stack.entries[-1]))}"))


def _select_task(debugger: pdb.Pdb, world: World, argument: str) -> None:
    """task HOST [N]: select the stack of the N-th task of a host, by default the first."""
    name, _, number = (part.strip() for part in argument.strip().partition(" "))
    if name not in world.machines:
        debugger.error(f"usage: task HOST [N]; {_no_such_host(name, world)}")
        return
    stacks = {str(place): stack for place, stack in enumerate(task_stacks(world.machines[name]), 1)}
    stack = stacks.get(number or "1")
    if stack is None:
        debugger.error(clean(f"{name} has no task {number or 1}; `tasks {name}` lists its tasks"))
        return
    debugger.stack = [(entry.frame, entry.line) for entry in stack.entries]
    debugger._select_frame(len(debugger.stack) - 1)  # what `up` and `down` use


def _no_such_host(name: str, world: World) -> str:
    return clean(f"there is no host {name!r}; there are {', '.join(world.machines)}")


def _runs_host_code(world: World, frame: FrameType) -> bool:
    """Return True if `frame` belongs to the program of a live host.  Dead hosts run their clean-up code only to be freed."""
    if world.running is None or not world.running.alive:
        return False
    return is_program(frame.f_code.co_filename)


def _refuse_server(scenario: type[Scenario], host: str | None) -> None:
    program = dict(find_process_hosts(scenario)).get(host or "")
    if program is not None and program.is_app:
        raise NoStopError(
            f"{host} runs in other processes, where the debugger cannot stop: print or log there, or name a host that calls it"
        )
    if program is not None:
        raise NoStopError(f"{host} is a real server, which has no Python code to stop in: name a host that calls it")


class _HostPdb(pdb.Pdb):
    """A pdb that steps over trio and the simulator, and names the host and the virtual time whenever they change."""

    def __init__(self, world: World) -> None:
        super().__init__(nosigint=True)
        self.world = world
        self._announced = ""
        add_commands(self, world)

    def stop_here(self, frame: FrameType) -> bool:
        return _runs_host_code(self.world, frame) and bool(super().stop_here(frame))

    def break_here(self, frame: FrameType) -> bool:
        machine = self.world.running
        return (machine is None or machine.alive) and bool(super().break_here(frame))

    def user_exception(self, frame: FrameType, exc_info: Any) -> None:
        if exc_info[0] is not StopIteration and _runs_host_code(self.world, frame):  # every finished `await` raises StopIteration
            super().user_exception(frame, exc_info)

    def dispatch_return(self, frame: FrameType, arg: Any) -> Any:
        # `next` must stop in the caller when the coroutine ends.  bdb relies on the StopIteration for that, which is hidden here.
        code = frame.f_code
        ends = frame is self.stopframe and code.co_flags & CO_COROUTINE and not is_suspending(frame)
        result = super().dispatch_return(frame, arg)
        if ends and frame.f_back is not None:
            frame.f_back.f_trace = self.trace_dispatch
            self.set_step()
        return result

    def get_stack(self, f: FrameType | None, t: TracebackType | None) -> tuple[list[tuple[FrameType, int]], int]:
        stack = running_stack() if f is not None and _runs_host_code(self.world, f) else None
        if stack is None:
            return super().get_stack(f, t)
        return [(entry.frame, entry.line) for entry in stack.entries], len(stack.entries) - 1

    def interaction(self, frame: FrameType | None, traceback: Any) -> None:  # type: ignore[override, unused-ignore]
        machine = self.world.running
        position = "" if frame is None or machine is None else f"{clean(machine.name)} at {instant(self.world.now)}"
        if position not in ("", self._announced):
            self.message(position if self._announced else f"{position}.  {HELP}")
            self._announced = position
        super().interaction(frame, traceback)


@contextmanager
def _restoring_trace() -> Iterator[None]:
    """Detach the debugger after the block, even if its last command was `step`."""
    before = sys.gettrace()
    try:
        yield
    finally:
        sys.settrace(before)
        RealCarrier.trace = None


@contextmanager
def host_breakpoints() -> Iterator[None]:
    """Let `breakpoint()` open the debugger of this module inside the block, unless the user has chosen another debugger."""
    if sys.breakpointhook is not sys.__breakpointhook__ or os.environ.get("PYTHONBREAKPOINT"):
        yield
        return

    debuggers: dict[World, _HostPdb] = {}  # one for each run, which keeps the breakpoints that the user sets

    def hook(*, header: str | None = None) -> None:
        found = running.current()
        machine = None if found is None else found[0].running
        if machine is None:
            debugger = pdb.Pdb()
        elif machine.alive:
            world = cast("World", machine.world)
            debugger = debuggers[world] = debuggers.get(world) or _HostPdb(world)
        else:
            return
        if header is not None:
            debugger.message(header)
        debugger.set_trace(sys._getframe(1))

    sys.breakpointhook = hook
    try:
        with _restoring_trace():
            yield
    finally:
        sys.breakpointhook = sys.__breakpointhook__


# -- stopping at a time -------------------------------------------------------------------------------


class _TimeBreakpoint(Observer):
    """Starts pdb at the first line of a program that is executed at or after a virtual time."""

    def __init__(self, time: float, host: str | None) -> None:
        self._time = time
        self._host = host
        self._trace = partial(call_as_debugger, self._wait)  # so that stacks end below `_wait`
        self.hit = False

    def begin(self, world: World) -> None:
        self._world = world
        if self._time > world.now:
            world.look_at(self._time, self._start_tracing)
        else:
            self._start_tracing()

    def _start_tracing(self) -> None:
        sys.settrace(self._trace)
        RealCarrier.trace = self._trace
        for machine in self._world.machines.values():
            # A coroutine that resumes is traced like a new call, but a waiting thread continues in its old frames.
            for stack in task_stacks(machine):
                if stack.kind != "thread":
                    continue
                for entry in stack.entries:
                    entry.frame.f_trace = self._trace
                    instrument(entry.frame)

    def _should_stop(self, _frame: FrameType, event: str, /) -> bool:
        return event == "line"

    def _wait(self, frame: FrameType, event: str, argument: object) -> Any:
        machine = self._world.running
        if self.hit or machine is None or self._host not in (None, machine.name) or not _runs_host_code(self._world, frame):
            return None
        if not self._should_stop(frame, event):
            return self._trace
        self.hit, RealCarrier.trace = True, None
        debugger = _HostPdb(self._world)
        debugger.set_trace(frame)
        return debugger.trace_dispatch(frame, "line", argument)


def break_at(record: Record, scenario: type[Scenario], time: float, host: str | None = None) -> Record:
    """Replay a run, and start pdb at the first line of a host's program that is executed after `time` (virtual seconds).

    Args:
        record: the run to repeat.
        scenario: its scenario class.
        time: the events up to and including this time happen before the debugger can start.
        host: the host to stop in.  By default it is the first host that runs.

    Returns:
        The record of the debugged run.

    Raises:
        NoStopError: the host runs no code after that time.
        DebuggerQuit: the user quit the debugger.
    """
    _refuse_server(scenario, host)
    observer = _TimeBreakpoint(time, host)
    with _restoring_trace(), host_breakpoints():
        again = rerun(record.schedule, scenario, observer)
    if not observer.hit:
        times = [event.time for event in record.trace or () if event.host is not None and host in (None, event.host)]
        last = f"; {'its' if host else 'the'} last event is at {instant(times[-1])}" if times else ""
        subject = f"{host} runs no code" if host else "no host runs code"
        raise NoStopError(f"{subject} between {instant(max(time, 0.0))} and the end of the run at {instant(record.ended)}{last}")
    return again


# -- stopping at the failure --------------------------------------------------------------------------


def _find_failure(record: Record) -> tuple[TraceEvent | None, str]:
    """Return the event to stop at, and its description.  The event is None if the verdict names none."""
    trace = record.trace or ()
    _items, decisive = evidence_items(record, trace)
    if decisive is None:
        return None, "the run ends"
    event, operation = decisive.event, decisive.operation
    if send := find_wrong_answer(record):
        effect = "accepts the forgery" if operation is None else f"completes the failing {operation.function}"
        return send, f"{send.host} sends the answer that {effect}: {event_text(send)}"
    if event.kind == "crash":
        return event, f"{event.host} crashes with {event.detail.get('error')}: {event.detail.get('message')}"
    return event, f"the violation shows: {' '.join(filter(None, (event.host, event.kind, event_text(event))))}"


class _EventBreakpoint(Observer):
    """Calls `interact` at an event of a failing run, or at its end if `event` is None."""

    def __init__(
        self,
        record: Record,
        event: TraceEvent | None,
        reason: str,
        host: str | None,
        interact: Callable[[Stop], None],
        *,
        preferred: str = "",
    ) -> None:
        assert record.failure is not None
        self._event = event
        self._reason = reason
        self._preferred = preferred
        self._blamed = record.failure.evidence.hosts if record.failure.evidence is not None else ()
        self._host = host
        self._interact = interact
        self._hit = False

    def event(self, world: World, event: TraceEvent) -> None:
        if self._event is not None and event.index == self._event.index:
            self._stop(world, event)

    def end(self, world: World) -> None:
        if not self._hit:
            self._stop(world, None)

    def _stop(self, world: World, event: TraceEvent | None) -> None:
        self._hit = True
        own = event.host if event is not None else None
        for name in [self._host] if self._host is not None else [self._preferred, own, *self._blamed, *world.machines]:
            machine = world.machines.get(name or "")
            stack = None if machine is None else _most_relevant_stack(machine, event)
            traceback = None if stack is None else stack.traceback()
            if traceback is not None:
                header = clean(f"Stopped in {name} at {instant(world.now)}, where {self._reason}")
                self._interact(Stop(world, f"{header}\n{HELP}", traceback))
                return
        subject = f"{self._host} has no task" if self._host is not None else "no host has a task"
        raise NoStopError(f"{subject} at {instant(world.now)}, where {clean(self._reason)}")


def _most_relevant_stack(machine: Machine, event: TraceEvent | None) -> TaskStack | None:
    """Return the frames of the host's exception, or else of its running task, or else of its oldest task."""
    if event is not None and event.kind == "crash" and event.host == machine.name:
        error = machine.world.errors.reporting
        stack = None if error is None else exception_stack(error)
        if stack is not None:
            return stack
    stack = running_stack() if machine.world.running is machine else None
    return stack or next(iter(task_stacks(machine)), None)


def stop_at_failure(record: Record, scenario: type[Scenario], interact: Callable[[Stop], None], host: str | None = None) -> Record:
    """Replay a failing run, and call `interact` while it is stopped at the crash or the violation.

    Args:
        record: the run to repeat, with its trace.
        scenario: its scenario class.
        interact: opens a debugger on the `Stop`.
        host: the host whose frames to show.  By default it is the host that crashed, gave the wrong answer or made the observation.

    Returns:
        The record of the debugged run.

    Raises:
        NoStopError: the run does not fail, or the host has no task at the failure.
    """
    if record.failure is None:
        raise NoStopError("no property fails in this run, so there is no failure to stop at")
    _refuse_server(scenario, host)
    with _restoring_trace():
        return rerun(record.schedule, scenario, _EventBreakpoint(record, *_find_failure(record), host, interact))


def post_mortem(stop: Stop) -> None:
    """Run pdb on the frames of a stopped run until the user continues or quits."""
    debugger = _HostPdb(stop.world)
    debugger.message(stop.header)
    debugger.reset()
    debugger.interaction(None, stop.traceback)


# -- stopping at a row of the story -------------------------------------------------------------------


class _RowBreakpoint(_TimeBreakpoint):
    """Counts the visits of a row's host to its source line, and starts pdb at visit number `target`.

    A visit begins the line, or resumes it after an `await`.  After a run without a target, `best` is the visit that produced the row.
    """

    def __init__(self, row: StoryRow, since: float, target: int | None = None) -> None:
        super().__init__(since, row.host)
        self._row = row
        self._target = target
        self._visits = 0
        self._index = -1
        self._moment: tuple[int, float] | None = None
        self._is_past = False
        self.best: int | None = None

    def event(self, world: World, event: TraceEvent) -> None:  # noqa: ARG002
        self._index = event.index
        if event.index > self._row.index:
            self._is_past = True
        elif event.index == self._row.index and event.index in self._row.events:
            self._is_past = self._has_stack_of_row()  # the line itself caused the event

    def _has_stack_of_row(self) -> bool:
        stack = running_stack()
        lines = [] if stack is None else [entry.line for entry in stack.entries]
        return all(source.line in lines for source in self._row.stack)

    def _should_stop(self, frame: FrameType, event: str, /) -> bool:
        source = self._row.stack[0]
        if self._is_past:
            sys.settrace(None)
            return False
        if event not in ("line", "call") or frame.f_lineno != source.line:
            return False
        if PurePath(frame.f_code.co_filename).name != PurePath(source.file).name:
            return False
        if self._world.now > self._row.time or not self._has_stack_of_row():
            return False
        self._visits += 1
        moment = self._index, self._world.now
        if moment != self._moment:  # a loop stops in its first round
            self._moment = moment
            self.best = self._visits
        return self._visits == self._target


def find_row(story: Story, number: int) -> StoryRow:
    """Return the row that reports show as `number`, or raise `NoStopError`."""
    if type(number) is not int or not 1 <= number <= len(story.rows):
        raise NoStopError(f"the story has no row {number!r}; its rows are numbered from 1 to {len(story.rows)}")
    return story.rows[number - 1]


def break_at_row(record: Record, scenario: type[Scenario], row: StoryRow, host: str | None = None) -> Record:
    """Replay a failing run, start pdb before the source line of `row`, and return the record of that run.  Cost: two or three runs.

    The prompt is post-mortem at the row's event if the row has no source line, or if `host` is not the row's host.

    Raises:
        NoStopError: the host is a process host, or has no task at that moment, or the row is in the check for hangs.
        DebuggerQuit: the user quit the debugger.
    """
    if row.is_probe:
        raise NoStopError(f"row {row.number} is in the check for hangs, which the debugger does not repeat; choose an earlier row")
    _refuse_server(scenario, host or row.host)
    if row.stack and host in (None, row.host):
        # A line can run many times, and only later events show which visit was the last before the row.
        for since in (row.time - _LEAD, 0.0):
            survey = _RowBreakpoint(row, since)
            with _restoring_trace(), ignoring_breakpoints():
                rerun(record.schedule, scenario, survey)
            if survey.best is not None:
                with _restoring_trace(), host_breakpoints():
                    return rerun(record.schedule, scenario, _RowBreakpoint(row, since, survey.best))
    event = next((event for event in record.trace or () if event.index >= row.index), None)
    reason = " ".join(filter(None, ("the story says:", row.host, row.describe())))
    with _restoring_trace(), ignoring_breakpoints():
        return rerun(record.schedule, scenario, _EventBreakpoint(record, event, reason, host, post_mortem, preferred=row.host))
