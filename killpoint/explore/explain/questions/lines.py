"""Answer `lines`: the source of a call, with the values after each statement.  A loop is shown once, with its first and last values."""

import linecache
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import groupby
from math import inf
from types import FrameType, FunctionType, ModuleType, TracebackType

from ....report.answers.rows import Answer, CallRow, LineRow
from ....report.formatting import format_count
from ....sim.cpython.operands import EMPTY
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ..changes.snapshots import is_opaque
from ..changes.statements import Statement
from ..changes.tracer import Call, Function
from ..table.events import Named, SeenCall
from ..table.values import Values
from .question import Question
from .subjects import CallRecorder

__all__ = ["answer_lines", "take_operands"]

_RESULTS, _CALLEES = 3, 3
"""The most results of one path, and the most calls of one line, unless all rows are asked for."""


@dataclass(slots=True)
class _Line:
    time: float
    count: int = 0
    first: Named = ()
    last: Named = ()
    last_time: float = 0.0
    error: Named = ()
    calls: list[int] = field(default_factory=list)


@dataclass(eq=False)
class _Listing(SeenCall):
    visits: dict[int, _Line] = field(default_factory=dict)
    ran: set[int] = field(default_factory=set)
    """The statements that have run, also outside the period."""
    current: int = 0
    """The first line of the running statement."""
    reached: float = 0.0
    turn: tuple[int, int] = 0, 0
    """The number of earlier results with its path, and of earlier paths."""
    entries: dict[int, int] = field(default_factory=dict)
    """The offset at which each statement was first entered."""

    def has_waited_in_vain(self) -> bool:
        return self.raised and self.ended != self.call.time


def take_operands(frame: FrameType, function: Function, statement: Statement, values: Values) -> Named:
    """Copy the variables that a statement mentions."""
    for alias, name in statement.aliases:
        values.note_secret(function.scope.find(frame, alias).value, name)
    found = {}
    for operand in statement.operands:
        path = operand
        while (place := function.scope.find(frame, path)).value is EMPTY and path[1:]:  # a method or a property: show its object
            path = path[:-1]
        if place.value is EMPTY or path == ("self",):
            continue
        if place.kind == "global" and issubclass(type(place.value), type | FunctionType | ModuleType):
            continue
        take = values.take_argument if len(path) == 1 and path[0] in function.parameters else values.take
        snapshot = take(place.value, path[-1])
        if not is_opaque(snapshot) or path[0] not in frame.f_globals:
            found[".".join(path)] = snapshot
    return tuple(found.items())


class _Lines(CallRecorder):
    def __init__(self, question: Question) -> None:
        super().__init__(question)
        self.paths: dict[object, dict[object, _Listing]] = {}
        self.running: dict[int, _Listing] = {}
        self.dropped = 0

    def enter(self, frame: FrameType, call: Call) -> None:
        outer = call.parent.state if call.parent else None
        if outer is not None and (line := self._find_line(outer)) is not None:
            if self.question.limit:
                del line.calls[_CALLEES - 1 :]
            line.calls.append(call.number)
        if self.is_subject(call) and self.includes(call.function) and self.question.host in (None, call.host):
            call.state = self.running[call.number] = self.stamp(_Listing(call, self.values.take_arguments(frame, call)), call.host)
            call.wants_lines = True

    def step(self, frame: FrameType, call: Call) -> None:
        super().step(frame, call)
        listing = call.state
        statement = call.function.statements.get(frame.f_lineno)
        number = statement.line if statement else frame.f_lineno
        if number == listing.current:
            return
        self._finish(frame, listing)
        listing.current, listing.reached = number, self.tracer.world.now
        listing.ran.add(number)
        if statement is not None and statement.is_with and listing.entries.setdefault(number, frame.f_lasti) != frame.f_lasti:
            listing.current = -number  # the block ends, which is not another turn
        elif (line := self._find_line(listing, count=0)) is not None:
            line.count += 1

    def fail(self, frame: FrameType, call: Call, error: BaseException, link: TracebackType | None) -> None:
        super().fail(frame, call, error, link)
        if call.state is not None and (line := self._find_line(call.state)) is not None:
            line.error = (("raised", call.state.result),)

    def leave(self, frame: FrameType, call: Call, result: object, *, raised: bool) -> None:
        if call.state is not None:
            super().leave(frame, call, result, raised=raised)
            self._finish(frame, call.state)
            self.keep(self.running.pop(call.number))
            call.state = None

    def _find_line(self, listing: _Listing, count: int = 1) -> _Line | None:
        """Return the running statement, or None outside the period."""
        now = self.tracer.world.now
        if not listing.current or not self.question.covers(listing.call.host, now):
            return None
        return listing.visits.setdefault(abs(listing.current), _Line(now, count))

    def add_waiting(self, listing: _Listing, until: float) -> None:
        """Add the running statement, which lasts until a given time, if the period begins during it."""
        since = self.question.since
        if listing.current and since is not None and listing.reached < since <= until:
            listing.visits.setdefault(abs(listing.current), _Line(listing.reached, 1))

    def _finish(self, frame: FrameType, listing: _Listing) -> None:
        self.add_waiting(listing, self.tracer.world.now)
        function = listing.call.function
        line, statement = self._find_line(listing), function.statements.get(listing.current)
        if line is None or statement is None:
            return
        line.last, line.last_time = take_operands(frame, function, statement, self.values), self.tracer.world.now
        if line.count == 1:
            line.first = line.last

    def keep(self, listing: _Listing) -> None:
        """Keep the first call with each path and result."""
        if not listing.visits:
            return
        path = listing.call.function, frozenset(listing.visits), frozenset(listing.ran), listing.raised, listing.ended is None
        if path not in self.paths and len(self.paths) >= self.limit:
            self.dropped += 1
            return
        results = self.paths.setdefault(path, {})
        if listing.result in results:
            results[listing.result].count += 1
        elif len(results) < _RESULTS or not self.question.limit:
            results[listing.result], listing.turn = listing, (len(results), list(self.paths).index(path))
            self.table.add(listing)
        else:
            self.dropped += 1

    def list_rows(self, listing: _Listing, *, is_cut: bool) -> Iterator[LineRow]:
        """Yield the rows of a call.  If it `is_cut`, it outlasted the tracing, so any line may still have run."""
        function = listing.call.function
        source = dict(enumerate(linecache.getlines(function.code.co_filename), 1))
        executable = {line for _, _, line in function.code.co_lines() if line and line > function.code.co_firstlineno}
        numbers = {function.statements[line].line if line in function.statements else line for line in executable} | set(listing.visits)
        head = source.get(min(numbers), "")
        margin = len(head) - len(head.lstrip())

        def describe(number: int, count: int) -> Iterator[LineRow]:
            above = number - 1
            while source.get(above, "").lstrip().startswith("#"):
                above -= 1
            if source.get(above, "").lstrip().startswith(("else:", "finally:")) and above not in numbers:
                yield LineRow(above, source[above][margin:].rstrip(), count)
            last = function.statements[number].last_line if number in function.statements else number
            rest = (source.get(each, "").strip() for each in range(number + 1, last + 1))
            yield LineRow(number, " ".join([source.get(number, "(no source)")[margin:].rstrip(), *rest]), count)

        for (has_run, is_shown), group in groupby(sorted(numbers), lambda number: (number in listing.ran, number in listing.visits)):
            if not is_shown and (has_run or is_cut):
                first, *others = group
                which = f"lines {first} to {others[-1]}" if others else f"line {first}"
                yield LineRow(None, f"{which} ran only outside the period" if has_run else f"{which} had not run yet")
                continue
            if not has_run:
                rows = [row for number in group for row in describe(number, 0)]
                if len(rows) > 4 and self.question.limit:
                    rows[3:] = [LineRow(None, f"lines {rows[3].line} to {rows[-1].line} did not run either", 0)]
                yield from rows
                continue
            for number in group:
                line = listing.visits[number]
                *labels, row = describe(number, line.count)
                row.values, row.time, row.calls = self.values.format_all(line.error + line.first), line.time, tuple(line.calls)
                yield from (*labels, row)
                if changed := tuple(each for each in line.last if each not in line.first):
                    yield LineRow(None, "the last time", values=self.values.format_all(changed), time=line.last_time)
                if listing.ended is None and number == abs(listing.current):
                    yield LineRow(None, "the call was here when tracing ended" if is_cut else "the call never got past this line")


def answer_lines(question: Question, schedule: Schedule, scenario: type[Scenario]) -> Answer:
    """Return the lines of one call, or of a function's first call with each path and result."""
    lines = _Lines(question)
    record = lines.replay(schedule, scenario)
    lines.check_subject()
    waiting = set(lines.tracer.calls.values())
    for listing in lines.running.values():
        if listing.call in waiting:
            lines.add_waiting(listing, inf)
        lines.keep(listing)
    # Each path comes once before any comes with another result.
    listings = sorted(lines.table.select(_Listing), key=lambda each: each.turn)
    listings.sort(key=lambda each: each.call not in waiting and not each.has_waited_in_vain())  # only the first is sure to get room
    rows: list[CallRow | LineRow] = []
    omitted = 0
    ends_early = not record.digest or lines.tracer.cut is not None
    for place, listing in enumerate(listings):
        rows.append(lines.values.format_call(listing))
        body = list(lines.list_rows(listing, is_cut=ends_early and listing.call in waiting))
        room = lines.limit - len(rows) - min(len(listings) - place - 1, lines.limit // 4)
        if place and len(body) > room:
            room = 0
        rows += body[:room]
        omitted += len(body[room:])
    if listings:
        lines.note_callers(listings[0].call)
    if omitted and listings[1:]:
        lines.notes.append("Each heading is another path or result. Ask for its number to see its lines.")
    if lines.dropped:
        lines.notes.append(f"Not shown: {format_count(lines.dropped, 'call')} with further paths or results.")
    return lines.answer(rows, record, omitted)
