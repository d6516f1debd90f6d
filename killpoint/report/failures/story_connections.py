"""Follow the TCP connections of a trace, and describe those on which something went wrong.

A connection is *troubled* if it was refused, reset, dropped or timed out, if data on it was lost, or if a request on it got no reply.  Its
rows say when it was opened, what happened, how it ended, and how the host that had opened it tried again.  Connections are numbered for
each client and server port.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Literal, NamedTuple

from ...sim.recording.trace import ServerSegment, TracedEnding, TracedSegment, TraceEvent
from ..formatting import CONNECTION_FAULTS, duration, format_count, seconds, short, value_text
from ..segments import label_segment, segment_of
from .story import StoryRow
lazy from ..payloads import read_payload

__all__ = ["ConnectionRow", "describe_connections", "describe_message", "drop_wake_ups"]

_SHORTEST_WAIT = 0.05
"""The seconds after which a request without a reply counts as unanswered."""
_LOSSES = {
    "apart": "is cut because the twin is apart",
    "connection-drop": "was dropped silently",
    "connection-reset": "is reset",
    "cut": "is cut by a partition",
    "dead": "leads to a host without power",
}
"""The state of a connection, by the reason for which its segment was dropped."""

_Topic = Literal["opened", "refused", "lost", "closed", "failed", "silent", "reopened", "resent"]


class ConnectionRow(NamedTuple):
    """A row about a connection.  `data` is the start of the bytes that it concerns."""

    topic: _Topic
    row: StoryRow
    data: bytes = b""


@dataclass(eq=False)
class _Write:
    """A segment with data, without its retransmissions.  `fate` is its first delivery, or else its last drop.  `events` has all of them."""

    send: TraceEvent
    segment: TracedSegment
    fate: TraceEvent | None = None
    is_discarded: bool = False
    events: list[int] = field(default_factory=list)

    @property
    def is_dropped(self) -> bool:
        return self.fate is not None and self.fate.kind == "drop"


@dataclass(eq=False)
class _End:
    """One side of a connection.

    Attributes:
        name: The connection as this host sees it, such as `connection 2 to db:5432`.
        closed: The FIN or the reset with which this host ended the connection.
        gone: The first event after which this end may be unable to take data.
        heard: The last delivery of data.
    """

    host: str
    name: str
    writes: dict[int, _Write] = field(default_factory=dict)
    closed: TraceEvent | None = None
    gone: TraceEvent | None = None
    heard: TraceEvent | None = None
    ending: TracedEnding | None = None

    def list_unanswered(self) -> list[_Write]:
        return [write for write in self.writes.values() if self.heard is None or write.send.index > self.heard.index]


@dataclass(eq=False)
class _Connection:
    """`answer` is the kind of the segment that has answered the SYN `opened`."""

    opened: TraceEvent
    client: _End
    server: _End
    answer: str = ""
    fault: TraceEvent | None = None


class _Reader:
    def __init__(self, trace: Sequence[TraceEvent]) -> None:
        self.series: defaultdict[tuple[str, str], list[_Connection]] = defaultdict(list)
        """The connections of each client to each server port."""
        self._routes: dict[tuple[object, ...], tuple[_Connection, _End]] = {}
        self._sends: dict[int | None, tuple[_Connection, _End, _Write | None]] = {}
        self._refusable: tuple[int, _End, _Write] | None = None
        for event in trace:
            self._feed(event)

    def _feed(self, event: TraceEvent) -> None:
        detail, segment = event.detail, segment_of(event.detail)
        if event.kind == "send" and segment is not None:
            self._send(event, segment)
        elif event.kind in ("deliver", "drop") and segment is not None and event.cause in self._sends:
            self._arrive(event, segment)
        elif event.kind == "power-loss":
            for _, end in self._routes.values():
                if end.host == event.host:
                    end.gone = end.gone or event
        elif event.kind in CONNECTION_FAULTS and (
            found := self._routes.get((event.host, detail["from_port"], detail["port"], detail["peer"]))
        ):
            connection = found[0]
            connection.fault = event
            if event.kind == "connection-reset":
                for end in [connection.client] if detail["half_open"] else [connection.client, connection.server]:
                    end.gone = end.gone or event

    def _send(self, event: TraceEvent, segment: TracedSegment) -> None:
        host, peer = str(event.host), str(event.detail["to"])
        route = host, segment.source, segment.target, peer
        if segment.kind == "syn" and (route not in self._routes or self._routes[route][0].answer):
            address = f"{peer}:{segment.target}"
            series = self.series[host, address]
            name = f"connection {1 + sum(each.answer != 'rst' for each in series)}"
            series.append(_Connection(event, _End(host, f"{name} to {address}"), _End(peer, f"{name} from {host}")))
            self._routes[route], self._routes[route[::-1]] = (series[-1], series[-1].client), (series[-1], series[-1].server)
        if route not in self._routes or segment.kind in ("datagram", "unreachable"):
            return
        connection, end = self._routes[route]
        write = None
        if segment.kind == "data":
            write = end.writes.setdefault(_identify_write(end, event, segment), _Write(event, segment))
        elif segment.kind in ("fin", "rst") and end.gone is None:
            end.closed = end.gone = event
        elif segment.kind == "rst" and self._refusable is not None and self._refusable[:2] == (event.index - 1, end):
            self._refusable[2].is_discarded = True
        if isinstance(ending := event.detail.get("ending"), TracedEnding):
            end.ending = ending
        self._sends[event.index] = connection, end, write

    def _arrive(self, event: TraceEvent, segment: TracedSegment) -> None:
        connection, sender, write = self._sends[event.cause]
        receiver = connection.server if sender is connection.client else connection.client
        is_new = write is not None and (write.fate is None or write.is_dropped)
        if write is not None and is_new:
            write.fate = event
            write.events.append(event.index)
        if event.kind == "drop":
            return
        if segment.kind in ("syn-ack", "rst") and receiver is connection.client:
            connection.answer = connection.answer or segment.kind
        if segment.kind == "rst":
            receiver.gone = receiver.gone or event
        elif write is not None and is_new and receiver.gone is None:
            receiver.heard = event
        elif write is not None and is_new:  # after a half-close it is still read, so only a reset shows that it was not
            self._refusable = event.index, receiver, write


def _identify_write(end: _End, send: TraceEvent, segment: TracedSegment) -> int:
    """Return a key that a retransmission shares.  Encrypted data has no offset, so it is taken to repeat the first dropped write."""
    if not segment.encrypted:
        return segment.sequence
    return next((key for key, write in end.writes.items() if write.is_dropped and write.segment.encrypted), -send.index)


def describe_connections(trace: Sequence[TraceEvent]) -> Iterator[list[ConnectionRow]]:
    """Yield the rows of each troubled connection, and of each series of refused ones."""
    for (_, address), series in _Reader(trace).series.items():
        has_replies = any(each.server.writes for each in series)
        for place, connection in enumerate(series):
            if connection.answer == "rst" and place and series[place - 1].answer == "rst":
                continue
            if connection.answer == "syn-ack":
                rows = _describe_trouble(connection, trace[-1], has_replies=has_replies)
            else:
                rows = _describe_attempts(series[place:], address, trace[-1])
            if rows:
                yield [*rows, *_describe_retry(connection, series)]


def _make_row(topic: _Topic, event: TraceEvent, text: str, data: bytes = b"", later: Sequence[int] = ()) -> ConnectionRow:
    row = StoryRow(event.time, event.index, str(event.host), "connection", text=text, events=(event.index, *later))
    return ConnectionRow(topic, row, data)


def _describe_attempts(series: Sequence[_Connection], address: str, last: TraceEvent) -> list[ConnectionRow]:
    """Describe the first connection of `series`, which was not opened."""
    first = series[0].opened
    refused = list(takewhile(lambda each: each.answer == "rst", series))
    if len(refused) > 1:
        return [_make_row("refused", first, f"is refused by {address}, {len(refused)} times until {seconds(refused[-1].opened.time)}")]
    if refused:
        return [_make_row("refused", first, f"is refused by {address}")]
    if last.time - first.time < _SHORTEST_WAIT:
        return []
    return [_make_row("refused", first, f"connects to {address}, and gets no answer")]


def _describe_trouble(connection: _Connection, last: TraceEvent, *, has_replies: bool) -> list[ConnectionRow]:
    """Describe a connection that was opened, or return no rows if nothing went wrong.  Some protocols never have replies."""
    client, server = connection.client, connection.server
    rows = [*_describe_losses(client, server), *_describe_losses(server, client), *_describe_failure(client), *_describe_failure(server)]
    requests = client.list_unanswered() if has_replies else []
    is_abandoned = server.gone is not None and (client.gone is None or server.gone.index < client.gone.index)
    waited = (client.gone or last).time - requests[-1].send.time if requests else 0.0
    is_unanswered = (
        bool(requests) and (is_abandoned or waited >= _SHORTEST_WAIT) and (client.gone is None or not _is_answered_later(server, client))
    )
    is_unaware = client.gone is None and client.ending is None and server.closed is None
    is_silent = is_unaware and (is_unanswered or is_abandoned or connection.fault is not None)
    is_reset = any(end.closed is not None and _is_reset(end.closed) for end in (client, server))
    if not (rows or is_unanswered or is_silent or is_reset or connection.fault):
        return []
    if is_silent:
        quiet = duration(last.time - (client.heard or connection.opened).time)
        text = f"still has {client.name} open, and has received nothing on it for {quiet}"
        rows.append(ConnectionRow("silent", StoryRow(last.time, last.index - 1, client.host, "connection", text=text)))
    closers = [(end, end.closed) for end in (client, server) if end.closed is not None]
    for end, closed in sorted(closers, key=lambda entry: entry[1].index):
        text = f"{'resets' if _is_reset(closed) else 'closes'} {end.name}"
        if end.ending is not None and not end.ending.error:
            unread = "unread data" if end.ending.unread is None else format_count(end.ending.unread, "unread byte")
            text += f", and discards {unread}"
        elif is_unanswered and end is client:
            text += f" after {duration(waited)} without a reply"
        elif is_unanswered and requests[-1].send.index < closed.index and is_abandoned:
            text += " without a reply"
        elif closed is not min((each for _, each in closers), key=lambda each: each.index):
            continue  # it only follows its peer
        rows.append(_make_row("closed", closed, text, b"".join(write.segment.data for write in client.list_unanswered()[-1:])))
    return [_make_row("opened", connection.opened, f"opens {client.name}"), *rows]


def _is_answered_later(server: _End, client: _End) -> bool:
    """Return True if a client has only closed its sending half, and has then received its reply."""
    assert client.gone is not None
    taken = [write.fate for write in server.writes.values() if write.fate is not None and not (write.is_dropped or write.is_discarded)]
    return any(delivery.index > client.gone.index for delivery in taken)


def _is_reset(send: TraceEvent) -> bool:
    segment = segment_of(send.detail)
    return segment is not None and segment.kind == "rst"


def _describe_losses(end: _End, peer: _End) -> Iterator[ConnectionRow]:
    for write in end.writes.values():
        if write.fate is not None and write.is_dropped:
            fate = f"which {_LOSSES.get(str(write.fate.detail['why']), 'loses it')}; it does not arrive"
        elif write.is_discarded and peer.gone is not None:
            verb = "closed" if peer.closed is not None else "lost"
            when = "before the data arrived" if peer.gone.time > write.send.time else f"at {seconds(peer.gone.time)}"
            fate = f"which {peer.host} {verb} {when}; the data is discarded with a reset"
        else:
            continue
        text = f"writes {describe_message(write.send, 40)} to {end.name}, {fate}"
        yield _make_row("lost", write.send, text, write.segment.data, write.events)


def _describe_failure(end: _End) -> Iterator[ConnectionRow]:
    ending = end.ending
    if ending is not None and ending.error:
        text = f"{end.name} {'times out' if ending.error == 'ETIMEDOUT' else 'is reset after a probe'} ({ending.error})"
        yield ConnectionRow("failed", StoryRow(ending.time, ending.index, end.host, "connection", text=text))


def _describe_retry(troubled: _Connection, series: Sequence[_Connection]) -> Iterator[ConnectionRow]:
    """Yield the first repetition of the client's last write on another connection, or else the next connection that it opened."""
    last = next(reversed(troubled.client.writes.values()), None)
    since = troubled.opened.index if last is None else last.send.index
    others = [each for each in series if each is not troubled and each.answer == "syn-ack"]
    if last is not None and last.segment.data:
        repeats = [(write, each) for each in others for write in each.client.writes.values() if write.segment.data == last.segment.data]
        repeats = [(write, each) for write, each in repeats if write.send.index > since]
        if repeats and last in troubled.client.list_unanswered():
            write, other = min(repeats, key=lambda entry: entry[0].send.index)
            new = "the new " if other.opened.index > since else ""
            text = f"writes {describe_message(write.send, 40)} again, to {new}{other.client.name}"
            yield _make_row("resent", write.send, text, write.segment.data)
            return
    if following := next((each for each in others if each.opened.index > since), None):
        yield _make_row("reopened", following.opened, f"opens {following.client.name}")


def describe_message(event: TraceEvent, limit: int = 80) -> str:
    """Return the content of a send, a delivery or a drop."""
    segment = segment_of(event.detail)
    if isinstance(segment, ServerSegment) and segment.data:
        return "request" if segment.to_server else "reply"
    if segment is not None and segment.data and read_payload(segment.data).is_cut_dump:
        return format_count(segment.size, "byte")  # a hex dump would fill the row
    return short(value_text(event.detail.get("body")) if segment is None else label_segment(segment).text, limit)


def drop_wake_ups(trace: Sequence[TraceEvent]) -> list[TraceEvent]:
    """Leave out the sockets on which a host sends itself nothing but single bytes.  A library interrupts its own `select` with them."""
    sockets: dict[int, tuple[object, ...]] = {}
    sizes: defaultdict[tuple[object, ...], set[int]] = defaultdict(set)
    for event in trace:
        segment = segment_of(event.detail)
        if segment is not None and event.detail.get("to", event.detail.get("sender")) == event.host:
            sockets[event.index] = event.host, *sorted((segment.source, segment.target))
            sizes[sockets[event.index]].add(segment.size)
    return [event for event in trace if event.index not in sockets or max(sizes[sockets[event.index]]) != 1]
