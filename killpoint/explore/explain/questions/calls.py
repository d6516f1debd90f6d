"""Answer `calls`: the tree of calls, opened level by level while it fits."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from types import FrameType, TracebackType
from typing import NamedTuple

from ....report.answers.rows import Answer, CallRow
from ....sim.recording.trace import TraceEvent
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ..changes.snapshots import Node
from ..changes.tracer import Call
from ..table.events import SeenCall
from .question import Question
from .subjects import CallRecorder

__all__ = ["answer_calls"]

_SPARE = 4
"""The calls kept on each level for each row of the answer, since some will be folded."""
_NOT_COPIED = Node("constant", "\u2026")


@dataclass(eq=False)
class _Branch(SeenCall):
    parent: _Branch | None = None
    depth: int = 0
    is_early: bool = False
    """Whether it began before the period."""
    children: list[_Branch] = field(default_factory=list)
    dropped: int = 0

    def count_calls(self) -> int:
        return 1 + self.dropped + sum(map(_Branch.count_calls, self.children))


class _Inside(NamedTuple):
    """The state of a call without a row.  If it was only filtered out, its callees may get rows."""

    branch: _Branch | None
    is_dropped: bool


class _Calls(CallRecorder):
    def __init__(self, question: Question) -> None:
        super().__init__(question)
        self.dropped = 0
        self._kept: Counter[tuple[int, bool]] = Counter()
        self._waits_for = question.since

    def open_period(self, time: float) -> None:
        """Add the calls that are running when the period begins."""
        if self._waits_for is None or time < self._waits_for:
            return
        since, self._waits_for = self._waits_for, None
        for call in sorted(self.tracer.calls.values(), key=lambda call: call.number):
            if call.time < since:
                self._add(None, call, since)

    def event(self, event: TraceEvent) -> None:
        self.open_period(event.time)
        super().event(event)

    def enter(self, frame: FrameType, call: Call) -> None:
        self.open_period(call.time)
        self._add(frame, call, call.time)

    def fail(self, frame: FrameType, call: Call, error: BaseException, link: TracebackType | None) -> None:
        self.open_period(self.tracer.world.now)
        super().fail(frame, call, error, link)

    def leave(self, frame: FrameType, call: Call, result: object, *, raised: bool) -> None:
        self.open_period(self.tracer.world.now)
        super().leave(frame, call, result, raised=raised)

    def _add(self, frame: FrameType | None, call: Call, time: float) -> None:
        outer = call.parent.state if call.parent else None
        if outer is None and self.subject is not None and not self.is_subject(call):
            return
        if not self.question.covers(call.host, time):
            return
        parent, is_dropped = outer if isinstance(outer, _Inside) else (outer, False)
        if not self.includes(call.function):
            call.state = _Inside(parent, is_dropped)
            return
        depth = parent.depth + 1 if parent else 0
        level = depth, frame is None
        if is_dropped or depth >= (self.question.depth or self.limit) or self._kept[level] >= _SPARE * self.limit:
            call.state = outer if is_dropped else _Inside(parent, is_dropped=True)
            if parent is not None:
                parent.dropped += 1
            elif not is_dropped:
                self.dropped += 1
            return
        self._kept[level] += 1
        arguments = self.values.take_arguments(frame, call) if frame else tuple((name, _NOT_COPIED) for name in call.function.parameters)
        call.state = _Branch(call, arguments, parent=parent, depth=depth, is_early=frame is None, host=call.host, time=call.time)
        if frame is None:  # its cause is not known any more
            self.table.add(call.state)
        else:
            self.add(call.state, call.host)
        if parent is not None:
            parent.children.append(call.state)

    def rank(self, siblings: list[_Branch], base: float) -> Iterator[tuple[float, int, _Branch]]:
        """Fold equal siblings, and yield the others with their level.  Calls that raised or waited are opened sooner."""
        firsts: dict[object, _Branch] = {}
        for branch in siblings:
            call = branch.call
            callees = tuple(child.call.function for child in branch.children)
            first = firsts.setdefault((call.host, call.function, branch.arguments, branch.result, branch.raised, callees), branch)
            if first is not branch and self.question.limit and not branch.is_early:
                first.count += 1
                branch.count = 0
            elif branch.is_early:
                yield base + 3, call.number, branch
                yield from self.rank(branch.children, base)
            else:
                yield base, call.number, branch
                yield from self.rank(branch.children, base + (0.25 if branch.raised or branch.ended != call.time else 1))

    def list_rows(self, siblings: list[_Branch], shown: set[_Branch]) -> Iterator[CallRow]:
        for branch in siblings:
            if branch in shown:
                row = self.values.format_call(branch, branch.depth)
                row.hidden = branch.dropped + sum(child.count * child.count_calls() for child in branch.children if child not in shown)
                yield row
                yield from self.list_rows(branch.children, shown)


def answer_calls(question: Question, schedule: Schedule, scenario: type[Scenario]) -> Answer:
    """Return the calls of a period, or those inside a function or a call."""
    calls = _Calls(question)
    record = calls.replay(schedule, scenario)
    calls.open_period(record.ended)
    calls.check_subject()
    roots = [branch for branch in calls.table.select(_Branch) if branch.parent is None]
    shown: set[_Branch] = set()
    for _, _, branch in sorted(calls.rank(roots, 0), key=lambda entry: entry[:2]):
        path = [branch]
        while path[-1].parent is not None and path[-1].parent not in shown:
            path.append(path[-1].parent)
        if len(shown) + len(path) <= calls.limit:
            shown.update(path)
    if calls.subject is not None and roots:
        calls.note_callers(roots[0].call)
    if any(branch.is_early and branch.arguments for branch in shown):
        calls.notes.append("For the arguments of a call that began before the period, ask for its number without a period.")
    omitted = calls.dropped + sum(root.count for root in roots if root not in shown)
    return calls.answer(list(calls.list_rows(roots, shown)), record, omitted)
