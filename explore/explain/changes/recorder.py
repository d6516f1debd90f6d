"""Trace a run, and record the changes, decisions, sends and writes of the hosts' code with their stacks."""

from __future__ import annotations

import inspect
import linecache
import math
import re
import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import Counter
from dataclasses import dataclass, field
from types import CodeType, FrameType
from typing import Any

from msgspec import Struct

from ....report.failures.story import SourceLine
from ....sim.base.frames import is_installed
from ....sim.base.user_errors import AuthorError
from ....sim.cpython.bytecode import is_yield
from ....sim.record import Record
from ....sim.recording.trace import TRACED_BYTES, TraceEvent
from ....sim.rerun import Observer, rerun
from ....sim.runtime.debugging import ignoring_breakpoints
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ....sim.world import World
from ...campaign.sampling_timer import is_sampling
from ..races.files import is_observed
from ..races.instructions import trace_all_threads
from .places import Layouts, Place, Scope
from .snapshots import MISSING, Copier, Node, is_container
from .statements import Path, Statement, index_statements

__all__ = ["MAX_WORK", "Change", "ChangeRecorder", "Decision", "Effect", "Output", "Recording", "record_changes"]

MAX_WORK = 1_000_000
"""The default limit of a recording.  Copying one value is one unit, and takes about a microsecond."""
_LINE_WORK, _VARIABLE_WORK, _FRAME_WORK, _PARSING_WORK = 2, 5, 2, 8
_OPENING_SHARE, _SHORTEST_ENDING = 0.4, 100
_DRIVERS = re.compile(
    r"-packages/(?:redis|valkey|psycopg2?|asyncpg|pg8000|celery|kombu|vine|httpx|httpcore|h11|requests|urllib3|anyio/_backends)/"
)
"""The packages whose traffic is decoded.  Their variables add only buffers, handshakes and passwords."""
_PACKAGES_SHARE = 0.9
"""The share of the limit after which new calls of installed packages are not traced, so that the user's own code still is."""
_REPEATS = 3
"""How often a host's decision is recorded between two of the `_MILESTONES`."""
_MILESTONES = frozenset({"strike", "restart", "heal", "resume", "invoke"})
_OUTPUTS = frozenset({"send", "disk", "observe"})


class Effect(Struct, frozen=True):
    """Something that a host's code did after the event `index`.  `task` numbers the outermost call, and `stack` begins with the innermost."""

    time: float
    index: int
    host: str
    incarnation: int
    task: int
    stack: tuple[SourceLine, ...]


class Change(Effect, frozen=True):
    """A change of a variable.

    Attributes:
        name: The variable as the statement spells it, such as `self.log`.
        variable: Its name in every incarnation, such as `Server.log`.
        old: A copy of its previous value, or `MISSING`.
        new: A copy of its new value.
        initial: Whether the statement only sets up a new object or call.
    """

    name: str
    variable: str
    old: object
    new: object
    initial: bool


class Decision(Effect, frozen=True):
    """The outcome of a condition, or the result of a function if `condition` is empty.  `key` is its key in `Recording.decided`."""

    condition: str
    outcome: object
    operands: tuple[tuple[str, object], ...]
    key: tuple[Statement, bool | None]
    unchanged: str = ""
    """If set, `condition` is a statement that left this container as it was, and `outcome` is the container."""


class Output(Effect, frozen=True):
    """A send, a disk operation or an observation.  `data` is the start of what was written to a file."""

    event: TraceEvent
    data: bytes = b""


@dataclass
class Recording:
    """A traced run and its effects in order.

    Attributes:
        decided: How often each decision was made.  Only some of the repeats are among the effects.
        work: The cost, in the units of `MAX_WORK`.
        stopped_at: The virtual time at which the limit was reached, or None.
        packages_until: The virtual time until which installed packages were recorded.
        gap: The events in the middle of the run that were skipped.
    """

    record: Record
    effects: list[Effect] = field(default_factory=list)
    decided: Counter[tuple[object, ...]] = field(default_factory=Counter)
    work: int = 0
    stopped_at: float | None = None
    packages_until: float = math.inf
    gap: range = range(0)

    @property
    def changes(self) -> list[Change]:
        """The changes of variables."""
        return [effect for effect in self.effects if isinstance(effect, Change)]


@dataclass(slots=True)
class _Function:
    code: CodeType
    scope: Scope
    statements: dict[int, Statement]


@dataclass(slots=True)
class _Call:
    """The state of a frame.  It has no reference to the frame, which would delay finalizers."""

    function: _Function
    number: int
    began: float
    statement: Statement | None = None
    watched: tuple[tuple[Path, int], ...] = ()
    raised: bool = False


class ChangeRecorder(Observer):
    """Records one run from the event `since` on, until it has done `limit` units of work.

    If the limit would not last until the event `reach`, events in the middle of the run are skipped.
    """

    def __init__(self, since: int = 0, limit: int = MAX_WORK, *, decisions: bool = True, reach: int = 0) -> None:
        self._reach = reach
        self._gap = range(0)
        self._decisions = decisions
        self._since = since
        self._limit = limit
        self._world: Any = None
        self._layouts = Layouts()
        self._copier = Copier(self._layouts)
        self._effects: list[Effect] = []
        self._decided: Counter[tuple[object, ...]] = Counter()
        self._recent: Counter[tuple[object, ...]] = Counter()
        self._skipped: set[object] = set()
        self._files: dict[str, dict[int, Statement]] = {}
        self._functions: dict[int, _Function] = {}
        self._calls: dict[int, _Call] = {}
        self._latest: dict[tuple[int, str], object] = {}
        self._call_count = 0
        self._stopped_at: float | None = None
        self._packages_until = math.inf
        self._error: Exception | None = None

    def run(self, schedule: Schedule, scenario: type[Scenario]) -> Recording | None:
        """Run a schedule.  Return None if the scenario's own code fails."""

        skipped = self._skipped

        def enter(frame: FrameType, _event: str, _argument: object) -> Any:
            # This runs for every call in the simulator.  Reading a frame's code would be slower, because that calls the audit hook.
            return None if frame.f_globals.get("__file__") in skipped else self._enter(frame)

        def replay() -> Record:
            with ignoring_breakpoints(), trace_all_threads(enter):
                return rerun(schedule, scenario, self)

        try:
            record = sys.call_tracing(replay, ())  # Python sends no events at a debugger's prompt
        except AuthorError:
            return None
        if self._error is not None:
            raise self._error
        return Recording(record, self._effects, self._decided, self._copier.work, self._stopped_at, self._packages_until, self._gap)

    def begin(self, world: World) -> None:
        """Start recording."""
        self._world = world

    def end(self, _world: World) -> None:
        """Stop recording, because the hosts' code also runs during teardown."""
        self._world = None

    def event(self, world: World, event: TraceEvent) -> None:
        """Record the stack of a send, a disk operation or an observation."""
        if self._reach and self._copier.work > _OPENING_SHARE * self._limit:
            self._skip_ahead(event.index)
        if event.kind in _MILESTONES:
            self._recent.clear()
        elif event.kind in _OUTPUTS and self._is_recording() and self._world.running.name == event.host:
            data = world.event_log.written if event.kind == "disk" else b""
            self._effects.append(Output(*self._locate(sys._getframe(1)), event, bytes(data[:TRACED_BYTES])))

    def _skip_ahead(self, index: int) -> None:
        """Continue at the event from which the rest of the limit should last, at the rate so far."""
        affordable = max(index - self._since, _SHORTEST_ENDING)
        start, self._reach = self._reach - affordable, 0
        if start > index:
            self._gap, self._since = range(index, start), start
            self._calls.clear()

    def watches(self, code: CodeType) -> bool:
        """Return True to trace a function of the program.  Comprehensions and lambdas belong to the statement around them."""
        if _DRIVERS.search(code.co_filename) and is_installed(code.co_filename):
            return False
        if code.co_flags & inspect.CO_OPTIMIZED:
            return not code.co_name.startswith("<")
        return code.co_name == "<module>" and not is_installed(code.co_filename)

    def on_change(self, change: Change, _place: Place) -> None:
        """Record a change."""
        self._effects.append(change)

    def _is_recording(self) -> bool:
        world = self._world
        if world is None or world.stopped or world.event_log.index < self._since:
            return False
        machine = world.running
        return machine is not None and machine.alive and machine.processes is None

    def _enter(self, frame: FrameType) -> Any:
        code = frame.f_code
        if not is_observed(code.co_filename):
            file = frame.f_globals.get("__file__")
            if type(file) is str and not is_observed(file):
                self._skipped.add(file)
            return None
        if self._world is None:
            return None
        if self._copier.work > _PACKAGES_SHARE * self._limit and is_installed(code.co_filename):
            self._packages_until = min(self._packages_until, self._world.now)
            return None
        # A progress line is printed by a signal handler, on top of whichever host is running.
        return self._trace if self.watches(code) and not is_sampling(frame) else None

    def _trace(self, frame: FrameType, event: str, argument: Any) -> Any:
        try:
            if not self._is_recording():
                self._calls.pop(id(frame), None)
            elif event == "line":
                self._start_line(frame)
            elif (call := self._calls.get(id(frame))) is not None:
                if event == "return":
                    self._leave(frame, call, argument)
                elif event == "exception":
                    call.raised = not issubclass(argument[0], StopIteration | StopAsyncIteration)
        except RecursionError:  # the program is about to reach the limit itself
            self._stopped_at, self._world = self._world.now, None
        except Exception as error:  # noqa: BLE001  # raised here, it would be a crash of the host
            self._error, self._world = error, None
        return self._trace

    def _add_call(self, frame: FrameType) -> _Call:
        code = frame.f_code
        if id(code) not in self._functions:
            if code.co_filename not in self._files:
                linecache.checkcache(code.co_filename)
                lines = linecache.getlines(code.co_filename)
                self._copier.work += _PARSING_WORK * len(lines)
                self._files[code.co_filename] = index_statements("".join(lines))
            self._functions[id(code)] = _Function(code, Scope(code, self._layouts), self._files[code.co_filename])
        self._call_count += 1
        call = self._calls[id(frame)] = _Call(self._functions[id(code)], self._call_count, self._world.now)
        return call

    def _start_line(self, frame: FrameType) -> None:
        self._copier.work += _LINE_WORK
        if self._copier.work > self._limit:
            self._stopped_at, self._world = self._world.now, None
            return
        call = self._calls.get(id(frame))
        if call is None or call.function.code is not frame.f_code:  # the slots of another function must never be read
            call = self._add_call(frame)
        statement = call.function.statements.get(frame.f_lineno)
        if statement is not call.statement:
            self._finish(frame, call, frame.f_lineno)
            call.statement = statement
            if statement is not None and statement.targets:
                self._watch(frame, call, statement)
        call.raised = False

    def _leave(self, frame: FrameType, call: _Call, result: object) -> None:
        code = frame.f_code
        if is_yield(code, frame.f_lasti) and not call.raised:
            return
        if call.function.code is code:
            self._finish(frame, call, 0)
            if call.statement is not None and call.statement.returns and not call.raised:
                self._decide(frame, call, call.statement, result)
        del self._calls[id(frame)]

    def _watch(self, frame: FrameType, call: _Call, statement: Statement) -> None:
        """Copy the variables that a statement may change, except for temporary locals."""
        scope = call.function.scope
        for path, rebinds in statement.targets.items():
            is_temporary = scope.is_local(path) and path[0] not in statement.function.lasting
            if is_temporary and (rebinds or not scope.is_shared(frame, path[0])):
                continue
            place = scope.find(frame, path)
            if not rebinds and not is_container(place.value):  # the object's own method records the change
                continue
            self._copier.work += _VARIABLE_WORK
            self._latest[id(place.owner), place.name] = self._copier.copy(place.value)
            call.watched += ((path, id(place.owner)),)

    def _finish(self, frame: FrameType, call: _Call, next_line: int) -> None:
        """Record what the frame's last statement has changed or decided."""
        statement = call.statement
        if statement is None:
            return
        for path, owner in call.watched:
            place = call.function.scope.find(frame, path)
            if id(place.owner) == owner:
                self._compare(frame, call, statement, path, place)
        call.watched = ()
        if statement.body and not call.raised:
            self._decide(frame, call, statement, next_line in statement.body)

    def _compare(self, frame: FrameType, call: _Call, statement: Statement, path: Path, place: Place) -> None:
        # All frames share the copies, so a statement is not blamed for the changes of its callees or of other tasks.
        key = id(place.owner), place.name
        old, new = self._latest[key], self._copier.copy(place.value)
        if old == new:
            if place.kind != "local" and isinstance(new, Node) and new.kind != "object" and new.items and not call.raised:
                self._decide(frame, call, statement, place.value, unchanged=".".join(path))
            return
        self._latest[key] = new
        code = call.function.code
        if place.kind == "attribute":
            variable = f"{self._layouts.find(type(place.owner)).name}.{place.name}"
            initial = code.co_name in ("__init__", "__post_init__")
        else:
            variable = f"{place.name} in {code.co_name}" if place.kind == "local" else place.name
            is_own = place.kind != "global" and place.name in statement.function.lasting and place.name not in code.co_freevars
            initial = old == MISSING or (is_own and call.began == self._world.now)
        self.on_change(Change(*self._locate(frame, statement.line), ".".join(path), variable, old, new, initial), place)

    def _decide(self, frame: FrameType, call: _Call, statement: Statement, outcome: object, unchanged: str = "") -> None:
        if not self._decisions:
            return
        key = statement, outcome if type(outcome) is bool else None
        self._decided[key] += 1
        recent = key, self._world.running.name
        self._recent[recent] += 1
        if self._recent[recent] > _REPEATS:
            return
        paths = statement.operands if unchanged or type(outcome) is bool else ()
        operands = tuple((".".join(path), self._copier.copy(call.function.scope.find(frame, path).value, 1)) for path in paths)
        condition = statement.text if statement.body or unchanged else ""
        self._effects.append(
            Decision(*self._locate(frame, statement.line), condition, self._copier.copy(outcome), operands, key, unchanged)
        )

    def _locate(self, frame: FrameType | None, line: int = 0) -> tuple[float, int, str, int, int, tuple[SourceLine, ...]]:
        """Return the fields of an `Effect`.  `line` replaces the line of the innermost frame."""
        stack, task = [], 0
        while frame is not None and frame.f_globals.get("__name__") != World.__module__:
            call = self._calls.get(id(frame))
            if call is not None and (code := frame.f_code) is call.function.code:
                stack.append(SourceLine(code.co_filename, line or frame.f_lineno, code.co_name))
                task = call.number
            frame, line = frame.f_back, 0
        self._copier.work += _VARIABLE_WORK + _FRAME_WORK * len(stack)
        world = self._world
        return world.now, world.event_log.index, world.running.name, world.running.incarnation, task, tuple(stack)


def record_changes(record: Record, scenario: type[Scenario], *, since: int = 0, limit: int = MAX_WORK, reach: int = 0) -> Recording | None:
    """Repeat a run and record it from the event `since` on.  Return None if that was not the identical run.

    Cost: one traced run, and at most `limit` units of work.
    """
    recording = ChangeRecorder(since, limit, reach=reach).run(record.schedule, scenario)
    if recording is None or recording.record.digest != record.digest:
        return None
    return recording
