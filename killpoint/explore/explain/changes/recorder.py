"""Collect the changes, decisions, sends and writes for a story, within a limit of work.  Installed packages appear only in stacks."""

from __future__ import annotations

import sys
from bisect import bisect_left
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from operator import attrgetter
from types import FrameType, TracebackType
from typing import Any, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from ....properties.history import Incident
from ....report.failures.story import SourceLine
from ....sim.base.run_options import UNPROBED, RunOptions
from ....sim.cpython.operands import EMPTY
from ....sim.record import Record
from ....sim.recording.trace import TRACED_BYTES, TraceEvent
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ....sim.world import World
from ..recording import get_type_name
from .places import Place
from .snapshots import MISSING, Copier, Node, describe_change, is_opaque
from .standard_types import QUEUES
from .statements import Path, Statement
from .tracer import Call, Function, Listener, Tracer
from .windows import SHORTEST_ENDING, Windows

__all__ = ["MAX_WORK", "Change", "ChangeRecorder", "Decision", "Effect", "Output", "Recording", "record_changes"]

MAX_WORK = 1_000_000
"""The default limit of a recording.  Copying one value is one unit, and takes about a microsecond."""
_LINE_WORK, _VARIABLE_WORK, _FRAME_WORK = 2, 5, 2
_LARGE_WORK = 400_000
"""The work for large containers, once for the last events and once for all others.  It is separate, so that they crowd nothing out."""
_RETRIES = SHORTEST_ENDING, 10
"""The fewest events of each further run that records the end."""
_REPEATS = 3
"""How often a host's decision is recorded between two of the `_MILESTONES`."""
_MILESTONES = frozenset({"strike", "restart", "heal", "resume", "invoke"})
_FAULT_ENDS = frozenset({"restart", "heal", "resume"})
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
    """The outcome of a condition, or the result of a method if `condition` is empty.  `key` is equal among its repeats."""

    condition: str
    outcome: object
    operands: tuple[tuple[str, object], ...]
    key: tuple[Statement, bool | None]
    unchanged: str = ""
    """If set, `condition` is a statement that left this container as it was, and `outcome` is the container."""


class Output(Effect, frozen=True):
    """A send, a disk operation or an observation.  `data` is the start of the bytes written to a file."""

    event: TraceEvent
    data: bytes = b""


@dataclass
class Recording:
    """A traced run and its effects in order.

    Attributes:
        work: The cost, in the units of `MAX_WORK`.
        stopped_at: The virtual time at which the limit ended the recording, or None.
        skipped: The events after which the code was not recorded, or only in part.
        asserted: The variables of each host's last failed `assert`.
        raised: By event and name of an exception's class, the number of that event's effects before the first such exception.
    """

    record: Record = field(init=False)
    effects: list[Effect] = field(default_factory=list)
    work: int = 0
    stopped_at: float | None = None
    skipped: set[int] = field(default_factory=set)
    asserted: dict[str | None, str] = field(default_factory=dict)
    raised: dict[tuple[int, str], int] = field(default_factory=dict)

    @property
    def changes(self) -> list[Change]:
        """The changes of variables."""
        return [effect for effect in self.effects if isinstance(effect, Change)]

    def count_effects(self, index: int, before: int) -> int:
        """Return the number of effects of the event `index` that come before the position `before`."""
        return before - bisect_left(self.effects, index, hi=before, key=attrgetter("index"))

    def fill_gaps(self, other: Recording) -> None:
        """Take the events that another recording of the same run has more completely."""
        better = self.skipped - other.skipped
        effects = [each for each in self.effects if each.index not in better] + [each for each in other.effects if each.index in better]
        self.effects = sorted(effects, key=lambda each: each.index)
        self.asserted |= other.asserted
        self.raised |= {key: count for key, count in other.raised.items() if key[0] in better}
        self.work += other.work
        self.skipped -= better
        if other.stopped_at is None:
            self.stopped_at = None


class _Copy(NamedTuple):
    snapshot: object
    is_complete: bool
    is_large: bool = False
    is_oversized: bool = False
    """Whether it has only the length of a large container."""


@dataclass(slots=True)
class _Call:
    """The running statement of a call."""

    function: Function
    began: float
    statement: Statement | None = None
    watched: tuple[tuple[Path, int, tuple[int, str]], ...] = ()
    raised: bool = False


class ChangeRecorder(Listener):
    """Records one run from the event `since` on, until it has done `limit` units of work.

    With `windows`, it records only the events that they choose.  `cut` is the first event at which the limit left something out.
    """

    def __init__(self, since: int = 0, limit: int = MAX_WORK, *, decisions: bool = True, windows: Windows | None = None) -> None:
        self.cut: int | None = None
        self._windows = windows
        self._allowance = 0.0
        self._recording = Recording()
        self._decisions = decisions
        self._since = since
        self._limit = limit
        self._world: Any = None
        self._tracer = Tracer(packages=False, probes=False)
        self._layouts = self._tracer.layouts
        self._copier = Copier(self._layouts)
        self._large_copier = Copier(self._layouts)
        self._recent: Counter[tuple[object, ...]] = Counter()
        self._calls: dict[Call, _Call] = {}
        self._latest: dict[tuple[int, str], _Copy] = {}

    def run(self, schedule: Schedule, scenario: type[Scenario], options: RunOptions = UNPROBED) -> Recording | None:
        """Trace a run.  Return None if the scenario's own code fails."""
        record = self._tracer.run(self, schedule, scenario, options)
        self._world = None
        if record is None:
            return None
        if self._tracer.cut is not None:
            self._recording.stopped_at = self._tracer.cut[0]
        self._recording.record, self._recording.work = record, self._copier.work
        return self._recording

    def begin(self, world: World) -> None:
        """Start recording."""
        self._world = world
        self._allot_work(world.event_log.index)

    def event(self, event: TraceEvent) -> None:
        """Record the stack of a send, a disk operation or an observation."""
        self._allot_work(event.index)
        if event.kind in _MILESTONES:
            self._recent.clear()
        elif event.kind in _OUTPUTS and self._allowance and self._tracer.is_live() and self._world.running.name == event.host:
            data = self._world.event_log.written if event.kind == "disk" else b""
            self._recording.effects.append(Output(*self._locate(sys._getframe(1)), event, bytes(data[:TRACED_BYTES])))

    def _allot_work(self, index: int) -> None:
        """Decide whether the code after an event is recorded."""
        if self._recording.stopped_at is not None or index < self._since:
            self._allowance = 0
        elif self._windows is None:
            self._allowance = self._limit
        else:
            self._allowance = self._windows.enter(index, self._copier.work)
        if self._copier.work >= self._allowance and self._world is not None:
            self._skip_event()

    def _skip_event(self) -> None:
        """Record nothing until the next event, or nothing more if the limit is reached."""
        self._allowance = 0
        self._recording.skipped.add(self._world.event_log.index)
        self._calls.clear()  # a waiting statement would be blamed for the changes that were skipped
        if self._copier.work >= self._limit and self._recording.stopped_at is None:
            self._recording.stopped_at = self._world.now
            self.cut = self._world.event_log.index
            self._tracer.is_over = True

    def on_change(self, change: Change, _place: Place) -> None:
        """Record a change."""
        self._recording.effects.append(change)

    def enter(self, _frame: FrameType, call: Call) -> None:
        """Follow the lines of every call, because it may last until the next recorded event."""
        call.wants_lines = True

    def step(self, frame: FrameType, traced: Call) -> None:
        """Finish the call's last statement, and copy the variables of the next."""
        if not self._allowance:
            return
        self._copier.work += _LINE_WORK
        if self._copier.work > self._allowance:
            self._skip_event()
            return
        call = self._calls.get(traced)
        if call is None:
            call = self._calls[traced] = _Call(traced.function, traced.time)
        statement = call.function.statements.get(frame.f_lineno)
        if statement is not None and not statement.is_plain:
            statement = None
        if statement is not call.statement:
            self._finish(frame, call, frame.f_lineno)
            call.statement = statement
            if statement is not None and statement.targets:
                self._watch(frame, call, statement)
        call.raised = False

    def leave(self, frame: FrameType, traced: Call, result: object, *, raised: bool) -> None:
        """Finish the call's last statement, and record the result of a method."""
        call = self._calls.pop(traced, None)
        if call is None:
            return
        self._finish(frame, call, 0)
        is_method = call.function.parameters[:1] == ("self",)  # a plain function is usually a helper, whose result shows no state
        if is_method and call.statement is not None and call.statement.returns and not raised:
            self._decide(frame, call, call.statement, result)

    def fail(self, frame: FrameType, traced: Call, error: BaseException, link: TracebackType | None) -> None:
        """Record the position of an exception among the effects, and the variables of a failed `assert`."""
        call = self._calls.get(traced)
        if call is None:
            return
        index, recording = self._world.event_log.index, self._recording
        kind = get_type_name(type(error))  # an app defines its classes again in each run
        recording.raised.setdefault((index, kind), recording.count_effects(index, len(recording.effects)))
        call.raised, statement = True, call.statement
        if statement is not None and type(error) is AssertionError and link is not None and link.tb_next is None:
            known = [(name, value) for name, value in self._copy_operands(frame, call, statement, 2) if value != MISSING]
            texts = (describe_change(name, MISSING, value) for name, value in known if not is_opaque(value))
            self._recording.asserted[traced.host] = ", ".join(texts)

    def _copy_operands(self, frame: FrameType, call: _Call, statement: Statement, depth: int) -> tuple[tuple[str, object], ...]:
        return tuple((".".join(path), self._copier.copy(call.function.scope.find(frame, path).value, depth)) for path in statement.operands)

    def _watch(self, frame: FrameType, call: _Call, statement: Statement) -> None:
        """Copy the variables that a statement may change, except for temporary locals."""
        scope = call.function.scope
        for path, rebinds in statement.targets.items():
            is_temporary = scope.is_local(path) and path[0] not in statement.function.lasting
            if is_temporary and (rebinds or not scope.is_shared(frame, path[0])):
                continue
            place = scope.find(frame, path)
            if not rebinds and not self._copier.is_container(place.value):  # the object's own method records the change
                continue
            self._copier.work += _VARIABLE_WORK
            key = id(place.owner), place.name
            if not rebinds and self._layouts.find(type(place.value)).ancestry[0] in QUEUES:
                key = id(place.value), ""  # while `get` waits, other tasks fill the queue under other names
            self._latest[key] = self._copy(place.value, large=self._affords_large())
            call.watched += ((path, id(place.owner), key),)

    def _affords_large(self) -> bool:
        is_ending = self._windows is None or self._world.event_log.index > self._windows.last - SHORTEST_ENDING
        return self._large_copier.work < (2 * _LARGE_WORK if is_ending else _LARGE_WORK)

    def _copy(self, value: object, *, large: bool) -> _Copy:
        """Copy the value of a variable.  With `large`, try to include its large containers."""
        omitted, oversized = self._copier.omitted, self._copier.oversized
        snapshot = self._copier.copy(value)
        if self._copier.oversized == oversized:
            return _Copy(snapshot, self._copier.omitted == omitted)
        omitted = self._large_copier.omitted
        if large and (whole := self._large_copier.copy_large(value)) is not EMPTY:
            return _Copy(whole, self._large_copier.omitted == omitted, is_large=True)
        return _Copy(snapshot, is_complete=False, is_oversized=True)

    def _finish(self, frame: FrameType, call: _Call, next_line: int) -> None:
        """Record what the frame's last statement has changed or decided."""
        statement = call.statement
        if statement is None:
            return
        for path, owner, key in call.watched:
            place = call.function.scope.find(frame, path)
            if id(place.owner) == owner:
                self._compare(frame, call, statement, path, place, key)
        call.watched = ()
        if statement.body and not call.raised:
            self._decide(frame, call, statement, next_line in statement.body)

    def _compare(self, frame: FrameType, call: _Call, statement: Statement, path: Path, place: Place, key: tuple[int, str]) -> None:
        # All frames share the copies, so a statement is not blamed for the changes of its callees or of other tasks.
        before = self._latest[key]
        after = self._latest[key] = self._copy(place.value, large=before.is_large or (not before.is_oversized and self._affords_large()))
        old, new = before.snapshot, after.snapshot
        code = call.function.code
        if old is new or old == new:
            is_filled = isinstance(new, Node) and new.kind != "object" and bool(new.items)
            if is_filled and after.is_complete and place.kind != "local" and not call.raised:
                self._decide(frame, call, statement, place.value, unchanged=".".join(path))
            return
        if place.kind == "attribute":
            initial = code.co_name in ("__init__", "__post_init__")
        else:
            is_own = place.kind != "global" and place.name in statement.function.lasting and place.name not in code.co_freevars
            initial = old == MISSING or (is_own and call.began == self._world.now)
        self.on_change(Change(*self._locate(frame, statement.line), ".".join(path), place.describe(code), old, new, initial), place)

    def _decide(self, frame: FrameType, call: _Call, statement: Statement, outcome: object, unchanged: str = "") -> None:
        if not self._decisions:
            return
        key = statement, outcome if type(outcome) is bool else None
        recent = key, self._world.running.name
        self._recent[recent] += 1
        if self._recent[recent] > _REPEATS:
            return
        operands = self._copy_operands(frame, call, statement, 1) if unchanged or type(outcome) is bool else ()
        condition = statement.text if statement.body or unchanged else ""
        decision = Decision(*self._locate(frame, statement.line), condition, self._copier.copy(outcome), operands, key, unchanged)
        self._recording.effects.append(decision)

    def _locate(self, frame: FrameType | None, line: int = 0) -> tuple[float, int, str, int, int, tuple[SourceLine, ...]]:
        """Return the fields of an `Effect`.  `line` replaces the line of the innermost frame."""
        stack, calls = self._tracer.list_stack(frame, line)
        self._copier.work += _VARIABLE_WORK + _FRAME_WORK * len(stack)
        world = self._world
        return world.now, world.event_log.index, world.running.name, world.running.incarnation, calls[-1].number if calls else 0, stack


def record_changes(
    record: Record,
    scenario: type[Scenario],
    *,
    limit: int = MAX_WORK,
    reach: int = 0,
    stop: Callable[[], bool] = lambda: False,
    on_mismatch: Callable[[Record | None], None] = lambda _again: None,
) -> Recording | None:
    """Repeat a run and record it.  If that was not the identical run, pass it to `on_mismatch` and return None.

    A long run is recorded around its faults and before the event `reach`, which defaults to the last.  Cost: one traced run with `limit`
    units of work.  If they run out before that event, up to two more such runs follow, unless `stop` returns True.
    """
    faults = [strike.index for strike in record.strikes if strike.struck]
    faults += [event.index for event in record.history if isinstance(event, Incident) and event.kind in _FAULT_ENDS]
    windows = Windows(0, reach or record.statistics.events, faults, limit)
    recorder = ChangeRecorder(limit=limit, windows=windows)
    recording = recorder.run(record.schedule, scenario)
    if recording is None or recording.record.digest != record.digest:
        on_mismatch(None if recording is None else recording.record)
        return None
    recording.record = replace(recording.record, verdicts=record.verdicts, doubts=record.doubts)  # the rerun did not check for hangs
    for fewest in _RETRIES:
        if recorder.cut is None or recorder.cut > windows.last or stop():
            break
        windows = windows.resume(recorder.cut, fewest)
        recorder = ChangeRecorder(limit=limit, windows=windows)
        ending = recorder.run(record.schedule, scenario)
        if ending is None or ending.record.digest != record.digest:
            break
        recording.fill_gaps(ending)
    return recording
