"""Label the segments to and from servers with the statements and results that they carry."""

from bisect import bisect_right
from collections.abc import Sequence

from msgspec.structs import replace

from ...sim.recording.trace import ServerSegment, TraceEvent
from .connections import Connection, read_connections
lazy from .exchanges import Exchange
lazy from .suspensions import describe_suspension
lazy from .text import abbreviate
lazy from .waits import describe_wait, infer_waits

__all__ = ["label_server_traffic"]

_SHOWN_EXCHANGES = 20


def label_server_traffic(events: Sequence[TraceEvent]) -> tuple[TraceEvent, ...]:
    """Return the events with a label in each `ServerSegment` that has data.  The label is also the event's `body`."""
    connections = read_connections(events)
    if not connections:
        return tuple(events)
    infer_waits(connections, events)
    labelled: dict[int | None, ServerSegment] = {}
    for connection in connections:
        for send, segment in connection.sends:
            labelled[send.index] = _label_segment(connection, segment)
    result = []
    for event in events:
        found = labelled.get(event.cause if event.kind in ("deliver", "drop") else event.index)
        result.append(event if found is None else replace(event, detail={**event.detail, "body": found.text, "segment": found}))
    return tuple(result)


def _label_segment(connection: Connection, segment: ServerSegment) -> ServerSegment:
    decoder = connection.decoder
    spans = decoder.requests.spans if segment.to_server else decoder.replies.spans
    end = segment.sequence + segment.size
    first = bisect_right(spans, segment.sequence, key=lambda span: span.end)
    last = bisect_right(spans, end - 1, key=lambda span: span.start)
    exchanges = list(dict.fromkeys(span.exchange for span in spans[first:last]))
    if not exchanges:
        text = "data that is not decoded" if decoder.failed else "the start of a message"
        return replace(segment, text=text, setup=connection.is_between_peers)
    shown = [each for each in exchanges if not each.setup] or exchanges
    if segment.to_server:
        name, texts = shown[0].name, [each.text for each in shown]
    elif all(span.aside for span in spans[first:last]):
        name, texts = _name_reply(shown[0]), ["no result yet"]
    else:
        name, texts = _name_reply(shown[0]), [_describe_reply(each) for each in shown]
    if len(texts) > _SHOWN_EXCHANGES:
        texts[_SHOWN_EXCHANGES:] = [f"\u2026 {len(texts) - _SHOWN_EXCHANGES:,} more"]
    text = abbreviate("; ".join(texts))
    if spans[first].start < segment.sequence or spans[last - 1].end > end:
        text += " (in part)"
    return replace(segment, name=name, text=text, setup=shown[0].setup)


def _name_reply(exchange: Exchange) -> str:
    if exchange.error and not exchange.setup:
        return "error"
    return exchange.name if exchange.kind == "push" else f"{exchange.name} reply"


def _describe_reply(exchange: Exchange) -> str:
    text = exchange.result or "ok"
    if exchange.result is None:
        text = "the start of a reply"
    if exchange.suspensions:
        text += f" ({describe_suspension(exchange)})"
    if exchange.wait is not None:
        text += f" ({describe_wait(exchange.wait)})"
    return text
