"""Propose rows for the events of a trace: faults, calls, roles, messages and disk operations."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from math import inf

from msgspec.structs import replace

from ....properties.history import render
from ....report.failures.story import StoryRow
from ....report.failures.story_connections import describe_message
from ....report.formatting import (
    CONNECTION_FAULTS,
    call_text,
    clean,
    connection_fault_text,
    event_text,
    kept_text,
    seconds,
    short,
    value_text,
)
from ....report.segments import is_bare, segment_of
from ....report.text import action_text, sites_text
from ....sim.record import Strike, is_stall
from ....sim.recording.trace import ServerSegment, TraceEvent
from ....sim.schedule import Inject
from ..items import count_words
from .selection import ESSENTIAL, FAULT, ITEM, RARE, Candidate, Context

__all__ = ["propose_calls", "propose_connections", "propose_events", "propose_faults", "propose_messages"]

_ENDS = {"kill": "restart", "power-loss": "restart", "pause": "resume"}
_FEW_CONNECTIONS = 2
"""The most broken connections of one fault that get a row each."""
_FEW_MESSAGES = 4
"""The most messages of a type for which a loss gets its own row.  The summary of the sender's reaction may not mention it."""


def _make_row(event: TraceEvent, kind: str, text: str, *others: int, is_whole: bool = False) -> StoryRow:
    return StoryRow(event.time, event.index, event.host or "", kind, text=text, events=(event.index, *others), is_whole=is_whole)


def propose_faults(context: Context) -> Iterator[Candidate]:
    """Yield a row for each fault that took effect, with its end."""
    caused: dict[int | None, list[TraceEvent]] = {}
    for event in context.trace:
        caused.setdefault(event.cause, []).append(event)
    ends = [event for event in context.trace if event.kind in ("restart", "resume", "heal")]
    for strike in context.record.strikes:
        if not strike.struck or strike.index > context.trace[-1].index:
            continue
        action = context.record.schedule.actions[strike.action]
        if isinstance(action, Inject) and getattr(action.fault, "target", "") == "any" and strike.hosts:
            action = replace(action, fault=replace(action.fault, target=strike.hosts[0]))
        what, when = action_text(action, at_length=True)
        effects = caused.get(strike.index, [])
        broken = [effect for effect in effects if effect.kind in CONNECTION_FAULTS]
        if 0 < len(broken) <= _FEW_CONNECTIONS:  # the connection says more than its choice, and may break long after the injection
            for effect in broken:
                row = _make_row(effect, "fault", connection_fault_text(effect), strike.index, is_whole=True)
                yield Candidate(row, {"fault": FAULT})
            continue
        if strike.fault == "disk-rollback":
            yield from _propose_rollback(strike, what, effects, ends)
            continue
        parts = [what, *(kept_text(effect.detail) for effect in effects if effect.kind == "power-loss")]
        if not strike.losses:
            parts.append(clean(strike.detail, 600))
        if strike.fault == "kill-child":
            parts += map(sites_text, strike.sites.values())
        end = _find_end(effects[0], ends) if effects else None
        parts.append(when if end is None else f"{end.kind}s at {seconds(end.time)}")
        events = strike.index, *(effect.index for effect in effects), *([end.index] if end else [])
        host = strike.hosts[0] if len(strike.hosts) == 1 else ""
        row = StoryRow(strike.time, strike.index, host, "fault", text=", ".join(filter(None, parts)), events=events, is_whole=True)
        if strike.losses:  # the result says more than the plan
            row = replace(row, summary=", ".join(filter(None, dict.fromkeys([strike.fault, *parts[1:]]))))
        is_fatal = any(effect.kind in ("kill", "power-loss") for effect in effects)
        yield Candidate(row, {"fault": FAULT, "death": ITEM} if is_fatal else {"fault": FAULT})


def _propose_rollback(strike: Strike, what: str, effects: list[TraceEvent], ends: list[TraceEvent]) -> Iterator[Candidate]:
    """Yield a row for the copy of the disk and one for each restore.  A single row would suggest that the host was down in between."""
    host = strike.hosts[0] if len(strike.hosts) == 1 else ""
    row = StoryRow(strike.time, strike.index, host, "fault", text=f"{what}, the disk is copied", events=(strike.index,), is_whole=True)
    yield Candidate(row, {"fault": FAULT})
    for restore in effects:
        if restore.kind != "rollback":
            continue
        kills = [effect.index for effect in effects if effect.kind == "kill" and effect.host == restore.host]
        restarts = [end.index for end in ends if end.cause == restore.index]
        verb = "restarts with" if restarts else "is down, and gets"
        row = _make_row(restore, "fault", f"{verb} its disk of {seconds(strike.time)}", *kills, *restarts, is_whole=True)
        yield Candidate(row, {"fault": FAULT, "death": ITEM})


def _find_end(effect: TraceEvent, ends: list[TraceEvent]) -> TraceEvent | None:
    for event in ends:
        if event.cause == effect.index:
            return event
        if event.index > effect.index and (event.kind, event.host) == (_ENDS.get(effect.kind), effect.host):
            return event
    return None


def propose_calls(context: Context) -> Iterator[Candidate]:
    """Yield a row for each call, at its start.  The call that ends the story is shown at its end."""
    events = {event.index: event for event in context.trace if event.kind == "invoke"}
    ends = {event.cause: event for event in context.trace if event.kind == "complete"}
    related = {call.invoked for call in context.calls}
    for operation in context.record.history.operations:
        start, end = events.get(operation.invoked), ends.get(operation.invoked)
        if start is None:
            continue
        call = short(call_text(operation.function, operation.argument), 80)
        if operation.ok:
            outcome = f"returns {short(render(operation.result), 80)}"
        else:
            outcome = "has an unknown outcome" if operation.pending else "fails"
            outcome += f" ({clean(operation.error, 200)})" if operation.error else ""
        client = operation.process.partition(".")[0]
        if client != start.host:  # clients with shared memory have one host
            call += f" as {client}"
        if end is None:
            row = _make_row(start, "call", f"calls {call}, which has not returned")
        elif end is context.trace[-1]:
            row = _make_row(end, "call", f"{call}, called at {seconds(start.time)}, {outcome}", start.index, is_whole=bool(operation.error))
        else:
            row = _make_row(
                start, "call", f"calls {call}, which {outcome} at {seconds(end.time)}", end.index, is_whole=bool(operation.error)
            )
        if context.trace[-1].index in row.events:
            yield Candidate(row, {"violation": ESSENTIAL})
        elif operation.invoked in related:
            yield Candidate(row, {"named call": FAULT})
        else:
            yield Candidate(row, {"call": ITEM})


def propose_events(context: Context) -> Iterator[Candidate]:
    """Yield crashes, the events of the evidence, and the changes of roles and files that no reaction shows."""
    roles: dict[str | None, object] = {}
    for event in context.trace:
        if event.kind in ("invoke", "complete", "strike") or event.index in context.stacks:
            continue
        if event.kind == "crash":
            yield Candidate(_make_row(event, "crash", f"crashes: {value_text(event.detail.get('error'), 160)}"), {"crash": ESSENTIAL})
        elif event.kind == "exit" and "error" in event.detail:
            text = f"exits and will be restarted: {clean(str(event.detail['error']), 200)}"
            yield Candidate(_make_row(event, "event", text, is_whole=True), {("exit", event.host): FAULT})
        elif event.index in context.named:
            yield Candidate(_make_row(event, "event", f"{event.kind} {event_text(event)}".strip()), {"violation": ESSENTIAL})
        elif event.kind == "observe" and "role" in event.detail:
            role = value_text(event.detail["role"])
            if role != roles.get(event.host):
                yield Candidate(_make_row(event, "role", f"reports {event_text(event)}"), {("role", role): ITEM})
            roles[event.host] = role
        elif event.kind == "disk" and "step" not in event.detail:
            weight = ITEM if "failed" in event.detail else RARE / 4
            yield Candidate(_make_row(event, "file", event_text(event)), {("file", event.detail["operation"]): weight})


def propose_connections(context: Context) -> Iterator[Candidate]:
    """Yield the rows of troubled connections.  Only those on which the violation can depend have a weight."""
    evidence = context.record.failure.evidence if context.record.failure else None
    values = context.items.values if evidence and evidence.items else ()
    last = max(context.calls, key=lambda call: call.completed or inf, default=None)
    decisive = [call for call in context.calls if call is last or (values and context.items.has_value(call.argument))]
    end = context.trace[-1]
    contacts = {(flight.sender, flight.to) for flight in context.flights}
    is_stuck = last is not None and not last.ok  # the connection may have broken long before
    for rows in context.connections:
        opener = rows[0].row.host
        moments = [row.index for topic, row, _ in rows if topic not in ("opened", "reopened")]
        during = [call for call in decisive if is_stuck or any(call.invoked <= index <= (call.completed or inf) for index in moments)]
        callers = {context.callers[call.invoked] for call in during}
        has_value = any(count_words(value, data.decode(errors="replace")) for _, _, data in rows for value in values)
        has_crashed = end.kind == "crash" and any(row.host == end.host for _, row, _ in rows)
        is_contacted = any((caller, opener) in contacts for caller in callers)
        if opener in callers or has_value:
            weight = 4 * ITEM
        elif is_stuck or is_stall(context.record) or has_crashed or is_contacted:
            weight = ITEM
        else:
            weight = 0.0
        for topic, row, _ in rows:
            share = 0.1 if topic == "opened" else 1.0
            yield Candidate(replace(row, stack=context.find_stack(row.index) if row.events else ()), {(topic, weight): weight * share})


def propose_messages(context: Context) -> Iterator[Candidate]:
    """Yield the messages that were late, duplicated or lost, and the rare ones that no reaction shows."""
    recorded = context.stacks.keys() | {index for request in context.requests for index in request.events}
    counts = Counter(flight.type for flight in context.flights)
    states = [event for event in context.trace if event.kind in ("pause", "resume", "restart")]
    for flight in context.flights:
        if flight.end is None or (flight.routine and not flight.irregular):
            continue
        send, end = context.trace[flight.start], context.trace[flight.end]
        segment = segment_of(send.detail)
        if segment is not None and (is_bare(segment) or isinstance(segment, ServerSegment)):
            continue
        if send.index in recorded and not flight.irregular and not (flight.why and counts[flight.type] <= _FEW_MESSAGES):
            continue
        content = describe_message(send)
        weight = RARE / counts[flight.type] ** 0.5 / 2
        if flight.irregular or context.items.find_in(content):
            weight += RARE
        remark = flight.why or flight.irregular
        state = next((event.kind for event in reversed(states) if event.host == end.host and event.index < end.index), "")
        verb = "misses" if flight.why else "is paused, and cannot yet read" if state == "pause" else "receives"
        text = f"{verb} {flight.sender}'s {content}" + (f" ({remark})" if remark else "")
        yield Candidate(_make_row(end, "message", text), {("message", flight.type, bool(remark)): weight})
