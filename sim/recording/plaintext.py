"""Put the plaintext of TLS into the segments of a trace.  It never enters the digest.

The random number in a client's first message identifies a session, both at its ends and on the network.  A segment shows the plaintext of
the records that end in it.  If the sender is a process host, the segment gets its plaintext when an in-process host reads it.
"""

from bisect import bisect_right
from collections.abc import Mapping
from typing import NamedTuple, Protocol

from ...properties.history import Value
from .trace import TlsControl, TracedSegment

__all__ = ["Ciphertext", "Plaintext", "TlsStream"]

_RANDOM = slice(11, 43)
_RECORD = 16_384
"""The most bytes of plaintext in a record."""


class _Log(Protocol):
    def amend(self, index: int, detail: Mapping[str, Value], /) -> None: ...


class Ciphertext(NamedTuple):
    """An encrypted segment in the event `event`.

    Attributes:
        base: The bytes that the connection carried before TLS began.  `start` and `end` count from there.
        kept: The most bytes of plaintext to keep, or None for all.
    """

    event: int
    opaque: TracedSegment
    base: int
    start: int
    end: int
    kept: int | None


class TlsStream:
    """One direction of a session.  `has_writer` is True if the sender is an in-process host."""

    def __init__(self) -> None:
        self._text = bytearray()
        self._ends = [0]  # of the records, in the encrypted stream
        self._sizes = [0]  # of the plaintext up to each of those ends
        self.has_writer = False
        self._unread: list[Ciphertext] = []
        self._last_event: int | None = None

    def add_written(self, data: bytes, end: int) -> None:
        """Add plaintext whose last record ends at the offset `end` of the encrypted stream."""
        for start in range(0, len(data), _RECORD):
            following = max(len(data) - start - _RECORD, 0)
            self._add(data[start : start + _RECORD], end - following)

    def add_read(self, log: _Log, data: bytes, end: int) -> None:
        """Add plaintext from the record that ends at `end`, and update its events, unless the sender has added it."""
        if self.has_writer or not data:
            return
        self._add(data, end)
        self._unread = [each for each in self._unread if each.end >= end]
        for each in self._unread:
            if each.start < end:
                log.amend(each.event, {"segment": self._reveal(each)})

    def _add(self, data: bytes, end: int) -> None:
        self._text += data
        self._ends.append(end)
        self._sizes.append(len(self._text))

    def add_segment(self, segment: Ciphertext) -> TracedSegment:
        """Return a segment for the trace, with the plaintext that is known so far."""
        self._last_event = segment.event
        if not self.has_writer:
            self._unread.append(segment)
        return self._reveal(segment)

    def _reveal(self, segment: Ciphertext) -> TracedSegment:
        start, end = (self._sizes[bisect_right(self._ends, offset) - 1] for offset in (segment.start, segment.end))
        opaque = segment.opaque
        if start == end and self.has_writer:
            return TlsControl(opaque.kind, opaque.source, opaque.target, encrypted=True)
        if start == end:
            return opaque
        data = bytes(self._text[start:end][: segment.kept])
        return TracedSegment(opaque.kind, opaque.source, opaque.target, segment.base + start, end - start, data)

    def note_rejection(self, log: _Log, text: str) -> None:
        """Add the rejection of a certificate to the stream's last event."""
        if self._last_event is not None:
            log.amend(self._last_event, {"rejection": text})


class Plaintext:
    """The TLS sessions of a traced run."""

    def __init__(self) -> None:
        self._sessions: dict[bytes, tuple[TlsStream, TlsStream]] = {}

    def find_streams(self, hello: bytes) -> tuple[TlsStream, TlsStream]:
        """Return the streams that the client and the server send in the session that begins with `hello`."""
        key = bytes(hello[_RANDOM])
        if key not in self._sessions:
            self._sessions[key] = TlsStream(), TlsStream()
        return self._sessions[key]
