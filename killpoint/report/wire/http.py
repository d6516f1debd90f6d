"""Find the HTTP/1 requests of a trace with their responses, and those that were sent again."""

import re
import zlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from math import inf
from urllib.parse import unquote

from ...properties._secrets.masking import mask
from ...sim.recording.trace import TRACED_BYTES, ServerSegment, TracedSegment, TraceEvent
lazy from ..payloads import strip_interim

__all__ = ["HttpRequest", "read_http_body", "read_http_requests"]

_REQUEST = re.compile(rb"([A-Z]{3,7} (?:/|\*|http://)\S*)(?: HTTP/1\.|\Z)")
_RESPONSE = re.compile(rb"HTTP/1\.[01] (\d{3}[^\r\n]*)")
_CHUNKED = re.compile(rb"(?im)^transfer-encoding:.*\bchunked")
_ENCODED = re.compile(rb"(?im)^content-encoding:[ \t]*(?!identity)([\w-]+)")
_CHUNK_SIZE = re.compile(rb"([0-9A-Fa-f]{1,8})[^\r\n]*\r\n")
_SHORTEST_TIMEOUT = 0.05
"""The seconds within which equal requests on open connections count as concurrent."""


@dataclass(eq=False)
class _Message:
    """The start of a request or response, as far as the trace has kept it."""

    data: bytes = b""
    is_cut: bool = False

    def add(self, segment: TracedSegment) -> None:
        if not self.is_cut:
            self.data = strip_interim(self.data + segment.data)
            self.is_cut = segment.size > len(segment.data) or len(self.data) > 4 * TRACED_BYTES

    def read(self, first_line: re.Pattern[bytes]) -> str:
        """Return the first line and the body.  Headers are left out, because they hold credentials and differ between attempts."""
        match = first_line.match(self.data)
        if match is None:
            return ""
        body = read_http_body(self.data)
        return mask(unquote(mask(" ".join([match[1].decode(errors="replace"), *body.split()]))))


def read_http_body(message: bytes) -> str:
    """Return the start of a message's body as unmasked text, or a placeholder if it cannot be decompressed or is binary."""
    head, _, body = message.partition(b"\r\n\r\n")
    if _CHUNKED.search(head):
        body = _join_chunks(body)
    checksum = f"{zlib.crc32(body):08x}"  # keeps two bodies from looking like the attempts of one request
    if body and (encoding := _ENCODED.search(head)):
        try:
            body = zlib.decompressobj(zlib.MAX_WBITS | 32).decompress(body, 4 * TRACED_BYTES)  # 32 detects a gzip or zlib header
        except zlib.error:
            body = b""
        if not body:
            return f"<{encoding[1].decode()} data {checksum}>"
    text = body.decode(errors="replace").rstrip("\ufffd")  # the last character may be cut off
    if "\ufffd" in text or "\0" in text:
        return f"<binary data {checksum}>"
    return text


def _join_chunks(body: bytes) -> bytes:
    """Return a chunked body without its sizes and trailers.  It may be cut anywhere."""
    chunks, start = [], 0
    while (match := _CHUNK_SIZE.match(body, start)) and (size := int(match[1], 16)):
        chunks.append(body[match.end() : match.end() + size])
        start = match.end() + size + len(b"\r\n")
    return b"".join(chunks)


@dataclass(eq=False)
class HttpRequest:
    """A request with its response.

    Attributes:
        sent: The send of its first segment.
        call: The index of the event that invoked the client's open call, or None if the sender is not a client.
        answered: The index of the first delivery of its final response.
        closed: The index of the event at which either side closed the connection.
        attempt: Its number among equal requests, from 1.  All before it had failed or were unanswered.
    """

    sent: TraceEvent
    call: int | None
    request: _Message = field(default_factory=_Message)
    response: _Message = field(default_factory=_Message)
    answered: int | None = None
    closed: float = inf
    attempt: int = 1

    @property
    def text(self) -> str:
        """The method, the target and the body."""
        return self.request.read(_REQUEST)

    @property
    def result(self) -> str:
        """The status and the body of the response, or "" if none was sent."""
        return self.response.read(_RESPONSE)

    def describe(self) -> str:
        """Return the request and its response: `POST /pay -> 200 OK`."""
        return f"{self.text} -> {self.result or 'no response'}"


def read_http_requests(events: Sequence[TraceEvent]) -> list[HttpRequest]:
    """Return the requests in the order of their sends.  Pipelining is not decoded.  Cost: one pass."""
    reader = _Reader()
    for event in events:
        reader.feed(event)
    latest: dict[tuple[object, ...], HttpRequest] = {}
    for request in reader.requests:
        if request.call is None and request.request.is_cut:  # the rest may differ
            continue
        # Outside a call, the same request to another host is a broadcast.
        key = request.sent.host, request.call or request.sent.detail["to"], request.text
        previous = latest.get(key)
        if previous is not None and _has_failed(previous, request.sent):
            request.attempt = previous.attempt + 1
        latest[key] = request
    return reader.requests


def _has_failed(request: HttpRequest, now: TraceEvent) -> bool:
    """Return True if the sender has had an error or no response by the event `now`."""
    if request.answered is not None and request.answered < now.index:
        return request.result.startswith(("5", "408", "429"))
    return request.closed < now.index or now.time - request.sent.time >= _SHORTEST_TIMEOUT


class _Reader:
    def __init__(self) -> None:
        self.requests: list[HttpRequest] = []
        self._calls: dict[str | None, int] = {}
        self._open: dict[int | None, TraceEvent] = {}
        self._latest: dict[tuple[object, ...], HttpRequest] = {}
        self._ends: dict[tuple[object, ...], int] = {}
        self._sends: dict[int | None, tuple[HttpRequest, bool]] = {}

    def feed(self, event: TraceEvent) -> None:
        segment = event.detail.get("segment")
        if event.kind == "invoke":
            self._calls[event.host] = event.index
            self._open[event.index] = event
        elif event.kind == "complete":
            self._open.pop(event.cause, None)
        elif event.kind == "deliver" and event.cause in self._sends:
            request, is_response = self._sends[event.cause]
            if is_response and request.answered is None:
                request.answered = event.index
        elif event.kind == "send" and isinstance(segment, TracedSegment) and not isinstance(segment, ServerSegment):
            self._send(event, segment)

    def _find_call(self, host: str | None) -> int | None:
        """Return the index of a host's open call, or else of its last call.  Return None while several calls overlap."""
        calls = [invoke.index for invoke in self._open.values() if invoke.host == host]
        if len(calls) > 1:
            return None
        return calls[0] if calls else self._calls.get(host)

    def _send(self, event: TraceEvent, segment: TracedSegment) -> None:
        route = event.host, segment.source, segment.target, event.detail["to"]
        if segment.kind == "syn":
            self._ends[route] = self._ends[route[::-1]] = 0
            self._latest.pop(route, None)
        if segment.kind in ("fin", "rst") and (last := self._latest.get(route) or self._latest.get(route[::-1])):
            last.closed = min(last.closed, event.index)
        if segment.kind != "data" or segment.encrypted:
            return
        is_new = segment.sequence >= self._ends.get(route, 0)  # otherwise TCP retransmits it
        if is_new and _REQUEST.match(segment.data):
            self._latest[route] = HttpRequest(event, self._find_call(event.host))
            self.requests.append(self._latest[route])
        is_response = route not in self._latest
        request = self._latest.get(route[::-1] if is_response else route)
        if request is None:
            return
        if is_new:
            self._ends[route] = segment.sequence + segment.size
            (request.response if is_response else request.request).add(segment)
        self._sends[event.index] = request, is_response and bool(request.response.data)
