"""Follow each exception from its origin to its end.  Exceptions with the same type, origin and end are one kind."""

import linecache
import re
import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from traceback import walk_tb
from types import FrameType, TracebackType

from ....report.answers.rows import Handler
from ....report.failures.story import RaisedError, SourceLine
from ....report.formatting import format_count
from ....sim.base.frames import is_installed
from ....sim.cpython.bytecode import is_unwinding
from ....sim.engines.error_log import read_message
from ....sim.record import Record
from ....sim.scenario import Failed, Unknown
from ..changes.tracer import Call, Tracer
from ..questions.question import Question
from ..recording import get_type_name
from .events import Event, Table
from .recorder import Recorder

__all__ = ["CUT_SHORT", "ErrorRecorder", "Flight", "list_first_errors", "list_first_flights", "list_new_errors"]

_SIGNALS = ("BlockingIOError", "SSLWantReadError", "SSLWantWriteError", "WouldBlock", "Empty")
"""The exceptions that are ordinary results of non-blocking calls."""
_NO_WAIT = re.compile(r"_nowait\b|\bblock=False|\.get\(False")
_RUNTIME = "-packages/anyio/"
"""The path of code whose inner exceptions are control flow, as in trio and asyncio."""
_REMEMBERED = 500
"""The most exceptions that are recognized if a future or a variable raises them again."""
_LONGEST_PATH = 40
_REPORTED = 3
"""The most exceptions in a report."""
_TIMEOUT = re.compile("Timeout|TooSlow")
CUT_SHORT = "cut a cleanup short at"
_CAUGHT, _UNMATCHED, _AGAIN = "caught at", "not matched at", "raised again at"
_get_context = vars(BaseException)["__context__"].__get__


@dataclass(eq=False)
class Flight(Event):
    """An exception of the type `kind` that began at `origin` in the `call`, with its `path` so far."""

    kind: type
    name: str
    message: str
    origin: SourceLine
    call: int
    address: int
    order: int
    count: int = 1
    """The number of exceptions of its kind that it stands for."""
    path: list[SourceLine] = field(default_factory=list)
    handlers: list[Handler] = field(default_factory=list)
    end: Handler = field(default_factory=lambda: Handler(""))
    is_included: bool = False
    is_replaced: bool = False
    ends_loop: bool = False
    visits: int = 0
    """The number of calls that are handling it."""
    hosts: dict[str, None] = field(default_factory=dict)
    """The hosts of all exceptions of its kind."""

    @property
    def is_caught(self) -> bool:
        """Whether an `except` clause has ended it."""
        return self.end.action == _CAUGHT

    def is_expected(self) -> bool:
        """Return True for a cancellation, and for a timeout that a handler for timeouts has caught."""
        if not issubclass(self.kind, Exception):
            return True
        handler = self.end.source
        if handler is None or not self.is_caught or not _TIMEOUT.search(self.name):
            return False
        return _TIMEOUT.search(linecache.getline(handler.file, handler.line)) is not None

    def list_matched(self) -> list[SourceLine]:
        """Return the lines of the `except` clauses that have caught it, or raised it again."""
        return [each.source for each in (*self.handlers, self.end) if each.action in (_CAUGHT, _AGAIN) and each.source is not None]

    def is_internal(self) -> bool:
        """Return True if installed code has raised and handled it, and the user's code never saw it."""
        return self.is_caught and all(is_installed(source.file) for source in self.path)

    def is_ordinary(self) -> bool:
        """Return True for control flow, such as a failed look-up or a poll."""
        is_look_up = issubclass(self.kind, LookupError | AttributeError | ImportError) and len(self.path) <= 2
        if self.name == "GeneratorExit":
            return True
        if self.name in _SIGNALS:
            return self._is_poll()
        if self.end.action in (_CAUGHT, "suppressed at"):
            return is_look_up or all(_RUNTIME in source.file for source in self.path)
        return is_look_up and self.path[-1].function in ("__getitem__", "__getattr__")  # `for` or `hasattr` ended it

    def _is_poll(self) -> bool:
        if self.end.action == "escaped from" and not is_installed(self.path[-1].file):
            return False
        if self.name != "Empty":
            return True
        # A queue raises the same exception after a timeout, so only the source can show that the call did not wait.
        origin = self.path[0]
        text = linecache.getline(origin.file, origin.line).strip()
        if text.startswith("raise "):
            return is_installed(origin.file)
        return _NO_WAIT.search(text) is not None


@dataclass
class _Visit:
    """An exception in one call.  It came at the line `arrival`.  `body` has the lines of the last `except` that it reached there."""

    flight: Flight
    line: int
    offset: int
    arrival: int
    handler: Handler | None = None
    body: range = range(0)
    successor: str = ""


class ErrorRecorder(Recorder):
    """Also records the first exception of each kind, and the first of each type and origin in each call or start."""

    def __init__(self, question: Question, tracer: Tracer | None = None) -> None:
        super().__init__(question, tracer)
        self._order = count()
        self._flights: dict[int, Flight] = {}
        self._met: set[object] = set()
        self._kinds: dict[object, Flight] = {}
        self._first_seen: dict[object, int] = {}
        self._caught: tuple[Call, float, Flight] | None = None

    def fail(self, frame: FrameType, call: Call, error: BaseException, link: TracebackType | None) -> None:
        """Record an exception of an in-process host."""
        # A new exception may have the address of an old one, but it has passed no traced call.
        deeper = walk_tb(link.tb_next if link else None)
        has_passed = any(id(each.f_code) in self.tracer.functions for each, _ in deeper)
        self.meet(frame, call, id(error), type(error), partial(read_message, error), has_passed=has_passed)

    def meet(self, frame: FrameType, call: Call, address: int, kind: type, read: Callable[[], str], *, has_passed: bool) -> None:
        """Record that an exception has reached a call, here or in a process host.  `read` returns its message."""
        source = call.function.locate(frame.f_lineno or call.function.code.co_firstlineno)
        flight = self._flights.get(address)
        if flight is None or flight.kind is not kind or not has_passed:
            flight = self._add(call, address, kind, read(), source)
        cause = self.causes.find_cause(call.host)
        key = cause.list_causes()[-1], flight.name, flight.origin
        if key not in self._met:  # a future may pass an exception on to another cause
            self._met.add(key)
            flight.cause = cause
            self.keep(flight)
        if flight.handlers and flight.handlers[-1].action == _CAUGHT:
            flight.handlers[-1].action = _AGAIN
        del flight.path[_LONGEST_PATH:], flight.handlers[_LONGEST_PATH:]
        flight.path.append(source)
        flight.end, flight.is_replaced = Handler("last seen at", source, call.number), False
        flight.is_included |= self.includes(call.function)
        others = [visit for visit in call.state or () if visit.flight is not flight]
        for visit in others:
            visit.successor = flight.name
        if len(others) == len(call.state or ()):
            flight.visits += 1
        call.state, call.wants_lines = [*others, _Visit(flight, source.line, frame.f_lasti, source.line)], True

    def keep(self, flight: Flight) -> None:
        """Add an exception that has just reached a call."""
        self.table.add(flight)

    def _add(self, call: Call, address: int, kind: type, message: str, source: SourceLine) -> Flight:
        if address in self._flights:
            self._group(address)
        elif len(self._flights) >= _REMEMBERED:
            self._group(next((each for each in self._flights if not self._flights[each].visits), next(iter(self._flights))))
        flight = Flight(kind, get_type_name(kind), message, source, call.number, address, next(self._order))
        self._flights[address] = self.stamp(flight, call.host)
        return self._flights[address]

    def step(self, frame: FrameType, call: Call) -> None:
        """Follow a line of a call that has met an exception."""
        handled, error = [], sys.exception()
        while error is not None and id(error) not in handled:
            handled.append(id(error))
            error = _get_context(error)
        self.advance(frame, call, None if is_unwinding(call.function.code, frame.f_lasti) else handled)

    def advance(self, frame: FrameType, call: Call, handled: list[int] | None) -> None:
        """Follow a line.  `handled` has the addresses of the current exception and its contexts, if they are already known."""
        line, visit = frame.f_lineno, call.state[-1]
        if handled is None:
            visit.line = line or visit.line
            return
        if line in visit.body:
            visit.handler.action, visit.flight.end = _CAUGHT, visit.handler
        while call.state and call.state[-1].flight.address not in handled:
            self._settle(call, call.state.pop())
        call.wants_lines = bool(call.state)
        if not call.state or call.state[-1].flight.address != handled[0]:
            return
        visit = call.state[-1]
        visit.line, visit.successor = line, ""
        statement = call.function.statements.get(line)
        if statement is None or not statement.is_handler:
            return
        if visit.handler is not None:
            if visit.handler.source.line == statement.line:
                return
            if visit.handler.action == _CAUGHT:
                visit.handler.action = _AGAIN
        action = _UNMATCHED if statement.body else "passed at"  # no event shows whether a body on the same line ran
        visit.handler, visit.body = Handler(action, call.function.locate(statement.line), call.number), statement.body
        visit.flight.handlers.append(visit.handler)

    def _settle(self, call: Call, visit: _Visit) -> None:
        """Record that an exception has ended in a call."""
        flight, handler = visit.flight, visit.handler
        flight.visits -= 1
        # An `except` with its body on the same line has no event that shows the match.
        if handler is not None and handler.source is not None and (visit.line in visit.body or visit.line == handler.source.line):
            handler.action, flight.end = _CAUGHT, handler
        elif flight.end.call == call.number or not (flight.is_replaced or flight.end.action == _CAUGHT):  # else a context manager ended it
            if handler is not None and handler.action == _CAUGHT and not visit.successor:
                flight.end = handler
            else:
                flight.end = Handler("suppressed at", call.function.locate(visit.line), call.number)
        if visit.successor:
            flight.end.action, flight.is_replaced = f"replaced by {visit.successor} at", True
            return
        for outer in call.state:
            if visit.line in outer.body:  # it ended inside that handler, so it replaced nothing
                outer.successor = ""
        if call.parent is None:
            self._caught = call, self.tracer.world.now, flight

    def leave(self, frame: FrameType, call: Call, _result: object, *, raised: bool) -> None:
        """Record how the exceptions of a call have ended."""
        if raised and call.state:
            visit = next((each for each in reversed(call.state) if each.offset == frame.f_lasti), call.state[-1])
            call.state.remove(visit)
            if visit.handler is not None and visit.handler.action == _CAUGHT:
                visit.handler.action = _AGAIN
            statement = call.function.statements.get(visit.arrival)
            if statement is not None and statement.is_cleanup:
                visit.flight.handlers.append(Handler(CUT_SHORT, call.function.locate(visit.arrival), call.number))
            visit.flight.end = Handler("escaped from", call.function.locate(frame.f_lineno or visit.line), call.number)
            visit.flight.visits -= 1
        while call.state:
            self._settle(call, call.state.pop())
        if call.parent is None and not raised and self._caught is not None and self._caught[:2] == (call, self.tracer.world.now):
            statement = call.function.statements.get(frame.f_lineno)
            self._caught[2].ends_loop = statement is not None and statement.function.has_loop

    def _group(self, address: int) -> None:
        flight = self._flights.pop(address)
        key = flight.name, flight.origin, flight.end.action, flight.end.source
        self._first_seen[key] = min(flight.index, self._first_seen.get(key, flight.index))
        if not flight.is_included or not self.question.covers(flight.host, flight.time):
            return
        other = self._kinds.setdefault(key, flight)
        other.hosts[flight.host] = None
        flight.hosts = other.hosts
        if other is not flight:
            first = self._kinds[key] = min(flight, other, key=lambda each: each.order)
            first.count, first.ends_loop = other.count + 1, flight.ends_loop or other.ends_loop
        self.table.add(self._kinds[key])

    def list_kinds(self, record: Record) -> list[Flight]:
        """Return the first exception of each kind.  Without the start of a period, return only those that are new after the first fault."""
        for address in list(self._flights):
            self._group(address)
        keys = {flight: key for key, flight in self._kinds.items()}
        kinds = [flight for flight in self.table.select(Flight) if flight in keys]
        if self.question.since is None:
            fault = min((strike.index for strike in record.strikes if strike.struck), default=0)
            kinds = [each for each in kinds if self._first_seen[keys[each]] >= fault and not each.is_ordinary()]
        if hidden := [each.name for each in self._kinds.values() if each not in kinds]:
            routine = f"{format_count(len(hidden), 'routine kind')} ({', '.join(sorted(set(hidden)))})"
            self.notes.append(f"`--since 0` adds {routine}: failed look-ups, non-blocking calls, or seen before the first fault.")
        return sorted(kinds, key=lambda each: each.order)


def list_first_flights(table: Table) -> list[Flight]:
    """Return the first exception of each type and origin in each call or start."""
    firsts: dict[object, Flight] = {}
    for flight in table.select(Flight):
        firsts.setdefault((flight.list_causes()[-1], flight.name, flight.origin), flight)
    return list(firsts.values())


def list_new_errors(errors: ErrorRecorder, record: Record) -> list[Flight]:
    """Return the first exception of each kind that is new after the first fault, unless a call's outcome or a crash shows it."""
    crashes = {(event.host, event.time): event.detail.get("error") for event in record.trace or () if event.kind == "crash"}
    flights = []
    for flight in errors.list_kinds(record):
        if issubclass(flight.kind, Failed | Unknown | SystemExit):
            continue  # the story has the outcomes of calls and hosts
        if flight.is_internal() and not record.strikes and not flight.ends_loop:
            continue  # without a fault, nothing shows that it is new
        fatal = crashes.get((flight.host, flight.time))
        is_fatal = fatal == flight.name or (fatal is not None and not flight.is_caught)
        if flight.ends_loop or not (is_fatal or flight.is_replaced or flight.is_expected()):
            flights.append(flight)
    return flights


def list_first_errors(errors: ErrorRecorder, record: Record) -> tuple[RaisedError, ...]:
    """Return the first new exceptions of a traced run for its long report.  Those that ended a loop are kept first."""
    flights = list_new_errors(errors, record)
    firsts = {flight.host: flight for flight in reversed(flights)}  # one noisy host must not hide the others
    chosen = sorted(flights, key=lambda each: (not each.ends_loop, each is not firsts[each.host]))[:_REPORTED]
    return tuple(_summarize(flight) for flight in flights if flight in chosen)


def _summarize(flight: Flight) -> RaisedError:
    others = tuple(host for host in flight.hosts if host != flight.host)
    path, ending = tuple(flight.path), f"{flight.end.action} {flight.end.source}"
    return RaisedError(flight.time, flight.host, flight.name, flight.message, path, flight.ends_loop, flight.count, ending, others)
