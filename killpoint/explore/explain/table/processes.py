"""Pass the events of Python in process hosts to a recorder, as if they had happened here.  `guest/killpoint_tracer.py` sends them.

Frames, code and exception classes have stand-ins, and values arrive as text.  So both kinds of host share one selection and folding.
"""

import builtins
import linecache
from functools import cache, partial
from types import SimpleNamespace
from typing import Any

from ....properties._secrets.masking import are_secrets_shown, note_hidden, note_stored
from ....report.formatting import short
from ....sim.cpython.operands import EMPTY
from ....sim.processes import TracedHost, list_call_numbers
from ..changes.places import Place
from ..changes.tracer import Call, Function
from .values import Formatted

__all__ = ["ProcessEvents"]


class _Frame:
    f_globals = ()

    def __init__(self, line: int, offset: int, variables: dict[str, str]) -> None:
        self.f_lineno, self.f_lasti, self._variables = line, offset, variables

    def find(self, path: tuple[str, ...]) -> Place:
        text = self._variables.get(".".join(path))
        return Place("local", None, path[-1], EMPTY if text is None else Formatted(text))


class _Function(Function):
    code: Any
    scope: Any = _Frame

    def __init__(self, file: str, name: str, line: int, index: Any) -> None:
        self._index = index
        self.code = SimpleNamespace(co_filename=file, co_name=name.rpartition(".")[2], co_firstlineno=line, co_names=(), co_lines=tuple)
        self.name = name.replace(".<locals>", "")


@cache
def _create_error_class(name: str, base: str) -> type:
    return type(name, (getattr(builtins, base, Exception),), {})


def _is_dropped(call: Call | None) -> bool:
    return call is not None and getattr(call.state, "is_dropped", False)


class ProcessEvents:
    """The events of one process host.  `sites` has the calling statements of each root of a tree, by its number."""

    def __init__(self, recorder: Any, machine: Any) -> None:
        self._recorder, self._tracer, self._machine = recorder, recorder.tracer, machine
        question, subject = recorder.question, recorder.subject
        self.is_asked = question.kind != "writes" and question.host in (None, machine.name)
        if isinstance(subject, int) and subject not in list_call_numbers(machine):
            self.is_asked = False
        fields = {"kind": question.kind, "subject": subject, "only": question.only, "full": question.full, "since": question.since}
        fields["shows_secrets"] = are_secrets_shown()
        self.host = TracedHost(machine, fields, self._is_open, self._receive)
        self.sites: dict[int, list[str]] = {}
        self._is_incomplete = self._has_dropped = False

    def list_notes(self) -> list[str]:
        """Return what the answer lacks of this host."""
        question, name = self._recorder.question, self._machine.name
        if self.is_asked and not self.host.has_calls:
            return [f"{name} ran no Python code that can be traced. Ask for its `traffic`."]
        if self._is_incomplete:
            return [f"Rows of {name} may be missing: a process set its own trace function, or exceeded a limit of the tracer."]
        notes = []
        if self._has_dropped:  # a process sends that count at the end of the call
            notes.append("In a process host, the counts inside a call that did not end may be too low. Name a function to count its calls.")
        if self.is_asked and question.kind == "calls" and question.since and not question.subjects:
            notes.append("In a process host, a call that began before the period is shown only if you name its function.")
        return notes

    def _is_open(self) -> bool:
        return bool(self._recorder.question.covers(self._machine.name, self._machine.world.now))

    def _receive(self, event: str, *fields: Any) -> None:
        if self._tracer.is_over:
            return
        if event == "enter":
            self._enter(*fields)
        elif event == "callee":
            self._recorder.enter(None, self._create_call(fields[0], fields[1], self._find_call(*fields[2])))
        elif event == "function":
            self._find_function(*fields)
        elif event == "secret":
            note_stored(*fields)
        elif event == "hidden":
            note_hidden(*fields)
        elif event == "untraced":
            self._is_incomplete = True
        elif (call := self._find_call(*fields[:2])) is not None:
            self._continue(event, fields[0], call, _Frame(*fields[2:5]), fields[5:])

    def _find_function(self, key: list[Any]) -> Any:
        place = self.host.locate(key[0]), key[1], key[2]
        if place not in self._tracer.functions:
            self._tracer.functions[place] = _Function(*place, self._tracer._index)
        return self._tracer.functions[place]

    def _find_call(self, pid: int, number: int) -> Any:
        return self._tracer.calls.get((pid, number))

    def _create_call(self, key: list[Any], number: int, parent: Call | None) -> Call:
        return Call(self._find_function(key), number, parent, self._machine.name, self._machine.world.now)

    def _enter(self, *fields: Any) -> None:
        key, pid, number, above, level, arguments, lines, callers = fields
        parent = above and self._find_call(*above)
        sites: list[tuple[Any, int]] = []
        for caller, caller_number, line in reversed(callers):
            parent = self._create_call(caller, caller_number, parent)
            sites.insert(0, (parent.function.locate(line), caller_number))
        call: Any = self._create_call(key, number, parent)
        call.function.parameters = tuple(arguments)
        call.function.code.co_lines = partial(zip, lines, lines, lines)
        self._tracer.calls[pid, number] = call
        self._recorder.enter(_Frame(0, 0, arguments), call)
        if _is_dropped(call) and not _is_dropped(parent):
            self.host.close_level(level)
            self._has_dropped |= level > 0
        if sites and call.state is not None and len(self.sites) < self._recorder.limit:
            self.sites[number] = [f"{at} #{outer}: {short(linecache.getline(at.file, at.line).strip(), 90)}" for at, outer in sites]

    def _continue(self, event: str, pid: int, call: Call, frame: _Frame, fields: tuple[Any, ...]) -> None:
        recorder = self._recorder
        space = (self._machine.index << 32 | pid) << 64  # forks have equal addresses
        if event == "fail":
            recorder.fail(frame, call, Formatted(fields[0]), None)
        elif event == "meet":
            address, name, base, message, has_passed = fields
            recorder.meet(frame, call, space + address, _create_error_class(name, base), lambda: message, has_passed=has_passed)
        elif event == "leave":
            result, raised, hidden = fields
            if hidden and (branch := getattr(call.state, "branch", call.state)) is not None:
                branch.dropped += hidden
            recorder.leave(frame, call, Formatted(result), raised=raised)
            del self._tracer.calls[pid, call.number]
        elif call.wants_lines and recorder.question.kind == "errors":
            recorder.advance(frame, call, fields[0] and [space + address for address in fields[0]])
        elif call.wants_lines:
            recorder.step(frame, call)
