"""Find the steps that the trace alone shows: incidents, connections, observations, scheduling points and messages."""

from collections.abc import Iterator, Mapping, Sequence
from math import inf

from ....properties.verdict import SERVICE_INCIDENT
from ....report.failures.story import StoryRow
from ....report.failures.story_connections import ConnectionRow, describe_message
from ....report.formatting import CONNECTION_FAULTS, connection_fault_text, describe_loss, event_text, format_count, short, value_text
from ....report.messages import Arrow
from ....report.segments import is_bare, segment_of
from ....sim.record import is_stall
from ....sim.recording.trace import ServerSegment, TraceEvent
from ..items import count_words
from .context import Context

__all__ = ["concerns_failure", "describe_crash", "describe_event", "describe_flight", "describe_incident", "list_messages"]

_ROUTINE = frozenset(
    {"send", "deliver", "drop", "disk", "step", "suspend", "killpoint", "log", "observe", "escape", "invoke", "complete", "start", "exit"}
    | {"strike", "calm", "kill", "power-loss", "remove", SERVICE_INCIDENT}
)
"""The kinds of event that have other rows, or need none.  Any other kind gets a row, so a new kind of fault needs no code here."""


def describe_incident(event: TraceEvent, strikes: Mapping[int | None, float]) -> str:
    """Describe an unusual event, such as a thief's read.  Return "" if it is routine, or the immediate effect of one of the `strikes`."""
    if event.kind in _ROUTINE or strikes.get(event.cause) == event.time:
        return ""
    if event.kind == "file-read":
        return f"reads {format_count(int(str(event.detail['size'])), 'byte')} from {event.detail['path']} on {event.detail['owner']}"
    return "gets SIGTERM" if event.kind == "sigterm" else f"{event.kind} {event_text(event)}".rstrip()


def describe_crash(event: TraceEvent) -> str:
    """Describe the crash of a host's program."""
    return f"crashes with {value_text(event.detail.get('error'), 160)}"


def describe_event(event: TraceEvent) -> StoryRow | None:
    """Return the row of a broken connection, the end of a fault, an observation or a scheduling point, and None for any other event."""
    if event.kind in CONNECTION_FAULTS:
        kind, text = "connection", connection_fault_text(event)
    elif event.kind == "resume":
        kind, text = "event", "resumes"
    elif event.kind == "heal":
        kind, text = "event", f"the partition heals: {event_text(event)}"
    elif event.kind == "observe":
        kind, text = "observation", f"reports {event_text(event)}"
    elif event.kind == "step":
        kind, text = "process", event_text(event)
    else:
        return None
    return StoryRow(event.time, event.index, event.host or "", kind, text, events=(event.index,))


def concerns_failure(context: Context, rows: Sequence[ConnectionRow]) -> bool:
    """Return True if the violation can depend on a troubled connection."""
    evidence = context.record.failure.evidence if context.record.failure else None
    values = context.items.values if evidence and evidence.items else ()
    last = max(context.calls, key=lambda call: call.completed or inf, default=None)
    if is_stall(context.record) or (last is not None and not last.ok):  # the connection may have broken long before
        return True
    if any(count_words(value, data.decode(errors="replace")) for _, _, data in rows for value in values):
        return True
    end = context.trace[-1]
    if end.kind == "crash" and any(row.host == end.host for _, row, _ in rows):
        return True
    opener = rows[0].row.host
    moments = [row.index for topic, row, _ in rows if topic not in ("opened", "reopened")]
    for call in context.calls:
        is_decisive = call is last or (bool(values) and context.items.has_value(call.argument))
        if is_decisive and any(call.invoked <= index <= (call.completed or inf) for index in moments):
            caller = context.callers[call.invoked]
            if caller == opener or any((flight.sender, flight.to) == (caller, opener) for flight in context.flights):
                return True
    return False


def list_messages(context: Context, *, has_requests: bool) -> Iterator[StoryRow]:
    """Yield the arrival of each message that was late or duplicated.  Unless requests have their own rows, yield the others too."""
    for flight in context.flights:
        if flight.end is None or not (flight.irregular or not (has_requests or flight.routine)):
            continue
        segment = segment_of(context.trace[flight.start].detail)
        if segment is None or not (is_bare(segment) or isinstance(segment, ServerSegment)):
            yield describe_flight(context, flight)


def describe_flight(context: Context, flight: Arrow, content: str = "") -> StoryRow:
    """Return the row of a message's arrival or loss, or of its send if it is still in flight.  `content` replaces a segment's own."""
    send = context.trace[flight.start]
    content = short(content, 80) or describe_message(send)
    if flight.end is None:
        return StoryRow(send.time, send.index, flight.sender, "message", content, (flight.to,), "in flight", events=(send.index,))
    end = context.trace[flight.end]
    text = f"{'does not receive' if flight.why else 'receives'} {flight.sender}'s {content}"
    outcome = f"({flight.describe_irregular()})" if flight.irregular else ""
    if flight.why:
        outcome = describe_loss([flight.why]).removeprefix("lost").strip()
    return StoryRow(end.time, end.index, str(end.host), "message", text, outcome=outcome, events=(end.index,), cause=send.index)
