"""Draw a static excerpt of a space-time diagram.  See `stills.py`."""

from collections.abc import Sequence

from ...sim.record import Record
from ...sim.recording.trace import TraceEvent
from ..formatting import CONNECTION_FAULTS, connection_fault_text, describe_loss, event_text, seconds
from ..messages import Arrow, arrows
from ..text import action_text
from .spacetime_data import evidence_items
from .stills import MARGIN, ROW, TOP, WIDTH, Drawing, describe_operation

__all__ = ["spacetime_still"]

MOST_EVENTS = 60

_HOST_FAULTS = frozenset({"kill", "power-loss", "rollback", "crash", "pause", "resume", "restart", "heal", *CONNECTION_FAULTS})
_ALWAYS_SHOWN = _HOST_FAULTS | {"strike", "invoke", "complete"}


def spacetime_still(record: Record, title: str, until: float | None = None) -> str:
    """Return a static space-time diagram as HTML.  It has one row for each call, fault and message that is not routine."""
    events = [event for event in record.trace or () if until is None or event.time <= until]
    flights = [arrow for arrow in arrows(events) if not arrow.routine or arrow.irregular]
    items, decisive = evidence_items(record, events)
    evidence = {item.place for item in items}
    places = _choose_events(events, flights, evidence, len(events) if decisive is None else decisive.place)
    y = {place: TOP + ROW * row for row, place in enumerate(places)}
    bottom = TOP + ROW * len(places)

    flights = [arrow for arrow in flights if arrow.start in y]
    busy = {events[place].host for place in places} | {arrow.to for arrow in flights}
    named = dict.fromkeys([*record.hosts, *(arrow.to for arrow in flights)])
    hosts = [host for host in named if host in busy]
    gap = (WIDTH - MARGIN - 30) / max(len(hosts), 1)
    x = {host: MARGIN + 30 + gap * lane for lane, host in enumerate(hosts)}

    drawing = Drawing()
    for host in hosts:
        drawing.add_line(x[host], TOP - 8, x[host], bottom, "lane")
        drawing.add_text(x[host], TOP - 17, host, gap, "bold middle")
    for arrow in flights:
        if arrow.sender in x and arrow.to in x:
            _draw_flight(drawing, arrow, x, y)
    labels = _label_events(record, events, flights, places)
    previous = ""
    for place in places:
        event = events[place]
        time = seconds(event.time)
        if time != previous:
            drawing.add_text(MARGIN - 6, y[place], time, MARGIN, "soft end")
        previous = time
        left = x.get(event.host or "", MARGIN)
        style = "soft" if event.kind in ("send", "deliver", "drop") else ""
        if place in evidence or event.kind == "strike" or event.kind in _HOST_FAULTS:
            style = "invalid bold"
        if labels[place]:
            drawing.add_line(left, y[place], left, y[place], f"dot {style}")
            drawing.add_text(left + 8, y[place], labels[place], WIDTH - left - 12, style)
    caption = f"A static picture of {len(places):,} of {len(events):,} events."
    return drawing.render(bottom + 8, record.failure, title, caption)


def _choose_events(events: Sequence[TraceEvent], flights: Sequence[Arrow], evidence: set[int], last: int) -> list[int]:
    """Return the positions to draw, up to `last`.  The evidence has priority, then the faults, and then the latest events."""
    places = evidence | {place for place, event in enumerate(events) if event.kind in _ALWAYS_SHOWN}
    for arrow in flights:
        places.add(arrow.start)
        if arrow.end is not None:
            places.add(arrow.end)
    candidates = [place for place in places if place <= last or place in evidence]
    candidates.sort(key=lambda place: (place in evidence, events[place].kind == "strike", place))
    return sorted(candidates[-MOST_EVENTS:])


def _draw_flight(drawing: Drawing, arrow: Arrow, x: dict[str, float], y: dict[int, int]) -> None:
    start = x[arrow.sender], y[arrow.start]
    if arrow.end is None or arrow.end not in y:
        drawing.add_line(*start, (start[0] + x[arrow.to]) / 2, start[1] + ROW / 2, "message pending")
    elif arrow.why:
        drawing.add_line(*start, x[arrow.to], y[arrow.end], "message lost")
    else:
        drawing.add_arrow(*start, x[arrow.to], y[arrow.end], "message")


def _label_events(record: Record, events: Sequence[TraceEvent], flights: Sequence[Arrow], places: Sequence[int]) -> dict[int, str]:
    """Return the label of each position.  A regular delivery has none."""
    known: dict[int | None, str] = {}
    for arrow in flights:
        known[arrow.start] = arrow.type
        known[arrow.end] = describe_loss([arrow.why]) if arrow.why else arrow.describe_irregular()
    strikes = {strike.index: strike for strike in record.strikes if strike.action < len(record.schedule.actions)}
    operations = {operation.id: operation for operation in record.history.operations}
    labels = {}
    for place in places:
        event = events[place]
        number = event.detail.get("operation")
        if place in known:
            labels[place] = known[place]
        elif event.kind == "strike" and event.index in strikes:
            strike = strikes[event.index]
            fault = action_text(record.schedule.actions[strike.action])[0]
            labels[place] = fault if strike.struck else f"{fault} (no effect)"
        elif event.kind in ("invoke", "complete") and isinstance(number, int) and number in operations:
            labels[place] = describe_operation(operations[number], ended=event.kind == "complete")
        elif event.kind in CONNECTION_FAULTS:
            labels[place] = connection_fault_text(event)
        else:
            labels[place] = f"{event.kind} {event_text(event)}"
    return labels
