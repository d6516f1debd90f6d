"""The shared part of the questions about a function or a call."""

import sys
from types import FrameType, TracebackType

from ..changes.tracer import Call
from ..table.events import SeenCall
from ..table.recorder import Recorder
from .question import QuestionError, describe_nearest

__all__ = ["CallRecorder"]


class CallRecorder(Recorder):
    """Records calls of functions.  The state of a chosen call is a `SeenCall`."""

    _is_found = False
    _last = 0

    def is_subject(self, call: Call) -> bool:
        """Return True if the question names this call or its function."""
        self._last = max(self._last, call.number)
        matches = call.number == self.subject or f".{call.function.name}".endswith(f".{self.subject}")
        self._is_found |= matches
        return matches

    def check_subject(self) -> None:
        """Refuse a function or a call that the run did not have."""
        if self.subject is None or self._is_found or self.tracer.cut is not None:
            return
        if isinstance(self.subject, int):
            raise QuestionError(f"there is no call #{self.subject}; the in-process hosts made {self._last} calls")
        names = (each.name if "." in self.subject else each.code.co_name for each in self.tracer.functions.values())
        raise QuestionError(f"no function {self.subject!r} was called{describe_nearest(self.subject, names)}")

    def note_callers(self, call: Call) -> None:
        """Name the callers of a call in a note."""
        if call.host in self.processes and (sites := self.processes[call.host].sites.get(call.number)):
            self.notes += [f"#{call.number} was called at {sites[0]}", *(f"  < {site}" for site in sites[1:])]
            return
        callers, outer = [], call.parent
        while outer is not None:
            callers.append(f"{outer.function.name} #{outer.number}")
            outer = outer.parent
        if len(callers) > 6:
            callers[5:-1] = ["..."]
        if callers:
            self.notes.append(f"#{call.number} was called by {' < '.join(callers)}.")

    def fail(self, frame: FrameType, call: Call, error: BaseException, _link: TracebackType | None) -> None:
        """Keep the exception, in case it ends the call."""
        if isinstance(call.state, SeenCall):
            self.values.note_error(call.state, frame, error)
            call.wants_lines = True

    def step(self, _frame: FrameType, call: Call) -> None:
        """Keep the handled exception, because a bare `raise` has no event."""
        if call.state.errors and sys.exception() is not None:
            call.state.result = self.values.take(sys.exception())

    def leave(self, frame: FrameType, call: Call, result: object, *, raised: bool) -> None:
        """Keep the outcome of a chosen call."""
        if isinstance(call.state, SeenCall):
            self.values.note_end(call.state, frame, result, raised=raised)
