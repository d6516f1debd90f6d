"""Read the messages of a trace as rows: what was sent, and what became of it.

The segments that a connection sends at one instant form one row.  A retransmission only changes the state of its row.
"""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from operator import itemgetter

from ...properties._secrets.masking import LONGEST_SECRET, mask, mask_bytes
from ...properties.rendering import render
from ...sim.recording.trace import ServerSegment, TracedEnding, TracedSegment, TraceEvent
from ..formatting import CONNECTION_FAULTS, connection_fault_text, describe_loss, format_count
from ..payloads import read_payload, strip_interim
from ..segments import label_segment, segment_of
from ..wire.connections import Connection, read_connections
from ..wire.http import read_http_body
from ..wire.text import HIDDEN
from .rows import TrafficRow

__all__ = ["Burst", "find_bursts_to_record", "read_sends", "read_traffic"]

Burst = tuple[float, str, str]
"""The time, sender and receiver of segments."""

_KINDS = {"syn": "open", "syn-ack": "accept", "fin": "close", "rst": "reset"}
_HTTP = re.compile(rb"(?:[A-Z]+ \S+ )?HTTP/1\.[01]")
_REDIS_LOGIN = re.compile(rb"(?im)^AUTH(?:\r\n\$| )")
_START_OF_LABEL = re.compile(rb"\*\*\*[0-9a-f]{0,3}\Z")
_WITHHELD = " (the bytes are not shown, because they may hold a secret)"
_LONGEST = 400
"""The most characters of a text that is not asked for in full."""


@dataclass
class _Stream:
    """One direction of a connection.  `sends` has the offset and the event of each segment."""

    number: int
    size: int = 0
    sends: list[tuple[int, TraceEvent]] = field(default_factory=list)
    fates: dict[tuple[str, int], list[TraceEvent]] = field(default_factory=dict)


@dataclass
class _Message:
    """A row before it is decoded.  `fates` has the deliveries and drops of each segment, and `end` is an offset in `stream`."""

    row: TrafficRow
    send: TraceEvent | None = None
    fates: list[list[TraceEvent]] = field(default_factory=list)
    stream: _Stream | None = None
    end: int = 0
    indices: list[int] = field(default_factory=list)

    def __post_init__(self) -> None:
        if self.send is not None:
            self.indices.append(self.send.index)

    def find_context(self) -> tuple[int, list[TraceEvent]]:
        """Return the sends of the message's bytes and of the neighbours that masking needs, after the offset of the first."""
        if self.send is None:
            return 0, []
        if self.stream is None or not self.row.size:
            return 0, [self.send]
        sends = self.stream.sends
        first = bisect_right(sends, max(self.end - self.row.size - LONGEST_SECRET, 0), key=itemgetter(0)) - 1
        last = bisect_left(sends, self.end + LONGEST_SECRET, key=itemgetter(0))
        return sends[first][0], [send for _, send in sends[first:last]]


def find_bursts_to_record(events: Sequence[TraceEvent], covers: Callable[[TrafficRow], bool], limit: int) -> set[Burst]:
    """Return the bursts whose bytes `read_traffic` needs, or an empty set if `events` has all of those bytes."""
    sends = [send for message in _list_messages(events, covers)[: limit or None] for send in message.find_context()[1]]
    if not any(map(_is_cut, sends)):
        return set()
    return {(send.time, str(send.host), str(send.detail["to"])) for send in sends}


def read_traffic(
    events: Sequence[TraceEvent], covers: Callable[[TrafficRow], bool], limit: int, *, full: bool
) -> tuple[list[TrafficRow], int]:
    """Return the first `limit` rows that `covers` accepts, or all for 0, and the number of the others."""
    messages = _list_messages(events, covers)
    servers = {send.index: connection for connection in read_connections(events) for send, _ in connection.sends}
    rows = []
    for message in messages[: limit or None]:
        row = message.row
        if message.send is not None:
            _describe_fate(row, message.fates)
            _decode(message, message.send, servers.get(message.send.index), full=full)
        if not full and len(row.text) > _LONGEST:
            row.text = row.text[:_LONGEST] + "\u2026"
        rows.append(row)
    return rows, len(messages) - len(rows)


def read_sends(events: Sequence[TraceEvent]) -> Callable[[int], TrafficRow | None]:
    """Return a function that decodes the row of a send, given its index.  It returns None for a retransmission."""
    messages = {index: message for message in _list_messages(events, lambda _row: True) for index in message.indices}
    servers = {send.index: connection for connection in read_connections(events) for send, _ in connection.sends}

    def decode(index: int) -> TrafficRow | None:
        message = messages.get(index)
        if message is None or message.send is None:
            return None
        if not message.row.state:
            _describe_fate(message.row, message.fates)
            _decode(message, message.send, servers.get(message.send.index), full=False)
        return message.row

    return decode


def _list_messages(events: Sequence[TraceEvent], covers: Callable[[TrafficRow], bool]) -> list[_Message]:
    reader = _Reader()
    for event in events:
        reader.add(event)
    return sorted((each for each in reader.messages if covers(each.row)), key=lambda each: each.row.time)


def _is_cut(send: TraceEvent) -> bool:
    segment = segment_of(send.detail)
    return segment is not None and len(segment.data) < segment.size


class _Reader:
    """Groups events into messages, and numbers the connections of the whole run."""

    def __init__(self) -> None:
        self.messages: list[_Message] = []
        self._fates: dict[int | None, list[TraceEvent]] = {}
        self._streams: dict[tuple[object, ...], _Stream] = {}
        self._latest: dict[int, _Message] = {}
        self._connections = 0

    def add(self, event: TraceEvent) -> None:
        host, detail = str(event.host), event.detail
        if event.kind == "send":
            self._add_send(event)
        elif event.kind in ("deliver", "drop") and event.cause in self._fates:
            self._fates[event.cause].append(event)
        elif event.kind in ("deliver", "drop") and segment_of(detail) is None:  # `world.tell` has no send
            self.messages.append(_Message(TrafficRow(event.time, str(detail["sender"]), host, "message"), event, [[event]]))
        elif event.kind in CONNECTION_FAULTS:
            row = TrafficRow(event.time, host, str(detail["peer"]), "fault", connection_fault_text(event))
            if stream := self._streams.get((host, detail.get("from_port"), row.receiver, detail.get("port"))):
                row.connection = stream.number
            self.messages.append(_Message(row))
        elif event.kind in ("kill", "power-loss", "crash", "exit", "restart", "pause", "resume"):
            self.messages.append(_Message(TrafficRow(event.time, host, "", event.kind)))
        if "rejection" in detail:
            self.messages.append(_Message(self._describe_rejection(event)))

    def _describe_rejection(self, event: TraceEvent) -> TrafficRow:
        detail, segment = event.detail, segment_of(event.detail)
        assert segment is not None
        peer, host = str(detail.get("sender", event.host)), str(detail.get("to", event.host))
        stream = self._streams[peer, segment.source, host, segment.target]
        return TrafficRow(event.time, host, peer, "end", mask(str(detail["rejection"])), connection=stream.number)

    def _add_send(self, event: TraceEvent) -> None:
        segment = segment_of(event.detail)
        kind = "message" if segment is None else _KINDS.get(segment.kind, segment.kind)
        row = TrafficRow(event.time, str(event.host), str(event.detail["to"]), kind)
        fate = self._fates[event.index] = []
        if segment is None or kind in ("datagram", "unreachable"):
            self.messages.append(_Message(row, event, [fate]))
            return
        stream = self._find_stream(row, segment)
        row.connection = stream.number
        if kind != "reset" and not segment.encrypted:  # the trace has no offsets of TLS
            self._fates[event.index] = stream.fates.setdefault((kind, segment.sequence), fate)
        if kind != "ack" and self._fates[event.index] is fate:
            stream.sends.append((stream.size, event))
            stream.size += segment.size
            row.size = segment.size or None
            self._add_segment(_Message(row, event, [fate], stream, stream.size), stream.number)
        ending = event.detail.get("ending")
        if isinstance(ending, TracedEnding):
            unread = "data" if ending.unread is None else format_count(ending.unread, "byte")
            text = f"{ending.error or 'closed'}, with {unread} unread"
            self.messages.append(_Message(TrafficRow(ending.time, row.sender, row.receiver, "end", text, connection=stream.number)))

    def _find_stream(self, row: TrafficRow, segment: TracedSegment) -> _Stream:
        forward = row.sender, segment.source, row.receiver, segment.target
        back = row.receiver, segment.target, row.sender, segment.source
        is_new = forward not in self._streams
        if not is_new and row.kind == "open":  # a host may use a port again, above all after a restart
            stream = self._streams[forward]
            is_new = len(stream.fates) > 1 or self._latest[stream.number].row.kind not in ("open", "accept")
        if is_new:
            self._connections += 1
            self._streams[forward], self._streams[back] = _Stream(self._connections), _Stream(self._connections)
        return self._streams[forward]

    def _add_segment(self, message: _Message, connection: int) -> None:
        latest, row = self._latest.get(connection), message.row
        continues = latest is not None and latest.stream is message.stream and latest.row.time == row.time
        if latest is not None and continues and latest.row.size and row.size:
            latest.row.size += row.size
            latest.fates += message.fates
            latest.indices += message.indices
            latest.end = message.end
        else:
            self._latest[connection] = message
            self.messages.append(message)


def _describe_fate(row: TrafficRow, fates: Sequence[Sequence[TraceEvent]]) -> None:
    """Set the state and the fate of a message, and the time at which all of it had reached the receiver's host."""
    arrivals = [[event.time for event in fate if event.kind == "deliver"] for fate in fates]
    codes = list(dict.fromkeys(str(event.detail["why"]) for fate in fates for event in fate if event.kind == "drop"))
    copies = min(map(len, arrivals))
    if copies:
        row.arrived = max(times[0] for times in arrivals)
        start = "delivered" if copies == 1 else f"delivered {copies} times"
        start += ", a copy " if codes else ""
    else:
        start = "partly " if any(arrivals) else ""
        start += "" if codes else "in flight"
    row.state = row.fate = start
    if codes:
        row.state += describe_loss(codes, is_worded=False)
        row.fate += describe_loss(codes)


def _decode(message: _Message, send: TraceEvent, server: Connection | None, *, full: bool) -> None:
    """Set the masked text of a message's row, and with `full` its masked bytes."""
    row, segment = message.row, segment_of(send.detail)
    if segment is None:
        row.text = mask(render(send.detail.get("body"), full=full))
        return
    if row.kind not in ("data", "datagram"):
        row.text = f"port {segment.source} to {segment.target}"
        return
    if segment.encrypted:
        row.text = label_segment(segment).text
        return
    row.size = row.size or segment.size
    offset, context = message.find_context()
    if any(map(_is_cut, context)):  # half of a secret would not be masked
        row.text = "the bytes were not recorded, because two replays differed"
        return
    data, masked = segment.data, mask_bytes(segment.data)
    if message.stream is not None:
        stream = b"".join(part.data for each in context if (part := segment_of(each.detail)))
        end = message.end - offset
        data = stream[end - row.size : end]
        masked = _mask_part(stream, end - row.size, end)
    if server is not None and isinstance(segment, ServerSegment):
        row.text, is_secret = _describe_exchanges(server, segment, row.size)
        is_secret = is_secret or b"password" in data.lower()  # the decoders shorten long results before they look for one
    elif _REDIS_LOGIN.search(data):
        row.text, is_secret = f"AUTH {HIDDEN}", True
    else:
        # A label would break a binary format, so the original is decoded unless a secret crosses its ends.
        row.text = mask(_describe_data(data if masked == mask_bytes(data) else masked))
        is_secret = row.text.count(HIDDEN) > masked.count(HIDDEN.encode())
    if full and is_secret:
        row.text += _WITHHELD
    elif full:
        row.data = masked


def _mask_part(stream: bytes, start: int, end: int) -> bytes:
    """Mask a part of a stream.  A secret may cross its ends, or follow a name that was sent earlier."""
    before, after = stream[max(start - LONGEST_SECRET, 0) : start], stream[end : end + LONGEST_SECRET]
    masked = mask_bytes(before + stream[start:end] + after)
    earlier = _find_common_start(masked, mask_bytes(before))
    masked = masked.removeprefix(_START_OF_LABEL.sub(b"", earlier))
    later = _find_common_start(masked[::-1], mask_bytes(after)[::-1])
    return mask_bytes(masked.removesuffix(later[::-1]))


def _find_common_start(first: bytes, second: bytes) -> bytes:
    differences = (place for place, (one, other) in enumerate(zip(first, second, strict=False)) if one != other)
    return first[: next(differences, len(second))]


def _describe_data(data: bytes) -> str:
    payload = read_payload(data)
    if payload.is_cut_dump:  # the start of binary data is mostly a header, and the text inside it says more
        return render(data)
    if not _HTTP.match(data):
        return payload.text
    return f"{payload.text}  {read_http_body(strip_interim(data) or data)}".rstrip()


def _describe_exchanges(server: Connection, first: ServerSegment, size: int) -> tuple[str, bool]:
    """Return the statements or results in `size` bytes from the start of a segment, and whether those bytes may hold a password."""
    spans = server.decoder.requests.spans if first.to_server else server.decoder.replies.spans
    end = first.sequence + size
    spans = spans[bisect_right(spans, first.sequence, key=lambda span: span.end) : bisect_left(spans, end, key=lambda span: span.start)]
    exchanges = list(dict.fromkeys(span.exchange for span in spans))
    texts = []
    for exchange in [each for each in exchanges if not each.setup] or exchanges:
        if first.to_server:
            texts.append(exchange.text)
        elif exchange.result is None or all(span.aside for span in spans):
            texts.append("no result yet")
        else:
            texts.append(exchange.result or "ok")
    is_secret = any(each.name == "connect" or HIDDEN in mask(f"{each.text} {each.result} {each.outcome}") for each in exchanges)
    if not spans or spans[-1].end < end:
        texts.append(f"{first.protocol} data that is not decoded")
        is_secret = True
    return mask("; ".join(texts)), is_secret
