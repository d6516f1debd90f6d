"""Read the statements that one call executed around one visit of a line, in the order of their execution.

All values are from that turn of any loop.  Only those few statements copy their variables, so a long call costs no more than its tracing.
"""

import linecache
from collections.abc import Callable
from dataclasses import dataclass
from types import FrameType, TracebackType

from ....report.answers.masking import mask_rows
from ....report.answers.rows import LineRow
from ....report.failures.story import ExecutedLine
from ....sim.recording.trace import TraceEvent
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ..changes.statements import Statement
from ..changes.tracer import Call
from ..questions.lines import take_operands
from ..questions.question import Question
from ..table.events import Named
from ..table.recorder import Recorder
from .facts import Site

__all__ = ["read_excerpt"]

_BEFORE, _LINES = 3, 5
"""The most statements before the site, and in all."""
_REACH = 30
"""The steps on each side of the site whose values are copied.  A statement of several lines takes several steps."""


@dataclass
class _Executed:
    statement: Statement
    step: int
    error: Named = ()
    values: Named = ()


class _Excerpt(Recorder):
    def __init__(self, site: Site, stop: Callable[[], bool]) -> None:
        super().__init__(Question("lines", limit=0))
        self.executed: list[_Executed] = []
        self._site, self._stop = site, stop
        self._steps = 0
        self._running: _Executed | None = None

    def enter(self, _frame: FrameType, call: Call) -> None:
        if call.number == self._site.call:
            call.state = call.wants_lines = True

    def step(self, frame: FrameType, call: Call) -> None:
        self._steps += 1
        statement = call.function.statements.get(frame.f_lineno)
        if self._running is not None and self._running.statement is statement:
            return
        self._finish(frame, call)
        if self._steps > self._site.step + _REACH:
            call.wants_lines = False
        elif statement is not None and self._steps >= self._site.step - _REACH:
            self._running = _Executed(statement, self._steps)
            self.executed.append(self._running)

    def fail(self, _frame: FrameType, call: Call, error: BaseException, _link: TracebackType | None) -> None:
        if call.state and self._running is not None:
            self._running.error = (("raised", self.values.take(error)),)

    def leave(self, frame: FrameType, call: Call, _result: object, *, raised: bool) -> None:  # noqa: ARG002
        if call.state:
            self._finish(frame, call)

    def event(self, event: TraceEvent) -> None:
        super().event(event)
        if self._stop():
            self.tracer.is_over = True

    def _finish(self, frame: FrameType, call: Call) -> None:
        if self._running is not None:
            self._running.values = take_operands(frame, call.function, self._running.statement, self.values)
        self._running = None


def read_excerpt(site: Site, schedule: Schedule, scenario: type[Scenario], stop: Callable[[], bool]) -> tuple[ExecutedLine, ...]:
    """Return up to five statements around a site, masked.  Cost: one traced run.

    Raises:
        QuestionError: The scenario's own code failed in that run.
    """
    if not site.step:
        return ()
    excerpt = _Excerpt(site, stop)
    excerpt.replay(schedule, scenario, probes=False)
    before = [each for each in excerpt.executed if each.step <= site.step]
    if not before or stop():  # a run that was cut short has not shown which values are secrets
        return ()
    shown = [before[-1]]
    # A jump backwards begins another turn of a loop.
    for each in reversed(before[-1 - _BEFORE : -1]):
        if each.statement.line >= shown[0].statement.line:
            break
        shown.insert(0, each)
    for each in excerpt.executed[len(before) :]:
        if each.statement.line <= shown[-1].statement.line or len(shown) == _LINES:
            break
        shown.append(each)
    rows = [
        LineRow(
            each.statement.line, _read_source(site.source.file, each.statement), values=excerpt.values.format_all(each.error + each.values)
        )
        for each in shown
    ]
    return tuple(ExecutedLine(row.line or 0, row.text, row.values) for row in mask_rows(rows) if isinstance(row, LineRow))


def _read_source(file: str, statement: Statement) -> str:
    rest = (linecache.getline(file, number).strip() for number in range(statement.line + 1, statement.last_line + 1))
    return " ".join([linecache.getline(file, statement.line).rstrip(), *rest])
