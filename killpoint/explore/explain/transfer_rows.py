"""Decode transfers into masked rows, for the question `traffic` and the request trees."""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from operator import itemgetter

from ...properties._secrets.masking import LONGEST_SECRET, mask, mask_bytes
from ...properties.rendering import render
from ...report.answers.rows import TrafficRow
from ...report.formatting import describe_loss
from ...report.segments import label_segment, segment_of
from ...report.wire.connections import Connection, read_connections
from ...report.wire.http import read_http_body
from ...sim.recording.trace import ServerSegment, TraceEvent
from .table.transfers import Transfer
lazy from ...report.payloads import read_payload, strip_interim
lazy from ...report.wire.text import HIDDEN

__all__ = ["Burst", "TransferDecoder", "find_bursts_to_record"]

Burst = tuple[float, str, str]
"""The time, sender and receiver of segments."""

_HTTP = re.compile(rb"(?:[A-Z]+ \S+ )?HTTP/1\.[01]")
_REDIS_LOGIN = re.compile(rb"(?im)^AUTH(?:\r\n\$| )")
_START_OF_LABEL = re.compile(rb"\*\*\*[0-9a-f]{0,3}\Z")
_WITHHELD = " (the bytes are not shown, because they may hold a secret)"


class TransferDecoder:
    """Decodes the transfers of a trace, each once.  With `full`, the rows have their bytes too."""

    def __init__(self, events: Sequence[TraceEvent], *, full: bool = False) -> None:
        self._servers = {send.index: connection for connection in read_connections(events) for send, _ in connection.sends}
        self._full = full
        self._rows: dict[Transfer, TrafficRow] = {}

    def decode(self, transfer: Transfer) -> TrafficRow:
        """Return the row of a transfer."""
        if transfer in self._rows:
            return self._rows[transfer]
        row = self._rows[transfer] = TrafficRow(transfer.time, transfer.host, transfer.receiver, transfer.kind, transfer.text)
        row.connection, row.size = transfer.connection, transfer.size
        row.cause = None if transfer.cause is None else transfer.cause.index
        if transfer.sends:
            _describe_fate(row, transfer)
            _decode(row, transfer, self._servers.get(transfer.index), full=self._full)
        return row


def find_bursts_to_record(transfers: Iterable[Transfer]) -> set[Burst]:
    """Return the bursts whose bytes the rows of some transfers need, or an empty set if the trace has all of those bytes."""
    sends = [send for transfer in transfers for send in _find_context(transfer)[1]]
    if not any(map(_is_cut, sends)):
        return set()
    return {(send.time, str(send.host), str(send.detail["to"])) for send in sends}


def _find_context(transfer: Transfer) -> tuple[int, list[TraceEvent]]:
    """Return the sends of a transfer's bytes and of the neighbours that masking needs, after the offset of the first."""
    if transfer.stream is None or not transfer.size:
        return 0, transfer.sends
    sends = transfer.stream.sends
    first = bisect_right(sends, max(transfer.end - transfer.size - LONGEST_SECRET, 0), key=itemgetter(0)) - 1
    last = bisect_left(sends, transfer.end + LONGEST_SECRET, key=itemgetter(0))
    return sends[first][0], [send for _, send in sends[first:last]]


def _is_cut(send: TraceEvent) -> bool:
    segment = segment_of(send.detail)
    return segment is not None and len(segment.data) < segment.size


def _describe_fate(row: TrafficRow, transfer: Transfer) -> None:
    """Set the state and the fate of a message, and the time at which all of it had reached the receiver's host."""
    fates = transfer.fates
    arrivals = [[event.time for event in fate if event.kind == "deliver"] for fate in fates]
    codes = list(dict.fromkeys(str(event.detail["why"]) for fate in fates for event in fate if event.kind == "drop"))
    copies = min(map(len, arrivals))
    if copies:
        row.arrived = max(times[0] for times in arrivals)
        start = "delivered" if copies == 1 else f"delivered {copies} times"
        if codes:  # TCP sends a lost segment again
            start += ", a copy " if transfer.stream is None else ", one transmission "
    else:
        start = "partly " if any(arrivals) else ""
        start += "" if codes else "in flight"
    row.state = row.fate = start
    if codes:
        row.state += describe_loss(codes, is_worded=False)
        row.fate += describe_loss(codes)


def _decode(row: TrafficRow, transfer: Transfer, server: Connection | None, *, full: bool) -> None:
    """Set the masked text of a transfer's row, and with `full` its masked bytes."""
    send = transfer.sends[0]
    segment = segment_of(send.detail)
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
    offset, context = _find_context(transfer)
    if any(map(_is_cut, context)):  # half of a secret would not be masked
        row.text = "the bytes were not recorded, because two replays differed"
        return
    data, masked = segment.data, mask_bytes(segment.data)
    if transfer.stream is not None:
        stream = b"".join(part.data for each in context if (part := segment_of(each.detail)))
        end = transfer.end - offset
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
