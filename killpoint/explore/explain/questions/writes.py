"""Answer `writes`: each change of a variable or a file, and the statement that made it.

A variable is followed from its first mention.  It is compared around each statement that names it as a target, or that changes an object
inside it.  A difference at any other moment gets a row without a statement.
"""

import linecache
import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from types import FrameType
from weakref import WeakValueDictionary

from ....report.answers.rows import Answer, WriteRow
from ....report.formatting import event_text, list_paths
from ....sim.base.frames import is_installed
from ....sim.cpython.operands import EMPTY
from ....sim.record import DEATHS
from ....sim.recording.trace import TRACED_BYTES, TraceEvent
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ..changes.places import Place
from ..changes.snapshots import MISSING, Node, describe_change
from ..changes.statements import REFLECTION, Path, Statement
from ..changes.tracer import Call, Function
from ..table.events import Change, Output
from ..table.recorder import Recorder
from .question import Question, QuestionError, describe_nearest
from .watched import PartValues, Variable, create_reader

__all__ = ["answer_writes"]

_LONGEST = 200
"""The most characters in the text of a container or an object."""
_MOST_FOLLOWED = 200

_Key = tuple[int, str]
"""The address of a variable's owner, and its name."""


@dataclass(slots=True)
class _Plan:
    """The paths to look at before a statement."""

    targets: list[Path]
    mentioned: list[Path]
    aliases: list[Path]
    """The objects that it may change, which may be inside a variable."""
    may_change_any: bool


@dataclass(slots=True)
class _Running:
    """The current statement of a call, the variables to compare after it, and the variables that end with the call."""

    statement: Statement | None = None
    named: list[tuple[Path, int, Variable]] = field(default_factory=list)
    others: list[Variable] = field(default_factory=list)
    own: list[_Key] = field(default_factory=list)


class _Writes(Recorder):
    values: PartValues

    def __init__(self, question: Question) -> None:
        super().__init__(question)
        self.values = PartValues(self.tracer, full=question.full, compares=True)
        self._hosts: Counter[str] = Counter()
        """The number of rows of each host."""
        self.omitted = 0
        self.known: set[str] = set()
        self.is_found = False
        # Other statements may reach the same attribute by another path, so `self.term` means every `term`.
        self._wanted = str(self.subject).removeprefix("self.")
        self._name = self._wanted.partition(" in ")[0].rpartition(".")[2]
        self.gaps: dict[str, None] = {}
        """The notes on changes that may have no row."""
        self._plans: dict[Function, dict[Statement, _Plan]] = {}
        self._variables: WeakValueDictionary[_Key, Variable] = WeakValueDictionary()
        self._followed: dict[_Key, Variable] = {}
        self._has_ended = False

    def enter(self, _frame: FrameType, call: Call) -> None:
        if call.function not in self._plans:
            self._plans[call.function] = self._plan(call.function)
        call.wants_lines = bool(self._plans[call.function])
        call.state = _Running()

    def _plan(self, function: Function) -> dict[Statement, _Plan]:
        code = function.code
        names = *code.co_names, *code.co_varnames, *code.co_cellvars, *code.co_freevars
        self.known.update(names)
        is_named = any(name.endswith(self._name) for name in names)  # a private name is mangled
        is_foreign = is_installed(code.co_filename) and not is_named
        if is_foreign and REFLECTION.isdisjoint(names) and not self._shares_file(function):
            return {}
        statements = dict.fromkeys(function.statements[line] for _, _, line in code.co_lines() if line in function.statements)
        mentioned = {each: self._select_paths(each.operands) for each in statements}
        plans = {}
        for statement in statements:
            holders = statement.find_holders(self._name)
            paths = self._select_paths(statement.targets) + holders + [(*owner, self._name) for owner in statement.reflected]
            if any(not rebinds and not path[1:] for path, rebinds in statement.targets.items()):  # the local may be an alias
                paths += [path for each in mentioned.values() for path in each if path[1:]]
            aliases = [*statement.reflected, *statement.targets, *(path[:-1] for path in statement.targets if path[1:])]
            may_change_any = bool(holders) or (statement.has_unnamed_target and not is_foreign)
            if aliases or may_change_any or mentioned[statement]:
                plans[statement] = _Plan(list(dict.fromkeys(paths)), mentioned[statement], aliases, may_change_any)
        return plans

    def _shares_file(self, function: Function) -> bool:
        """Return True if the function's file has the name.  Tracing the lines of all installed code would be too slow."""
        return any(self._name in line for line in linecache.getlines(function.code.co_filename))

    def _select_paths(self, paths: Iterable[Path]) -> list[Path]:
        return [path[: path.index(self._name) + 1] for path in paths if self._name in path]

    def step(self, frame: FrameType, call: Call) -> None:
        running, scope = call.state, call.function.scope
        statement = call.function.statements.get(frame.f_lineno)
        if statement is running.statement:
            return
        self._finish(frame, call)
        running.statement = statement
        if statement is None or (plan := self._plans[call.function].get(statement)) is None:
            return
        for path in plan.targets:
            place = scope.find(frame, path)
            exists = place.value is not EMPTY or path[:-1] not in statement.reflected
            if exists:
                self.known.add(place.describe(call.function.code))
            if self._is_wanted(place, path, call):
                self.is_found |= exists
                running.named.append((path, id(place.owner), self._watch(place, path, frame, call, follows=exists)))
        for path in plan.mentioned:
            place = scope.find(frame, path)
            if place.value is not EMPTY and self._find_followed(place) is None and self._is_wanted(place, path, call):
                self._watch(place, path, frame, call, follows=True)
        addresses = []
        if any(variable.parts for variable in self._followed.values()):  # a number or a string has no aliases
            addresses = [id(scope.find(frame, path).value) for path in plan.aliases]
        named = [variable for _, _, variable in running.named]
        for variable in self._followed.values():
            is_reached = (plan.may_change_any and variable.host == call.host) or not variable.parts.isdisjoint(addresses)
            if is_reached and variable not in named:
                self._compare(variable)
                running.others.append(variable)

    def _is_wanted(self, place: Place, path: Path, call: Call) -> bool:
        if self._wanted in (self._name, place.describe(call.function.code), ".".join(path).removeprefix("self.")):
            return True
        return any(self._wanted == f"{name}.{self._name}" for _, name in self.tracer.layouts.find(type(place.owner)).ancestry)

    def _find_followed(self, place: Place) -> Variable | None:
        variable = self._followed.get((id(place.owner), place.name))
        return variable if variable is not None and variable.locate() is not None else None

    def _watch(self, place: Place, path: Path, frame: FrameType, call: Call, *, follows: bool) -> Variable:
        """Return the variable of a place, with a current copy."""
        if variable := self._find_followed(place):
            self._compare(variable)
            return variable
        key = id(place.owner), place.name
        variable = self._variables.get(key)
        if variable is None or variable.read is not None:  # that address has a new owner
            variable = self._variables[key] = Variable(place.describe(call.function.code), ".".join(path), call.host)
            variable.is_argument = len(path) == 1 and path[0] in call.function.parameters
        self.values.update(variable, place.value)
        if not follows or path[-1] != self._name:
            return variable
        if place.kind == "attribute" or not self._has_ended:
            variable.read = create_reader(place, path, frame, call, self.tracer.layouts)
        if variable.read is not None:
            self._follow(key, variable)
            if place.kind in ("local", "cell"):
                call.state.own.append(key)
            elif place.kind == "attribute" and place.value is not EMPTY:
                self.gaps[f"{variable.name} got a first value without a row, as from a generated constructor."] = None
        elif variable.parts:
            self.gaps[f"Changes of {variable.name} under another name may be missing."] = None
        return variable

    def _follow(self, key: _Key, variable: Variable) -> None:
        if len(self._followed) >= _MOST_FOLLOWED:
            self._followed = {known: each for known, each in self._followed.items() if each.locate() is not None}
        if len(self._followed) >= _MOST_FOLLOWED:
            self._followed = dict(list(self._followed.items())[: _MOST_FOLLOWED // 2])  # the oldest tend to be the hosts' own state
            self.gaps[f"Over {_MOST_FOLLOWED} variables have this name, so changes under another name may be missing."] = None
        self._followed[key] = variable

    def leave(self, frame: FrameType, call: Call, _result: object, *, raised: bool) -> None:  # noqa: ARG002
        self._finish(frame, call)
        for key in call.state.own:
            self._drop(key)

    def _drop(self, key: _Key) -> None:
        self._followed.pop(key, None)
        if variable := self._variables.get(key):
            self._compare(variable)
            variable.read = None

    def look_at_end(self) -> None:
        # No event announces the teardown, and a frame that outlived it would run its finalizers outside the host.
        self._has_ended = True
        for key, variable in list(self._followed.items()):
            self._compare(variable)
            place = variable.locate()
            if place is not None and place.kind != "attribute":
                self._drop(key)

    def _finish(self, frame: FrameType, call: Call) -> None:
        """Add the rows of the statement that has ended."""
        running, is_in_holder = call.state, False
        for path, owner, variable in running.named:
            place = call.function.scope.find(frame, path)
            if id(place.owner) != owner:
                self._compare(variable, frame, call)
                continue
            variable.spelling = ".".join(path)
            if self._compare(variable, frame, call, place) and path[-1] != self._name:
                is_in_holder = True
        for variable in running.others:
            if not is_in_holder:
                self._compare(variable, frame, call)
            elif found := variable.locate():  # the container's row has this change
                self.values.update(variable, found.value)
        running.named, running.others = [], []

    def _compare(self, variable: Variable, frame: FrameType | None = None, call: Call | None = None, place: Place | None = None) -> bool:
        """Add a row and return True if a variable has changed.  Without `call`, the statement that changed it is unknown."""
        place = place or variable.locate()
        if place is None or self.tracer.is_over:
            return False
        old = variable.snapshot
        self.values.update(variable, place.value)
        if old is variable.snapshot or old == variable.snapshot:
            return False
        self.is_found = True
        change = Change(variable.spelling, variable.name, old, variable.snapshot, owner=self.tracer.identities.label(place.owner))
        if call is None:
            self._add(change, variable.host, None)
        elif self.includes(call.function):
            self._add(change, call.host, frame, call.state.statement.line)
        return True

    def _add(self, event: Change | Output, host: str, frame: FrameType | None, line: int = 0) -> None:
        """Add an event if the question covers it, and count it if the answer is full."""
        if not self.question.covers(host, self.tracer.world.now):
            return
        if self._hosts.total() >= self.limit:
            self.omitted += 1
            return
        self._hosts[host] += 1
        event.stack, calls = self.tracer.list_stack(frame, line)
        event.call = calls[0].number if calls else None
        self.add(event, host)

    def event(self, event: TraceEvent) -> None:
        super().event(event)
        host = str(event.host)
        if event.kind in DEATHS:
            for key in [key for key, variable in self._followed.items() if variable.host == host]:
                self._drop(key)
            if self._hosts[host]:
                self._add(Output(event), host, None)
        if event.kind != "disk" or not event.detail["path"] or event.detail["operation"] == "read":
            return
        self.known.update(list_paths(event))
        if self._find_path(event) is None:
            return
        self.is_found = True
        frame = sys._getframe(1) if self.tracer.is_live() and self.tracer.world.running.name == host else None
        if self.question.only and not any(self.includes(call.function) for call in self.tracer.list_stack(frame)[1]):
            return
        output = Output(event)
        if frame is not None and event.detail["size"]:
            output.data = bytes(self.tracer.world.event_log.written[: None if self.question.full else TRACED_BYTES])
        self._add(output, host, frame)

    def _find_path(self, event: TraceEvent) -> str | None:
        """Return the path of a disk operation that the question names."""
        return next((path for path in list_paths(event) if f"/{path}".endswith(f"/{str(self.subject).removeprefix('./')}")), None)

    def describe(self, event: Change | Output) -> WriteRow:
        """Return the row of an event."""
        row = WriteRow(event.time, event.host, None, "", None, event.stack, event.call, index=event.index)
        if event.stack:
            row.cause = event.list_causes()[0].index
        if isinstance(event, Change):
            self._describe_change(event, row)
        elif event.event.kind == "disk":
            row.name, row.change, row.value = self._find_path(event.event), event_text(event.event), event.data
        else:
            row.change = f"({event.event.kind}) {event_text(event.event)}".rstrip()
        return row

    def _describe_change(self, change: Change, row: WriteRow) -> None:
        name, old, new = change.name, change.old, change.new
        row.name, row.change = change.variable, describe_change(name, old, new)
        before, after = self.values.format(old, name, _LONGEST), self.values.format(new, name, _LONGEST)
        is_secret = (before, after) != (self.values.format(old, width=_LONGEST), self.values.format(new, width=_LONGEST))
        if self.question.full or is_secret:
            row.change = f"{name} = {after}" if old == MISSING else f"{name} {before} -> {after}"
        is_huge = isinstance(new, int) and after.startswith("<")  # Python refuses to print it
        row.value = after if isinstance(new, Node) or is_secret or is_huge else new
        if change.owner:
            row.owner = f"<{change.owner}>"
        if not change.stack:
            row.change = f"(by now, at an unknown line) {row.change}"


def answer_writes(
    question: Question, schedule: Schedule, scenario: type[Scenario], *, probes: bool = True, notes_gaps: bool = True
) -> Answer:
    """Return the changes of the variables or files with a name, and the deaths of their hosts."""
    writes = _Writes(question)
    record = writes.replay(schedule, scenario, probes=probes)
    for host in writes.processes:
        if question.host in (None, host):
            writes.notes.append(f"{host} is a process host, whose variables are not recorded. `lines` shows their values.")
    if writes.values.omitted:
        writes.gaps["Objects that are nested more than two deep were not compared. Ask for one of their attributes."] = None
    if notes_gaps:
        writes.notes += writes.gaps
    if not writes.is_found and writes.tracer.cut is None:
        name = str(writes.subject)
        problem = f"no change of a variable or file {name!r} was recorded{describe_nearest(name, writes.known - {name})}"
        raise QuestionError(".  ".join([problem, *writes.notes]))
    return writes.answer(
        [writes.describe(each) for each in writes.table.events if isinstance(each, Change | Output)], record, writes.omitted
    )
