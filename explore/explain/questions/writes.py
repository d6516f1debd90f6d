"""Answer `writes`: each change of a variable or a file, and the statement that made it."""

from __future__ import annotations

import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from dataclasses import dataclass
from types import FrameType
from weakref import WeakValueDictionary

from ....report.formatting import event_text
from ....sim.cpython.operands import EMPTY
from ....sim.record import DEATHS
from ....sim.recording.trace import TRACED_BYTES, TraceEvent
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ..changes.places import Place
from ..changes.snapshots import MISSING, Node, describe_change
from ..changes.statements import REFLECTION, Path, Statement
from ..changes.tracer import Call, Function
from .question import Answer, Question, QuestionError, WriteRow, describe_nearest
from .traced import Inquiry
from .values import Values

__all__ = ["answer_writes"]

_LONGEST = 200
"""The most characters in the text of a container or an object."""


@dataclass
class _Latest:
    """A copy that the running statements share, so that none is blamed for the changes of its callees or of other tasks."""

    snapshot: object


class _Writes(Inquiry):
    def __init__(self, question: Question) -> None:
        super().__init__(question)
        self.values = Values(self.tracer, full=question.full, compares=True)
        self.rows: list[WriteRow] = []
        self.omitted = 0
        self.known: set[str] = set()
        self.is_found = False
        # Other statements may reach the same attribute by another path, so `self.term` means every `term`.
        self._wanted = str(self.subject).removeprefix("self.")
        self._name = self._wanted.partition(" in ")[0].rpartition(".")[2]
        self._plans: dict[Function, dict[Statement, list[Path]]] = {}
        self._latest: WeakValueDictionary[tuple[int, str], _Latest] = WeakValueDictionary()

    def enter(self, _frame: FrameType, call: Call) -> None:
        if call.function not in self._plans:
            self._plans[call.function] = self._plan(call.function)
        call.wants_lines = bool(self._plans[call.function])
        call.state = None, ()

    def _plan(self, function: Function) -> dict[Statement, list[Path]]:
        """Return the variables to compare around each statement."""
        code = function.code
        names = *code.co_names, *code.co_varnames, *code.co_cellvars, *code.co_freevars
        self.known.update(names)
        if REFLECTION.isdisjoint(names) and not any(name.endswith(self._name) for name in names):  # a private name is mangled
            return {}
        statements = dict.fromkeys(function.statements[line] for _, _, line in code.co_lines() if line in function.statements)
        mentioned = [path[: path.index(self._name) + 1] for each in statements for path in each.operands if self._name in path]
        plan = {}
        for statement in statements:
            paths = [path[: path.index(self._name) + 1] for path in statement.targets if self._name in path]
            paths += statement.find_holders(self._name)
            paths += [(*owner, self._name) for owner in statement.reflected]
            if any(not rebinds and not path[1:] for path, rebinds in statement.targets.items()):  # the local may be an alias
                paths += [path for path in mentioned if path[1:]]
            if paths:
                plan[statement] = list(dict.fromkeys(paths))
        return plan

    def step(self, frame: FrameType, call: Call) -> None:
        statement = call.function.statements.get(frame.f_lineno)
        if statement is call.state[0]:
            return
        self.leave(frame, call, None, raised=False)
        watched = []
        for path in self._plans[call.function].get(statement, ()) if statement else ():
            place = call.function.scope.find(frame, path)
            variable = place.describe(call.function.code)
            exists = place.value is not EMPTY or statement is None or path[:-1] not in statement.reflected
            if exists:
                self.known.add(variable)
            spellings = [self._name, variable, ".".join(path).removeprefix("self.")]
            spellings += [f"{name}.{self._name}" for _, name in self.tracer.layouts.find(type(place.owner)).ancestry]
            if self._wanted not in spellings:
                continue
            self.is_found |= exists
            if self.question.host in (None, call.host):
                latest = self._latest.setdefault((id(place.owner), place.name), _Latest(None))
                latest.snapshot = self.values.take(place.value)
                watched.append((path, id(place.owner), latest))
        call.state = statement, watched

    def leave(self, frame: FrameType, call: Call, _result: object, *, raised: bool) -> None:  # noqa: ARG002
        statement, watched = call.state
        for path, owner, latest in watched:
            place = call.function.scope.find(frame, path)
            if id(place.owner) != owner:
                continue
            old, latest.snapshot = latest.snapshot, self.values.take(place.value)
            if old is latest.snapshot or old == latest.snapshot:
                continue
            self.is_found = True
            if self.includes(call.function) and (row := self._add(call.host, place.describe(call.function.code), frame, statement.line)):
                self._describe(row, ".".join(path), place, old, latest.snapshot)

    def _describe(self, row: WriteRow, name: str, place: Place, old: object, new: object) -> None:
        row.change = describe_change(name, old, new)
        before, after = self.values.format(old, name, _LONGEST), self.values.format(new, name, _LONGEST)
        is_secret = (before, after) != (self.values.format(old, width=_LONGEST), self.values.format(new, width=_LONGEST))
        if self.question.full or is_secret:
            row.change = f"{name} = {after}" if old == MISSING else f"{name} {before} -> {after}"
        is_huge = isinstance(new, int) and after.startswith("<")  # Python refuses to print it
        row.value = after if isinstance(new, Node) or is_secret or is_huge else new
        if label := self.tracer.identities.label(place.owner):
            row.owner = f"<{label}>"

    def _add(self, host: str | None, name: str | None, frame: FrameType | None, line: int = 0) -> WriteRow | None:
        """Add a row for the caller to fill in.  Return None if it is not shown."""
        world = self.tracer.world
        if not self.question.covers(host, world.now):
            return None
        if len(self.rows) >= self.limit:
            self.omitted += 1
            return None
        stack, calls = self.tracer.list_stack(frame, line)
        number = calls[0].number if calls else None
        self.rows.append(WriteRow(world.now, host, name, "", None, stack, number, index=world.event_log.index))
        return self.rows[-1]

    def event(self, event: TraceEvent) -> None:
        if event.kind in DEATHS and any(row.host == event.host for row in self.rows) and (row := self._add(event.host, None, None)):
            row.change = f"({event.kind}) {event_text(event)}".rstrip()
        if event.kind != "disk" or not event.detail["path"] or event.detail["operation"] == "read":
            return
        paths = str(event.detail["path"]).split(" -> ")  # a rename has two
        self.known.update(paths)
        matches = [path for path in paths if f"/{path}".endswith(f"/{str(self.subject).removeprefix('./')}")]
        if not matches:
            return
        self.is_found = True
        frame = sys._getframe(1) if self.tracer.is_live() and self.tracer.world.running.name == event.host else None
        if self.question.only and not any(self.includes(call.function) for call in self.tracer.list_stack(frame)[1]):
            return
        if row := self._add(event.host, matches[0], frame):
            row.change = event_text(event)
            if frame is not None and event.detail["size"]:
                row.value = bytes(self.tracer.world.event_log.written[: None if self.question.full else TRACED_BYTES])


def answer_writes(question: Question, schedule: Schedule, scenario: type[Scenario], *, probes: bool = True) -> Answer:
    """Return the changes of the variables or files with a name, and the deaths of their hosts."""
    writes = _Writes(question)
    record = writes.replay(schedule, scenario, probes=probes)
    for host in writes.processes:
        if question.host in (None, host):
            writes.notes.append(f"{host} is a process host, whose variables are not recorded. `lines` shows their values.")
    if not writes.is_found and writes.tracer.cut is None:
        name = str(writes.subject)
        problem = f"no change of a variable or file {name!r} was recorded{describe_nearest(name, writes.known - {name})}"
        raise QuestionError(".  ".join([problem, *writes.notes]))
    return writes.answer(writes.rows, record, writes.omitted)
