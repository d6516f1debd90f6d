"""Read the transfers of a table from its trace: what was sent, and what became of it.

The segments that a connection sends at one instant form one transfer.  A retransmission only adds to its fates.
"""

from dataclasses import dataclass, field
from math import inf

from ....properties._secrets.masking import mask
from ....report.formatting import CONNECTION_FAULTS, connection_fault_text, format_count
from ....report.segments import segment_of
from ....sim.recording.trace import TracedEnding, TracedSegment, TraceEvent
from .events import Event, Table

__all__ = ["Stream", "Transfer", "list_transfers"]

_KINDS = {"syn": "open", "syn-ack": "accept", "fin": "close", "rst": "reset"}
_HOST_EVENTS = ("kill", "power-loss", "crash", "exit", "restart", "pause", "resume")


@dataclass
class Stream:
    """One direction of a connection.  `sends` has the offset and the event of each segment."""

    number: int
    size: int = 0
    sends: list[tuple[int, TraceEvent]] = field(default_factory=list)
    fates: dict[tuple[str, int], list[TraceEvent]] = field(default_factory=dict)


@dataclass(eq=False, slots=True)
class Transfer(Event):
    """A message, a datagram or some segments that `host` has sent.  Without `sends`, it is an event of a connection or a host.

    Attributes:
        text: The description of such an event.
        sends: The trace event of each segment.
        fates: The deliveries and drops of each segment.
        end: The offset in `stream` after its last byte.
    """

    kind: str
    receiver: str = ""
    text: str = ""
    connection: int | None = None
    size: int | None = None
    sends: list[TraceEvent] = field(default_factory=list)
    fates: list[list[TraceEvent]] = field(default_factory=list)
    stream: Stream | None = None
    end: int = 0


def list_transfers(table: Table, end: float = inf) -> list[Transfer]:
    """Return the transfers up to the trace event `end`, in the order of time."""
    reader = _Reader(table)
    for event in table.list_trace(end):
        reader.add(event)
    return sorted(reader.transfers, key=lambda transfer: transfer.time)


class _Reader:
    """Groups events into transfers, and numbers the connections of the whole run."""

    def __init__(self, table: Table) -> None:
        self.transfers: list[Transfer] = []
        self._messages = table.messages
        self._fates: dict[int | None, list[TraceEvent]] = {}
        self._streams: dict[tuple[object, ...], Stream] = {}
        self._latest: dict[int, Transfer] = {}
        self._connections = 0

    def add(self, event: TraceEvent) -> None:
        host, detail = str(event.host), event.detail
        if event.kind == "send":
            self._add_send(event)
        elif event.kind in ("deliver", "drop") and event.cause in self._fates:
            self._fates[event.cause].append(event)
        elif event.kind in ("deliver", "drop") and segment_of(detail) is None:  # `world.tell` has no send
            self.transfers.append(self._start(event, "message", str(detail["sender"]), host, [event]))
        elif event.kind in CONNECTION_FAULTS:
            fault = self._start(event, "fault", host, str(detail["peer"]))
            fault.text = connection_fault_text(event)
            if stream := self._streams.get((host, detail.get("from_port"), fault.receiver, detail.get("port"))):
                fault.connection = stream.number
            self.transfers.append(fault)
        elif event.kind in _HOST_EVENTS:
            self.transfers.append(self._start(event, event.kind, host, ""))
        if "rejection" in detail:
            self._add_rejection(event)

    def _start(self, event: TraceEvent, kind: str, host: str, receiver: str, fate: list[TraceEvent] | None = None) -> Transfer:
        """Return the transfer that begins with an event.  With a `fate`, that event carries its data."""
        transfer = Transfer(kind, receiver, host=host, time=event.time, index=event.index)
        if fate is not None:
            transfer.sends, transfer.fates = [event], [fate]
        if message := self._messages.get(event.index):
            transfer.cause = message.cause
        return transfer

    def _add_rejection(self, event: TraceEvent) -> None:
        detail, segment = event.detail, segment_of(event.detail)
        assert segment is not None
        peer, host = str(detail.get("sender", event.host)), str(detail.get("to", event.host))
        stream = self._streams[peer, segment.source, host, segment.target]
        text = mask(str(detail["rejection"]))
        self.transfers.append(Transfer("end", peer, text, stream.number, host=host, time=event.time, index=event.index))

    def _add_send(self, event: TraceEvent) -> None:
        segment = segment_of(event.detail)
        kind = "message" if segment is None else _KINDS.get(segment.kind, segment.kind)
        fate = self._fates[event.index] = []
        transfer = self._start(event, kind, str(event.host), str(event.detail["to"]), fate)
        if segment is None or kind in ("datagram", "unreachable"):
            self.transfers.append(transfer)
            return
        stream = self._find_stream(transfer, segment)
        if kind != "reset" and not segment.encrypted:  # the trace has no offsets of TLS
            self._fates[event.index] = stream.fates.setdefault((kind, segment.sequence), fate)
        if kind != "ack" and self._fates[event.index] is fate:
            stream.sends.append((stream.size, event))
            stream.size += segment.size
            transfer.connection, transfer.stream = stream.number, stream
            transfer.size, transfer.end = segment.size or None, stream.size
            self._add_segment(transfer, stream.number)
        ending = event.detail.get("ending")
        if isinstance(ending, TracedEnding):
            unread = "data" if ending.unread is None else format_count(ending.unread, "byte")
            text = f"{ending.error or 'closed'}, with {unread} unread"
            self.transfers.append(
                Transfer("end", transfer.receiver, text, stream.number, host=transfer.host, time=ending.time, index=event.index)
            )

    def _find_stream(self, transfer: Transfer, segment: TracedSegment) -> Stream:
        forward = transfer.host, segment.source, transfer.receiver, segment.target
        back = transfer.receiver, segment.target, transfer.host, segment.source
        is_new = forward not in self._streams
        if not is_new and transfer.kind == "open":  # a host may use a port again, above all after a restart
            stream = self._streams[forward]
            is_new = len(stream.fates) > 1 or self._latest[stream.number].kind not in ("open", "accept")
        if is_new:
            self._connections += 1
            self._streams[forward], self._streams[back] = Stream(self._connections), Stream(self._connections)
        return self._streams[forward]

    def _add_segment(self, transfer: Transfer, connection: int) -> None:
        latest = self._latest.get(connection)
        continues = latest is not None and latest.stream is transfer.stream and latest.time == transfer.time
        if latest is not None and continues and latest.size and transfer.size:
            latest.size += transfer.size
            latest.sends += transfer.sends
            latest.fates += transfer.fates
            latest.end = transfer.end
        else:
            self._latest[connection] = transfer
            self.transfers.append(transfer)
