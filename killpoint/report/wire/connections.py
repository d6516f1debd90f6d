"""Reassemble a trace's connections to servers, and find when each request and reply was sent and delivered.

TCP sends the bytes of a stream in order, so the decoders read the first send of each segment.  Deliveries may be lost, repeated or out of
order.  A request has arrived once all bytes up to its end are delivered.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence

from ...sim.recording.trace import ServerSegment, TraceEvent
lazy from .exchanges import Decoder, Exchange, Span
lazy from .peers import classify_peer_traffic
lazy from .postgres import PostgresDecoder
lazy from .redis import RedisDecoder
lazy from .redis_peers import BusDecoder

__all__ = ["Connection", "read_connections"]

_DECODERS: dict[str, Callable[[bool], Decoder]] = {
    "postgres": lambda is_pooled: PostgresDecoder(is_pooled=is_pooled),
    "redis": lambda _is_pooled: RedisDecoder(),
    "redis-bus": lambda _is_pooled: BusDecoder(),
}
"""The function that creates a connection's decoder, by the server's `wire_protocol`."""
_IN_FLIGHT = 0.05
"""The seconds for which a reply may travel before it counts as overdue."""


class _Progress:
    """The events at which a prefix of a stream grew."""

    def __init__(self) -> None:
        self.end = 0
        self._ends: list[int] = []
        self._events: list[TraceEvent] = []
        self._ahead: dict[int, int] = {}

    def add(self, segment: ServerSegment, event: TraceEvent) -> bool:
        """Add a segment, and return True if the prefix has grown.  A FIN counts as one byte."""
        if segment.sequence >= self.end:
            self._ahead[segment.sequence] = segment.size or 1
        if self.end not in self._ahead:
            return False
        while self.end in self._ahead:
            self.end += self._ahead.pop(self.end)
        self._ends.append(self.end)
        self._events.append(event)
        return True

    def find(self, end: int) -> TraceEvent | None:
        """Return the event at which the prefix reached `end` bytes, or None if it never did."""
        place = bisect_left(self._ends, end)
        return self._events[place] if place < len(self._events) else None


class Connection:
    """One TCP connection from `host` to `server`.  `first` is its first segment.

    Attributes:
        is_pooled: Whether the server is a pool, which passes statements on.
        deliveries: The deliveries of data to the server.
        suspensions: The events at which noise suspended one of its statements.
        sends: Every send of data, including retransmissions.
        failure: The send at which decoding failed, or None.
        server_death: The event at which the server died after the connection was used, or None.
        attempt: The first send of a SYN, or None once the server has accepted the connection.
        is_refused: Whether the server's host has answered that SYN with a reset.
        is_unanswered: Whether a segment of the handshake was lost.
    """

    def __init__(self, host: str, server: str, first: ServerSegment) -> None:
        self.host = host
        self.server = server
        self.first = first
        self.is_pooled = first.server_kind == "pgbouncer"
        self.decoder = self._create_decoder()
        self.deliveries: list[TraceEvent] = []
        self.suspensions: list[TraceEvent] = []
        self.sends: list[tuple[TraceEvent, ServerSegment]] = []
        self.failure: TraceEvent | None = None
        self.server_death: TraceEvent | None = None
        self.attempt: TraceEvent | None = None
        self.is_refused = self.is_unanswered = False
        self._sent = {True: _Progress(), False: _Progress()}  # by `to_server`
        self._delivered = {True: _Progress(), False: _Progress()}
        self._fin: int | None = None
        self._drops_replies = False

    def _create_decoder(self) -> Decoder:
        return _DECODERS[self.first.protocol](self.is_pooled)

    @property
    def is_between_peers(self) -> bool:
        """True if servers replicate or watch each other over it.  A pool's connection has the statements of users instead."""
        if self.first.protocol == "postgres":
            return bool(self.first.client_kind) and self.decoder.replicates
        return bool(self.first.client_kind)

    @property
    def exchanges(self) -> list[Exchange]:
        """The exchanges, in the order of their first messages."""
        return self.decoder.exchanges

    def send(self, event: TraceEvent, segment: ServerSegment) -> None:
        """Decode a data segment, unless it is a retransmission."""
        self.sends.append((event, segment))
        if self._sent[segment.to_server].add(segment, event):
            self.decoder.feed(segment.data, to_server=segment.to_server)
        if self.decoder.failed and self.failure is None:
            self.failure = event

    def deliver(self, event: TraceEvent, segment: ServerSegment) -> None:
        """Record the delivery of a segment."""
        progress = self._delivered[segment.to_server]
        if segment.kind in ("data", "fin"):
            progress.add(segment, event)
        if not segment.to_server:
            if segment.kind != "rst":
                self.attempt = None
            self.is_refused = self.attempt is not None
            return
        if segment.kind == "data":
            self.deliveries.append(event)
        if segment.kind == "fin":
            self._fin = segment.sequence
        if segment.kind == "rst" or (self._fin is not None and progress.end > self._fin):
            closing = self.decoder.close()
            if closing is not None:
                closing.sent = closing.arrived = event

    def drop(self, segment: ServerSegment) -> None:
        """Record the loss of a segment."""
        self.is_unanswered = self.attempt is not None
        if not segment.to_server:
            self._drops_replies = True

    def assign_times(self, ended: float) -> None:
        """Set the events of each exchange.  Call this after the last segment, with the time of the last event."""
        for span in self.decoder.requests.spans:
            span.exchange.sent = self._sent[True].find(span.end)
            span.exchange.arrived = self._delivered[True].find(span.end)
        for span in self.decoder.replies.spans:
            if not span.aside:
                self._time_reply(span, ended)
        previous: TraceEvent | None = None
        for exchange in self.exchanges:
            if exchange.kind == "close" and not self._reaches_server(exchange):
                exchange.setup = True
            elif exchange.kind == "push" and exchange.replies:
                exchange.started = exchange.replies[0]
            elif exchange.arrived is not None:
                exchange.started = _find_later(exchange.arrived, previous)
                previous = exchange.replies[0] if exchange.replies else previous

    def assign_processes(self) -> None:
        """Set the process of each request.  Call this after `assign_times`.

        The trace names the process only in the last segment of a write, and not at all if TCP has held the write back.
        """
        named = [event for event, segment in self.sends if segment.to_server and "process" in event.detail]
        only = len({event.detail["process"] for event in named}) == 1
        for exchange in self.exchanges if named else ():
            if exchange.sent is None or exchange.kind != "request":
                continue
            place = min(bisect_left(named, exchange.sent.index, key=lambda event: event.index), len(named) - 1)
            event = named[place]
            process = event.detail["process"]
            is_same_write = event.index >= exchange.sent.index and event.time == exchange.sent.time
            if isinstance(process, int) and (only or is_same_write):
                exchange.process = process

    def _reaches_server(self, exchange: Exchange) -> bool:
        return exchange.arrived is not None and (self.server_death is None or exchange.arrived.index < self.server_death.index)

    def _time_reply(self, span: Span, ended: float) -> None:
        exchange = span.exchange
        first, last = self._sent[False].find(span.start + 1), self._sent[False].find(span.end)
        assert first is not None
        assert last is not None
        exchange.replies = exchange.replies[0] if exchange.replies else first, last
        overdue = self._drops_replies or ended - last.time > _IN_FLIGHT
        exchange.reply_lost = overdue and self._delivered[False].end < span.end


def _find_later(event: TraceEvent, other: TraceEvent | None) -> TraceEvent:
    return other if other is not None and other.time > event.time else event


def read_connections(events: Sequence[TraceEvent]) -> list[Connection]:
    """Decode the connections to servers, in the order in which they were opened.  Cost: one pass over the events and their data."""
    connections: list[Connection] = []
    current: dict[tuple[str, int, str], Connection] = {}
    by_send: dict[int | None, Connection] = {}
    hosts: dict[str, str] = {}  # by IP address
    by_address: dict[tuple[str, int, str], Connection] = {}  # hosts on a shared localhost have the same address
    for event in events:
        if event.kind in ("kill", "power-loss", "crash", "exit"):
            _record_death(current.values(), event)
        if event.kind == "suspend":
            _record_suspension(by_address, event)
        segment = event.detail.get("segment")
        if not isinstance(segment, ServerSegment) or segment.protocol not in _DECODERS:
            continue
        if event.kind == "deliver" and event.cause in by_send:
            by_send[event.cause].deliver(event, segment)
        if event.kind == "drop" and event.cause in by_send:
            by_send[event.cause].drop(segment)
        if event.kind != "send":
            continue
        sender, receiver = str(event.host), str(event.detail["to"])
        key = (sender, segment.source, receiver) if segment.to_server else (receiver, segment.target, sender)
        # A host may use a port again, above all after a restart.
        if key not in current or (segment.kind == "syn" and (current[key].sends or current[key].is_refused)):
            current[key] = Connection(key[0], key[2], segment)
            current[key].attempt = event if segment.kind == "syn" else None
            hosts[segment.client_address] = key[0]
            by_address[segment.client_address, key[1], key[2]] = current[key]
            connections.append(current[key])
        by_send[event.index] = current[key]
        if segment.kind == "data":
            current[key].send(event, segment)
    for connection in connections:
        connection.assign_times(events[-1].time)
        connection.assign_processes()
        classify_peer_traffic(connection.exchanges, connection.first, hosts, is_between_peers=connection.is_between_peers)
    _name_clients(connections)
    return connections


def _record_death(connections: Iterable[Connection], event: TraceEvent) -> None:
    for connection in connections:
        if connection.server == event.host and connection.sends and connection.server_death is None:
            connection.server_death = event


def _record_suspension(by_address: Mapping[tuple[str, int, str], Connection], event: TraceEvent) -> None:
    port = event.detail["port"]
    assert isinstance(port, int)
    connection = by_address.get((str(event.detail["client"]), port, str(event.host)))
    if connection is not None:
        connection.suspensions.append(event)


def _name_clients(connections: Sequence[Connection]) -> None:
    """Name each connection after its host, with a number if the host has several connections with statements to that server."""
    used = [each for each in connections if not all(exchange.setup or exchange.internal for exchange in each.exchanges)]
    totals = Counter((each.host, each.server) for each in used)
    numbers: Counter[tuple[str, str]] = Counter()
    names = {}
    for connection in used:
        link = connection.host, connection.server
        numbers[link] += 1
        if totals[link] > 1:
            names[connection] = f"{connection.host}#{numbers[link]}"
    for connection in connections:
        for exchange in connection.exchanges:
            exchange.client = names.get(connection, connection.host)
