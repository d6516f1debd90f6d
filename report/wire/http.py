"""Find the HTTP/1 requests of a trace with their responses, and those that a client sent again during one call."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from urllib.parse import unquote

from ...sim.recording.trace import TRACED_BYTES, ServerSegment, TracedSegment, TraceEvent
from .text import abbreviate, hide_passwords

__all__ = ["HttpRequest", "read_http_requests"]

_REQUEST = re.compile(rb"([A-Z]{3,7} (?:/|\*|http://)\S*)(?: HTTP/1\.|\Z)")
_RESPONSE = re.compile(rb"HTTP/1\.[01] (\d{3}[^\r\n]*)")
_INTERIM = re.compile(rb"\AHTTP/1\.1 100 .*?\r\n\r\n", re.DOTALL)
_WIDTH = 80


@dataclass(eq=False)
class _Message:
    """The start of a request or response, as far as the trace has kept it."""

    data: bytes = b""
    is_cut: bool = False

    def add(self, segment: TracedSegment) -> None:
        if not self.is_cut:
            self.data = _INTERIM.sub(b"", self.data + segment.data)
            self.is_cut = segment.size > len(segment.data) or len(self.data) > 4 * TRACED_BYTES

    def read(self, first_line: re.Pattern[bytes]) -> str:
        """Return the first line and the body.  Headers are left out, because they hold credentials and differ between attempts."""
        match = first_line.match(self.data)
        if match is None:
            return ""
        body = self.data.partition(b"\r\n\r\n")[2].decode(errors="replace")
        return hide_passwords(unquote(hide_passwords(" ".join([match[1].decode(errors="replace"), *body.split()]))))


@dataclass(eq=False)
class HttpRequest:
    """A request with its response.

    Attributes:
        sent: The send of its first segment.
        call: The index of the event that invoked the client's open call, or None if the sender is not a client.
        events: The indices of the sends and deliveries of its data.
        attempt: Its number among the equal requests of that call, from 1.
    """

    sent: TraceEvent
    call: int | None
    events: list[int] = field(default_factory=list)
    request: _Message = field(default_factory=_Message)
    response: _Message = field(default_factory=_Message)
    has_arrived: bool = False
    is_answered: bool = False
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
        """Return a phrase about the sender: `sends web POST /pay -> 200 OK`."""
        again = f" again (attempt {self.attempt} of one call)" if self.attempt > 1 else ""
        text = f"sends {self.sent.detail['to']} {abbreviate(self.text, _WIDTH)}{again}"
        if not self.has_arrived:
            return f"{text}, which does not arrive"
        if not self.result:
            return f"{text}, and gets no response"
        lost = "" if self.is_answered else " (the response does not arrive)"
        return f"{text} -> {abbreviate(self.result, _WIDTH)}{lost}"


def read_http_requests(events: Sequence[TraceEvent]) -> list[HttpRequest]:
    """Return the requests in the order of their sends.  TLS and pipelining are not decoded.  Cost: one pass."""
    reader = _Reader()
    for event in events:
        reader.feed(event)
    attempts: dict[tuple[int, str], int] = {}
    for request in reader.requests:
        # Two requests that were cut may differ in the rest.
        if request.call is not None and not request.request.is_cut:
            key = request.call, request.text
            request.attempt = attempts[key] = attempts.get(key, 0) + 1
    return reader.requests


class _Reader:
    def __init__(self) -> None:
        self.requests: list[HttpRequest] = []
        self._calls: dict[str | None, int] = {}
        self._latest: dict[tuple[object, ...], HttpRequest] = {}
        self._ends: dict[tuple[object, ...], int] = {}
        self._sends: dict[int | None, tuple[HttpRequest, bool]] = {}

    def feed(self, event: TraceEvent) -> None:
        segment = event.detail.get("segment")
        if event.kind == "invoke":
            self._calls[event.host] = event.index
        elif event.kind == "deliver" and event.cause in self._sends:
            request, is_response = self._sends[event.cause]
            request.events.append(event.index)
            request.has_arrived = True
            request.is_answered |= is_response
        elif event.kind == "send" and isinstance(segment, TracedSegment) and not isinstance(segment, ServerSegment):
            self._send(event, segment)

    def _send(self, event: TraceEvent, segment: TracedSegment) -> None:
        route = event.host, segment.source, segment.target, event.detail["to"]
        if segment.kind == "syn":
            self._ends[route] = self._ends[route[::-1]] = 0
            self._latest.pop(route, None)
        if segment.kind != "data":
            return
        is_new = segment.sequence >= self._ends.get(route, 0)  # otherwise TCP retransmits it
        if is_new and _REQUEST.match(segment.data):
            self._latest[route] = HttpRequest(event, self._calls.get(event.host))
            self.requests.append(self._latest[route])
        is_response = route not in self._latest
        request = self._latest.get(route[::-1] if is_response else route)
        if request is None:
            return
        request.events.append(event.index)
        self._sends[event.index] = request, is_response
        if is_new:
            self._ends[route] = segment.sequence + segment.size
            (request.response if is_response else request.request).add(segment)
