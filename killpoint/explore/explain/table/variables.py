"""Record the changes and the decisions of the user's code, by comparing its variables around each statement."""

from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from types import FrameType, TracebackType
from typing import NamedTuple

from ....sim.cpython.operands import EMPTY
from ....sim.recording.trace import TraceEvent
from ..changes.places import Place
from ..changes.snapshots import MISSING, Copier, Node, describe_change, is_opaque
from ..changes.standard_types import QUEUES
from ..changes.statements import Path, Statement
from ..changes.tracer import Call, Function, Listener
from .budget import Budget
from .events import Change, Decision, Event
from .recorder import Recorder

__all__ = ["Variables"]


_LINE_WORK, _VARIABLE_WORK, _FRAME_WORK = 2, 5, 2

_LARGE_WORK = 400_000
"""The work for large containers, once for the last events and once for all others.  It is separate, so that they crowd nothing out."""

_REPEATS = 3
"""How often a host's decision is recorded between two of the `_MILESTONES`."""

_MILESTONES = frozenset({"strike", "restart", "heal", "resume", "invoke"})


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


class Variables(Listener):
    """Adds changes and decisions to the table of a recorder, which passes on its events.  `on_change` sees each change as it happens."""

    def __init__(self, recorder: Recorder, budget: Budget, on_change: Callable[[Change, Place], None], *, decisions: bool) -> None:
        self._recorder, self._budget, self._on_change, self._decisions = recorder, budget, on_change, decisions
        self._tracer, self._table = recorder.tracer, recorder.table
        self._layouts = self._tracer.layouts
        self._copier = Copier(self._layouts)
        self._large_copier = Copier(self._layouts)
        self._charged = 0
        self._recent: Counter[tuple[object, ...]] = Counter()
        self._calls: dict[Call, _Call] = {}
        self._latest: dict[tuple[int, str], _Copy] = {}

    @property
    def work(self) -> int:
        """The work so far, in the units of the budget."""
        return self._copier.work

    def event(self, event: TraceEvent) -> None:
        """Record the decisions again after a fault or a call."""
        if event.kind in _MILESTONES:
            self._recent.clear()

    def step(self, frame: FrameType, traced: Call) -> None:
        """Finish the call's last statement, and copy the variables of the next."""
        if not self._budget.spend("variables", self._recorder.causes.find_current(), self._copier.work - self._charged):
            self._charged = self._copier.work
            self._table.skipped.add(self._tracer.world.event_log.index)
            self._calls.clear()  # a waiting statement would be blamed for the changes that were skipped
            return
        self._charged = self._copier.work
        self._copier.work += _LINE_WORK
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
        """Record the variables of a failed `assert`."""
        call = self._calls.get(traced)
        if call is None:
            return
        call.raised, statement = True, call.statement
        if statement is not None and type(error) is AssertionError and link is not None and link.tb_next is None:
            known = [(name, value) for name, value in self._copy_operands(frame, call, statement, 2) if value != MISSING]
            texts = (describe_change(name, MISSING, value) for name, value in known if not is_opaque(value))
            self._table.asserted[traced.host] = ", ".join(texts)

    def _copy_operands(self, frame: FrameType, call: _Call, statement: Statement, depth: int) -> tuple[tuple[str, object], ...]:
        values = ((path, call.function.scope.find(frame, path).value) for path in statement.operands)
        return tuple((".".join(path), self._copier.copy(value, depth)) for path, value in values if not _is_buffer(call, path, value))

    def _watch(self, frame: FrameType, call: _Call, statement: Statement) -> None:
        """Copy the variables that a statement may change, except for temporary locals."""
        scope = call.function.scope
        for path, rebinds in statement.targets.items():
            is_temporary = scope.is_local(path) and path[0] not in statement.function.lasting
            if is_temporary and (rebinds or not scope.is_shared(frame, path[0])):
                continue
            place = scope.find(frame, path)
            if _is_buffer(call, path, place.value):
                continue
            if not rebinds and not self._copier.is_container(place.value):  # the object's own method records the change
                continue
            self._copier.work += _VARIABLE_WORK
            key = id(place.owner), place.name
            if not rebinds and self._layouts.find(type(place.value)).ancestry[0] in QUEUES:
                key = id(place.value), ""  # while `get` waits, other tasks fill the queue under other names
            self._latest[key] = self._copy(place.value, large=self._affords_large())
            call.watched += ((path, id(place.owner), key),)

    def _affords_large(self) -> bool:
        return self._large_copier.work < (2 * _LARGE_WORK if self._budget.is_ending else _LARGE_WORK)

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
            initial = old == MISSING or (is_own and call.began == self._tracer.world.now)
        change = Change(".".join(path), place.describe(code), old, new, initial, self._tracer.world.running.incarnation)
        self._on_change(self._add(change, frame, statement), place)

    def _decide(self, frame: FrameType, call: _Call, statement: Statement, outcome: object, unchanged: str = "") -> None:
        if not self._decisions:
            return
        key = statement, outcome if type(outcome) is bool else None
        recent = key, self._tracer.world.running.name
        self._recent[recent] += 1
        if self._recent[recent] > _REPEATS:
            return
        operands = self._copy_operands(frame, call, statement, 1) if unchanged or type(outcome) is bool else ()
        condition = statement.text if statement.body or unchanged else ""
        self._add(Decision(condition, self._copier.copy(outcome), operands, key, unchanged), frame, statement)

    def _add[Kind: Event](self, event: Kind, frame: FrameType, statement: Statement) -> Kind:
        event.stack, _ = self._tracer.list_stack(frame, statement.line)
        self._copier.work += _VARIABLE_WORK + _FRAME_WORK * len(event.stack)
        return self._recorder.add(event, self._tracer.world.running.name)


def _is_buffer(call: _Call, path: Path, value: object) -> bool:
    """Return True for a writable buffer in an argument.  That of `readinto` starts with old memory of the process."""
    return type(value) is bytearray and len(path) == 1 and path[0] in call.function.parameters
