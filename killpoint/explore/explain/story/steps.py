"""Find the steps that the timeline of a failure may show.  They are chosen by the data that went wrong, without weights."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum, auto
from functools import cached_property
from itertools import chain, groupby
from math import inf
from typing import NamedTuple

from msgspec.structs import replace

from ....properties._support.phrases import join_first, join_with_and
from ....report.diagrams.spacetime_data import evidence_items
from ....report.failures.story import SourceLine, TimelineRow
from ....report.failures.tracebacks import fold_tracebacks
from ....report.formatting import event_text, value_text
from ....report.wire import Entry
from ....sim.base.frames import is_installed
from ....sim.fault import AT_ONCE
from ....sim.record import DEATHS, LogLine
from ....sim.recording import is_error_row
from ....sim.recording.trace import TraceEvent
from ..changes.recorder import Change, Decision, Effect, Output
from ..items import count_words
from ..questions.errors import Flight, list_new_errors
from ..spans.span import Span
from ..wrong_answer import find_wrong_answer, locate_wrong_answer
from .details import READS, describe_effect, weigh_effects
from .functions import SourceChooser
from .places import TracedRun
from .selection import LAST_TOUCH, UNSYNCED, Context
from .statements import is_write, list_statements

__all__ = ["Reason", "Step", "StepFinder"]

_BACKGROUND = 3000
"""The last requests outside of the failure's trees whose text is read.  Decoding one takes about 0.1 ms."""
_LOGS = 500
"""The last log lines that are examined.  A printed traceback has one for each row."""
_LAST_LOGS = 2
"""The lines of the program's own log before the violation that are context."""
_OUTPUT = ("print", "stderr")
"""The levels of the lines that are not log records."""
_FILES = 3
"""The most files in a row: a database, its journal and their folder."""


class Reason(IntEnum):
    """Why a step is shown.  From `TREE` on, the steps are context."""

    VIOLATION = auto()
    REMOVAL = auto()
    """A write that removes a value of the evidence."""
    WRITE = auto()
    """Another write or a lost message with such a value."""
    KEY_WRITE = auto()
    """A write with only a key of the evidence.  A log of reads has many, which must not displace the others."""
    ERROR = auto()
    RESTART = auto()
    """A restart, or a write that was not synced when the power failed."""
    READ = auto()
    """Another statement or request with such an item, an attempt of a call, or the request that got the wrong answer."""
    ROLE = auto()
    TREE = auto()
    """Another step of a request tree that concerns the failure."""
    OTHER_TREE = auto()
    """A step of another call or a rare request.  A shrunk failure needs all of its calls."""
    REPEAT = auto()


class Step(NamedTuple):
    """A row, with the root of the chosen request tree that has it."""

    reason: Reason
    row: TimelineRow
    root: Span | None = None


def _join_rows(logs: Iterable[LogLine]) -> Iterator[LogLine]:
    """Yield one line for the rows of each log record: its first row, and the last two, which have any exception and its place."""
    for _, group in groupby(logs, lambda log: log.index):
        first, *others = group
        level = "error" if any(log.level == "error" for log in others) else first.level
        yield replace(first, level=level, text="; ".join(log.text.strip() for log in (first, *others[-2:])))


def _find_echoes(logs: Iterable[LogLine]) -> Iterator[int]:
    """Yield the index of each line of output with which a handler has printed a log record."""
    for _, group in groupby(logs, lambda log: (log.host, log.time)):
        lines = list(group)
        messages = [log.text.partition(": ")[2] for log in lines if log.level not in _OUTPUT]  # without the name of the logger
        rows = {row for message in messages for row in message.splitlines() if row.strip()}
        for log in lines:
            if log.level in _OUTPUT and any(row in log.text for row in rows):
                yield log.index


def _is_own(span: Span) -> bool:
    """Return True if the innermost line of a span is the user's."""
    return bool(span.stack) and not is_installed(span.stack[0].file)


def _repeats_call(request: Span) -> bool:
    """Return True for the only request of a call, whose row already has its items."""
    cause = request.cause
    return cause is not None and cause.kind == "call" and sum(step.kind == "request" for step in cause.walk()) == 1


class StepFinder:
    """Finds the steps of a run that have a reason.

    Attributes:
        roots: The position of the root of each tree, those that concern the failure first.
    """

    def __init__(self, context: Context, traced: TracedRun | None) -> None:
        self._context, self._traced = context, traced
        self._end = context.trace[-1].index
        self._operations = {operation.invoked: operation.id for operation in context.record.history.operations}
        related, others = (traced.trees, traced.other_trees) if traced else ([], [])
        # The tree of a start has all background work of its host.
        roots = [choice.root for choice in related + others if choice.root.kind != "start"]
        self.roots: dict[Span | None, int] = {root: place for place, root in enumerate(roots)}
        self._related = self.roots.keys() & {choice.root for choice in related}
        self._triggers = {choice.change for choice in related}
        self._outputs = traced.inquiry.outputs if traced else {}
        self._messages = traced.inquiry.causes.messages if traced else {}
        self._causes = traced.inquiry.causes.spans if traced else []
        messages = [span for span in dict.fromkeys(self._messages.values()) if traced and not traced.formatter.is_set_up(span)]
        self._chooser = SourceChooser(messages, self._causes, {operation.function for operation in context.record.history.operations})
        self._answer = find_wrong_answer(context.record)

    def list_steps(self) -> list[Step]:
        """Return all steps up to the violation, in no order."""
        entries, carried = list_statements(self._context)
        steps = [*self._find_events(), *self._find_changes(), *self._find_writes(), *self._find_decision()]
        steps += [*self._find_statements(entries, carried), *self._find_logs(), *self._find_lost_data()]
        if self._traced is not None:
            steps += self._find_requests(self._traced, {entry.row.server for entry in entries})
            steps += self._find_errors(self._traced)
        # Of the elections before the first action, only the result matters.
        early = [step for step in steps if step.reason is Reason.ROLE and step.row.index < self._context.first_action][:-1]
        return [step for step in steps if step.row.index <= self._end and step not in early]

    def _find_root(self, span: Span | None) -> Span | None:
        """Return the root of the chosen tree that has a span, or None."""
        return next((cause for cause in span.list_causes() if cause in self.roots), None) if span else None

    def _is_related(self, span: Span | None) -> bool:
        """Return True if a span is in a tree that concerns the failure."""
        return self._find_root(span) in self._related

    def _make_step(self, reason: Reason | None, row: TimelineRow, span: Span | None, stack: Sequence[SourceLine] = ()) -> list[Step]:
        """Return the step of a row with its call and its functions.  Without a reason, return it only if it is in a chosen tree."""
        root = self._find_root(span)
        if reason is None and root is None:
            return []
        reason = reason or (Reason.TREE if root in self._related else Reason.OTHER_TREE)
        outermost = span.list_causes()[-1] if span else None
        operation = self._operations.get(outermost.index) if outermost and outermost.kind == "call" else None
        sources = row.sources or self._chooser.choose(stack or (span.stack if span else ()))
        return [Step(reason, replace(row, operation=operation, sources=sources), root)]

    def _find_events(self) -> Iterator[Step]:
        """Yield the event at which the violation shows, the restarts, and the changes of role."""
        _, decisive = evidence_items(self._context.record, self._context.trace)
        roles: dict[str | None, object] = {}
        deaths: dict[str | None, float] = {}
        starts = {cause.index: cause for cause in self._causes if cause.kind == "start"}
        for event in self._context.trace:
            row = TimelineRow(event.time, event.index, event.host or "", "event", "")
            span = self._outputs.get(event.index)
            if event.kind == "crash":
                text = f"crashes with {value_text(event.detail.get('error'), 160)}"
                yield Step(Reason.VIOLATION, replace(row, text=text, mark="fails" if event.index in self._context.named else ""))
            elif decisive is not None and event is decisive.event and event.kind == "observe":
                yield from self._make_step(Reason.VIOLATION, replace(row, text=f"reports {event_text(event)}", mark="wrong"), span)
            elif event.kind in DEATHS:
                deaths[event.host] = event.time
            elif event.kind == "restart" and event.time - deaths.get(event.host, -inf) < 2 * AT_ONCE:
                continue  # the row of the fault has the same time, and says how short it was
            elif event.kind in ("restart", "rollback"):
                text = "restarts" if event.kind == "restart" else "gets its old disk"
                sources = self._chooser.choose_for_work(starts[event.index]) if event.index in starts else ()
                yield Step(Reason.RESTART, replace(row, kind="restart", text=text, sources=sources))
            elif event.kind == "exit" and "error" in event.detail:
                yield Step(Reason.ERROR, replace(row, kind="error", text=f"exits and will be restarted: {event.detail['error']}"))
            elif event.kind == "observe" and "role" in event.detail:
                if roles.setdefault(event.host, event.detail["role"]) != event.detail["role"]:
                    term = f" in term {value_text(event.detail['term'])}" if "term" in event.detail else ""
                    text = f"reports the role {value_text(event.detail['role'])}{term}"
                    yield from self._make_step(Reason.ROLE, replace(row, kind="role", text=text), span)
                roles[event.host] = event.detail["role"]

    @cached_property
    def _effects(self) -> list[tuple[Effect, Reason | None]]:
        """The recorded effects that are worth showing, each with its reason if it moves an item."""
        context, items = self._context, self._context.items
        effects = []
        for place, detail in enumerate(weigh_effects(context, context.recording) if context.recording else ()):
            moves = items.moves.get(place, {})
            reason = None
            if detail.topic == LAST_TOUCH or any(moves.get(value, 0) < 0 for value in items.values):
                reason = Reason.REMOVAL
            elif moves:
                reason = self._rate_write(moves)
            elif detail.topic == UNSYNCED:
                reason = Reason.RESTART
            if detail.kind:
                effects.append((detail.effect, reason))
        return effects

    def _rate_write(self, carried: Iterable[int | str]) -> Reason:
        """Return the reason for a write that carries some items."""
        keys = set(map(str, self._context.items.keys))
        return Reason.KEY_WRITE if keys.issuperset(map(str, carried)) else Reason.WRITE

    def _find_changes(self) -> Iterator[Step]:
        """Yield the changes of variables.  If the evidence names hosts and no calls, their changes after the first action are context."""
        evidence = self._context.record.failure.evidence if self._context.record.failure else None
        blamed = evidence.hosts if evidence is not None and not evidence.operations else ()
        spans = {(step.host, step.index, step.change.stack[0]): step for cause in self._causes for step in cause.walk() if step.change}
        for effect, moved in self._effects:
            if not isinstance(effect, Change):
                continue
            span = spans.get((effect.host, effect.index, effect.stack[0]))
            reason = Reason.WRITE if effect == self._context.forgotten else moved
            is_timer = isinstance(effect.new, float)
            is_blamed = effect.host in blamed and effect.index >= self._context.first_action and not is_timer
            if reason is None and (is_blamed or (span is not None and span in self._triggers)):
                reason = Reason.TREE
            if reason is None and self._find_root(span) is None:
                continue
            row = TimelineRow(effect.time, effect.index, effect.host, "change", describe_effect(effect, ""))
            yield from self._make_step(reason, row, span, effect.stack)

    def _find_writes(self) -> Iterator[Step]:
        """Yield the disk operations.  Those of one line are one step, because a commit of SQLite takes ten."""
        recorded = {effect.index: (effect, moves) for effect, moves in self._effects if isinstance(effect, Output)}
        events = [event for event in self._context.trace if event.kind == "disk"]
        events = [event for event in events if event.detail["operation"] not in READS or "failed" in event.detail]

        def identify(event: TraceEvent) -> Hashable:
            span = self._outputs.get(event.index)
            origin = (span.cause, self._chooser.choose(span.stack)[-1:], span.stack[:1] if _is_own(span) else ()) if span else event.time
            return event.host, origin, event.detail.get("process"), "failed" in event.detail

        for _, group in groupby(sorted(events, key=lambda event: str(event.host)), identify):
            series = list(group)
            first, span = series[0], self._outputs.get(series[0].index)
            paths = list(dict.fromkeys(filter(None, (str(event.detail["path"]) for event in series))))
            reasons = [recorded[each.index][1] for each in series if each.index in recorded]
            if named := self._context.items.find_in(" ".join(paths)):
                reasons.append(self._rate_write(named))
            if "failed" in first.detail and self._is_related(span):
                reasons.append(Reason.ERROR)
            if span is None and any(call.invoked < first.index < (call.completed or inf) for call in self._context.calls):
                reasons.append(Reason.TREE)  # the tasks of a process host are not traced
            reason = min(filter(None, reasons), default=None)
            if len(series) > 1:
                calls = list(dict.fromkeys(str(event.detail["operation"]) for event in series))
                text = f"{join_with_and(calls)} {join_first(paths, _FILES, ', ')}"
            else:
                text = describe_effect(recorded[first.index][0], "") if first.index in recorded else event_text(first)
            stacks = [self._outputs[each.index].stack for each in series if each.index in self._outputs]
            sources = self._chooser.choose_for_disk(stacks) if stacks else ()
            row = TimelineRow(first.time, first.index, str(first.host), "disk", text.strip(), sources=sources)
            yield from self._make_step(reason, row, span)

    def _find_decision(self) -> list[Step]:
        """Return the last condition that a host has tested between the request and its wrong answer."""
        if self._answer is None:
            return []
        host, asked = locate_wrong_answer(self._context.record) or ("", inf)
        tested = [effect for effect, _ in self._effects if isinstance(effect, Decision) and effect.condition]
        for last in [each for each in tested if each.host == host and each.time >= asked and each.index < self._answer.index][-1:]:
            row = TimelineRow(last.time, last.index, host, "decision", describe_effect(last, ""), sources=last.stack[:1])
            return self._make_step(Reason.TREE, row, self._messages.get(self._answer.index))
        return []

    def _find_statements(self, entries: Sequence[Entry], carried: Mapping[Entry, Iterable[str]]) -> Iterator[Step]:
        """Yield the SQL statements and Redis commands.  A key that the failure's own statements name counts as a key of the evidence."""
        spans = {entry: self._messages.get(entry.exchange.sent.index) for entry in entries if entry.exchange and entry.exchange.sent}
        keys = {key for entry, span in spans.items() if entry.exchange and self._is_related(span) for key in entry.exchange.keys}
        for entry in entries:
            exchange, shown = entry.exchange, entry.row
            if entry.routine:
                continue
            reason = None
            if entry.changes_role:
                reason = Reason.ROLE
            elif entry in carried:
                reason = self._rate_write(carried[entry]) if is_write(entry) else Reason.READ
            elif entry.has_trouble and (self._is_related(spans.get(entry)) or exchange is None):
                reason = Reason.ERROR
            elif exchange is not None and is_write(entry) and not keys.isdisjoint(exchange.keys):
                reason = Reason.READ if entry.position > self._context.first_action else None
            outcome = shown.result
            if outcome and shown.kind != "wait":
                outcome = f"-> {exchange.outcome if exchange and exchange.outcome else outcome}"
            row = TimelineRow(shown.time, int(entry.position), entry.host, "statement", shown.text, (shown.server,), outcome)
            yield from self._make_step(reason, row, spans.get(entry))

    def _find_requests(self, traced: TracedRun, servers: set[str]) -> Iterator[Step]:
        """Yield the requests and messages, and the answers that another call has taken."""
        formatter, items = traced.formatter, self._context.items
        requests = [span for span in self._causes if span.kind == "request" and span.sends and span.host not in servers]
        lost = {self._context.trace[flight.start].index for flight in self._context.flights if flight.why}
        wrong = self._messages.get(self._answer.index) if self._answer else None
        misanswered = wrong.request if wrong else None
        for place, span in enumerate(requests):
            root = self._find_root(span)
            if formatter.is_set_up(span) or (root is None and place < len(requests) - _BACKGROUND):
                continue
            described = formatter.describe_cause(span)
            has_item = bool(items.find_in(f"{described.text} {described.outcome}"))
            reason = None
            if not lost.isdisjoint([*span.sends, *(span.answer.sends if span.answer else ())]):
                reason = Reason.WRITE if has_item or (root in self._related and span.cause is root) else None
            elif span is misanswered or (root in self._related and (has_item or span.cause is root) and not _repeats_call(span)):
                reason = Reason.READ
            row = TimelineRow(span.time, span.index, span.sender, "request", described.text, (span.host,), described.outcome)
            if reason is not None or root is not None:
                sources = self._chooser.choose_for_request(span, is_whole_call=_repeats_call(span))
                yield from self._make_step(reason, replace(row, sources=sources), span)
        for span in (step for root in self.roots if root for step in root.walk() if step.kind == "read"):
            row = TimelineRow(span.time, span.index, span.host, "request", formatter.describe_read(span))
            yield from self._make_step(Reason.WRITE, row, span)

    def _find_lost_data(self) -> Iterator[Step]:
        """Yield the writes to a connection that its peer never reads.  The sender often gets no error for them."""
        values = self._context.items.values
        for topic, lost, data in chain.from_iterable(self._context.connections):
            if topic == "lost":
                has_value = any(count_words(value, data.decode(errors="replace")) for value in values)
                span = next(filter(None, map(self._messages.get, lost.events)), None)
                row = TimelineRow(lost.time, lost.index, lost.host, "event", lost.text)
                yield from self._make_step(Reason.WRITE if has_value else None, row, span)

    def _find_errors(self, traced: TracedRun) -> Iterator[Step]:
        """Yield the new exceptions that a host has swallowed, unless it worked for an unrelated call."""
        kinds = {(flight.row.kind, flight.row.origin): flight for flight in list_new_errors(traced.inquiry, traced.record)}
        for flight, cause, stack in traced.inquiry.errors.values():
            kind = kinds.get((flight.row.kind, flight.row.origin))
            if kind is None or not self._is_swallowed(flight):
                continue
            is_background = cause.list_causes()[-1].kind != "call" and flight is kind and flight.index > self._context.first_action
            if not (self._is_related(cause) or flight.ends_loop or is_background):
                continue
            error = f"{flight.row.kind}: {flight.row.message}" if flight.row.message else flight.row.kind
            verb = "raises" if flight.end.action == "escaped from" else "catches"
            text = f"{verb} {error}{', and its loop ends' if flight.ends_loop else ''}"
            sources = tuple({line.function: line for line in (flight.row.origin, flight.end.source) if line is not None}.values())
            row = TimelineRow(flight.row.time, flight.index, flight.row.host, "error", text, sources=sources)
            # A server or a pool handles many exceptions in tasks of its own, mostly those of peers that have left.
            is_routine = all(is_installed(line.file) for line in stack) and flight.is_caught and not flight.ends_loop
            yield from self._make_step(Reason.TREE if is_routine else Reason.ERROR, row, cause)

    def _is_swallowed(self, flight: Flight) -> bool:
        """Return False for an exception that ends a call, and for one that a package catches in the function that raised it."""
        if flight.ends_loop:
            return True
        if flight.end.action == "escaped from":
            return flight.row.host not in self._context.clients
        return not flight.is_replaced and not (flight.is_internal() and len(flight.stack) == 1)

    def _find_logs(self) -> Iterator[Step]:
        """Yield the logged errors and warnings, and the last lines that the program itself has logged."""
        logs = [log for log in self._context.record.logs if log.index <= self._end][-_LOGS:]
        echoes = set(_find_echoes(logs))
        others: list[Step] = []
        for log in _join_rows(row for row in fold_tracebacks(logs) if row.index not in echoes):
            span = self._outputs.get(log.index)
            text = f"prints {log.text}" if log.level in _OUTPUT else f"logs {log.level}: {log.text}"
            row = TimelineRow(log.time, log.index, log.host, "log", text)
            is_unrelated = span is not None and span.list_causes()[-1].kind == "call" and not self._is_related(span)
            is_own = span is None or _is_own(span)
            if log.level in ("error", "critical") or is_error_row(log.text):
                yield from self._make_step(Reason.REPEAT if is_unrelated else Reason.ERROR, row, span)
            elif log.index < self._context.first_action:
                continue
            elif log.level == "warning":
                yield from self._make_step(Reason.ERROR if self._is_related(span) else Reason.TREE, row, span)
            elif is_own and log.level != "stderr":
                others += self._make_step(Reason.TREE, row, span)
        yield from others[-_LAST_LOGS:]
