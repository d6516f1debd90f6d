"""Label TCP segments and UDP datagrams by their content."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ..properties._secrets.masking import mask_fragment
from ..properties.history import Value
from ..sim.recording.trace import TRACED_BYTES, ServerSegment, TlsControl, TracedSegment, TraceEvent
lazy from .payloads import Payload, read_payload

__all__ = ["SegmentLabel", "carries_data", "is_bare", "label_segment", "read_messages", "segment_of"]

_WITH_DATA = ("data", "datagram")


class SegmentLabel(NamedTuple):
    """The content of a segment, such as `GET /x` or `accept(slot=1)`, and its route, such as `ports 32768 > 80, 41 bytes`."""

    text: str
    route: str


def segment_of(detail: Mapping[str, Value]) -> TracedSegment | None:
    """Return the segment in the details of a send, delivery or drop, or None for a message of `host.send`."""
    segment = detail.get("segment")
    return segment if isinstance(segment, TracedSegment) else None


def is_bare(segment: TracedSegment) -> bool:
    """Return True for a segment that opens, closes or refuses a connection, and carries no data."""
    return segment.kind not in _WITH_DATA or isinstance(segment, TlsControl)


def carries_data(event: TraceEvent) -> bool:
    """Return False if the event sends, delivers or drops a bare segment."""
    segment = segment_of(event.detail)
    return segment is None or not is_bare(segment)


def label_segment(segment: TracedSegment) -> SegmentLabel:
    """Return the label of a segment.  Its text may hold any character."""
    route = f"ports {segment.source} > {segment.target}"
    if segment.size:
        route += f", {segment.size} byte{'' if segment.size == 1 else 's'}"
    return SegmentLabel(mask_fragment(_read(segment, segment.data).text), route)


def _read(segment: TracedSegment, data: bytes) -> Payload:
    if isinstance(segment, TlsControl):
        return Payload("TLS", "TLS control data", (), complete=True)
    if is_bare(segment):
        return Payload(segment.kind, segment.kind, (), complete=True)
    if segment.encrypted:
        return Payload("encrypted", "encrypted data", (), complete=True)
    if isinstance(segment, ServerSegment):  # its bytes may hold a password, so they are never shown
        return Payload(segment.name, segment.text or f"{segment.protocol} data", (("", segment.text),), complete=True)
    if not data:
        return Payload("", "empty datagram", (), complete=True)
    return read_payload(data)


def read_messages(events: Sequence[TraceEvent]) -> dict[int, tuple[int, Payload]]:
    """For the position of each sent segment, return the position at which its message starts, and the meaning of that message.

    A message may take several TCP segments, such as a header and a body.  A segment continues an incomplete message of its stream if it
    is sent at the same instant, or if it completes that message.
    """
    starts: dict[int, int] = {}
    messages: dict[int, tuple[TracedSegment, bytes]] = {}
    unfinished: dict[tuple[object, ...], int] = {}
    for place, event in enumerate(events):
        segment = segment_of(event.detail) if event.kind == "send" else None
        if segment is None:
            continue
        stream = event.host, event.detail["to"], segment.kind, segment.source, segment.target
        start = unfinished.pop((*stream, segment.sequence), place)
        _, before = messages.get(start, (segment, b""))
        data = (before + segment.data)[:TRACED_BYTES]
        if events[start].time != event.time and not _read(segment, data).complete:
            start, data = place, segment.data
        starts[place] = start
        messages[start] = segment, data
        if segment.kind == "data" and not _read(segment, data).complete:
            unfinished[*stream, segment.sequence + segment.size] = start
    return {place: (start, _read(*messages[start])) for place, start in starts.items()}
