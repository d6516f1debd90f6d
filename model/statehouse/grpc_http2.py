"""The part of HTTP/2 (RFC 9113) that gRPC needs, without I/O.  Received bytes become events, and bytes to send collect in `out`.

The h2 library is more complete, but takes twenty times as long per call (`benchmarks/bundled/http2.py`) and would dominate the cost.  This
module omits priorities, which the RFC deprecates, server push, and features that only browsers use.  Received headers are decoded with the
hpack library.  Sent headers are never compressed, so they can be encoded once and reused.

**Flow control.**  Outgoing data waits in its stream until the peer's stream and connection windows allow it.  Incoming data is credited
back to the peer without waiting for the caller.  The caller must limit its own buffering, by not reading the socket.

**Errors** follow the RFC.  A stream error resets the stream.  A connection error sends GOAWAY and sets `over`.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from struct import Struct

try:
    from hpack import Decoder, HPACKError
except ImportError:
    raise ImportError("Statehouse reads HTTP/2 with the library hpack: pip install 'killpoint[statehouse]'") from None

__all__ = ["CANCEL", "NO_ERROR", "REFUSED_STREAM", "Data", "Event", "Fields", "GoAway", "Http2", "Reset", "encode_header_block"]

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

# Frames.
DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)
END_STREAM = ACK = 0x1
END_HEADERS, PADDED, WITH_PRIORITY = 0x4, 0x8, 0x20
_UNUSUAL = PADDED | WITH_PRIORITY

# Errors.
NO_ERROR, PROTOCOL_ERROR, INTERNAL_ERROR, FLOW_CONTROL_ERROR = range(4)
STREAM_CLOSED, FRAME_SIZE_ERROR, REFUSED_STREAM, CANCEL, COMPRESSION_ERROR = range(5, 10)
ENHANCE_YOUR_CALM = 11

# Settings.
HEADER_TABLE_SIZE, ENABLE_PUSH, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE, MAX_HEADER_LIST_SIZE = range(1, 7)

FRAME = 16384
"""Maximum size in bytes of a received frame, and of a sent frame unless the peer allows more.  This is the protocol's minimum."""

HEADER_LIMIT = 16384
"""Maximum size in bytes of one call's header fields, counted as in RFC 9113 section 6.5.2.  Exceeding it fails only that call."""

BLOCK_LIMIT = 1 << 20
"""Maximum size in bytes of a header block, and of its decoded fields.  Exceeding it ends the connection.

Even the block of a rejected call must be decoded, because it updates the compression table that all streams share.
"""

STREAMS = 100
"""Maximum number of concurrent calls on one connection."""

LARGEST = 2**31 - 1
WINDOW = 1 << 20
"""The receive window of each stream, in bytes."""
CONNECTION_WINDOW = 4 << 20

_unpack_frame_header = Struct("!HBBBL").unpack_from
_pack = Struct("!HBBBL").pack
_setting = Struct("!HL")
_pair = Struct("!LL")

_PSEUDO_FIELDS = (b":method", b":scheme", b":path", b":authority")
_CONNECTION_FIELDS = (b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade")
_FIELD_NAME = re.compile(rb"[!-9;-@\[-~]+")
_FORBIDDEN_IN_VALUE = re.compile(rb"[\0\r\n]")


@dataclass(slots=True)
class Fields:
    """The headers or trailers of a stream.  The mapping is shared, so do not modify it."""

    stream: int
    fields: Mapping[bytes, bytes]
    ended: bool

    @property
    def oversized(self) -> bool:
        """Whether the fields exceed `HEADER_LIMIT`."""
        return sum(len(name) + len(value) + 32 for name, value in self.fields.items()) > HEADER_LIMIT


@dataclass(slots=True)
class Data:
    """A chunk of a stream's body."""

    stream: int
    data: bytes
    ended: bool


@dataclass(slots=True)
class Reset:
    """The stream was reset."""

    stream: int
    code: int


@dataclass(slots=True)
class GoAway:
    """A GOAWAY frame: the peer accepts no new streams, and has not processed those above `last`."""

    last: int
    code: int
    text: str


type Event = Fields | Data | Reset | GoAway


class _ProtocolViolation(Exception):  # noqa: N818  # never leaves this module
    """A protocol violation by the peer, which ends the connection."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


@dataclass(slots=True, eq=False)
class _Stream:
    """A stream that is open in at least one direction."""

    room: int
    """The send window: bytes that the peer still accepts."""
    granted: int
    """The receive window: bytes that the peer may still send."""
    waiting: bytearray | None = None
    """Outgoing data that is blocked by flow control."""
    tail: bytes | None = None
    """Trailers to send after `waiting`.  Empty bytes end the stream without trailers."""
    remote_ended: bool = False
    local_ended: bool = False


def encode_header_block(fields: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Encode header fields as HPACK literals, which leave the compression table unchanged."""
    out = bytearray()
    for name, value in fields:
        out += b"\0" + _encode_length(len(name)) + name + _encode_length(len(value)) + value
    return bytes(out)


def _encode_length(size: int) -> bytes:
    if size < 127:
        return bytes([size])
    out = bytearray(b"\x7f")
    size -= 127
    while size > 127:
        out.append(size & 127 | 128)
        size >>= 7
    out.append(size)
    return bytes(out)


def _encode_frame(kind: int, flags: int, stream: int, payload: bytes | bytearray = b"") -> bytes:
    size = len(payload)
    return _pack(size >> 8, size & 255, kind, flags, stream) + payload


def _is_malformed(pairs: Iterable[tuple[bytes, bytes]]) -> bool:
    """Return whether a field of a request breaks RFC 9113 section 8.2 or 8.3.  Spaces around a value pass, since gRPC allows them."""
    allowed_pseudo_fields = list(_PSEUDO_FIELDS)
    for name, value in pairs:
        if _FORBIDDEN_IN_VALUE.search(value):
            return True
        if name in allowed_pseudo_fields:
            allowed_pseudo_fields.remove(name)
            continue
        allowed_pseudo_fields.clear()
        if name in _CONNECTION_FIELDS or not _FIELD_NAME.fullmatch(name):
            return True
        if name == b"te" and value.lower() != b"trailers":
            return True
    return False


class Http2:
    """One end of an HTTP/2 connection.  `window` is the receive window of each stream, in bytes."""

    def __init__(self, *, client: bool, window: int = WINDOW) -> None:
        self.out = bytearray()
        """Bytes to send.  The caller removes them after sending."""
        self.over = ""
        """The error that ended the connection, or an empty string while it is usable."""
        self.begun = False
        """Whether the peer's connection preface has arrived."""
        self._client = client
        self._window = window
        self._buffer = b""
        self._streams: dict[int, _Stream] = {}
        self._last = 0
        self._next = 1
        self._leaving = False
        self._room = 65535
        self._granted = CONNECTION_WINDOW
        self._stream_room = 65535
        self._frame = FRAME
        self._block: tuple[int, int, bytes] | None = None
        self._decoder = Decoder(BLOCK_LIMIT)
        self._forget_table = False
        self._table: tuple[object, int] = (None, 0)
        self._known: dict[bytes, Mapping[bytes, bytes]] = {}
        settings = [(INITIAL_WINDOW_SIZE, window), (MAX_HEADER_LIST_SIZE, HEADER_LIMIT)]
        settings.append((ENABLE_PUSH, 0) if client else (MAX_CONCURRENT_STREAMS, STREAMS))
        self.out += (PREFACE if client else b"") + _encode_frame(SETTINGS, 0, 0, b"".join(_setting.pack(*one) for one in settings))
        self._send_window_update(0, CONNECTION_WINDOW - 65535)

    # -- sending --------------------------------------------------------------------------------------

    def send_request(self, block: bytes, body: bytes) -> int:
        """Open a stream, send the headers `block` (see `encode_header_block`) and the whole body, and return the stream id."""
        stream = self._next
        self._next += 2
        state = self._streams[stream] = _Stream(self._stream_room, self._window)
        size = len(body)
        if size <= self._frame and size <= state.room and size <= self._room and not self._forget_table:
            self._room -= size
            state.local_ended = True
            fields = len(block)
            self.out += b"".join(
                (
                    _pack(fields >> 8, fields & 255, HEADERS, END_HEADERS, stream),
                    block,
                    _pack(size >> 8, size & 255, DATA, END_STREAM, stream),
                    body,
                )
            )
        else:
            self._send_block(0, stream, block)
            self.send(stream, body, last=True)
        return stream

    def send_response(self, stream: int, block: bytes, body: bytes, trailers: bytes) -> None:
        """Send a complete response: headers, body and trailers."""
        state = self._streams.get(stream)
        if state is None:
            return
        size = len(body)
        if state.waiting is None and size <= self._frame and size <= state.room and size <= self._room and not self._forget_table:
            self._room -= size
            fields, last = len(block), len(trailers)
            self.out += b"".join(
                (
                    _pack(fields >> 8, fields & 255, HEADERS, END_HEADERS, stream),
                    block,
                    _pack(size >> 8, size & 255, DATA, 0, stream),
                    body,
                    _pack(last >> 8, last & 255, HEADERS, END_HEADERS | END_STREAM, stream),
                    trailers,
                )
            )
            self._end_local_side(stream, state)
        else:
            self.send_fields(stream, block)
            self.send(stream, body)
            self.finish(stream, trailers)

    def send_fields(self, stream: int, block: bytes) -> None:
        """Send headers without ending the stream."""
        if stream in self._streams:
            self._send_block(0, stream, block)

    def send(self, stream: int, data: bytes, *, last: bool = False) -> None:
        """Send data, buffering any part that flow control blocks.  `last` ends the stream."""
        state = self._streams.get(stream)
        if state is None:
            return
        size = len(data)
        if state.waiting is None and size <= self._frame and size <= state.room and size <= self._room:
            state.room -= size
            self._room -= size
            self.out += _encode_frame(DATA, END_STREAM if last else 0, stream, data)
            if last:
                self._end_local_side(stream, state)
            return
        if state.waiting is None:
            state.waiting = bytearray()
        state.waiting += data
        if last:
            state.tail = b""
        self._flush_stream(stream, state)

    def finish(self, stream: int, block: bytes) -> None:
        """End a stream with trailers, after any buffered data."""
        state = self._streams.get(stream)
        if state is None:
            return
        if state.waiting is None:
            self._send_block(END_STREAM, stream, block)
            self._end_local_side(stream, state)
        else:
            state.tail = block

    def reset(self, stream: int, code: int) -> None:
        """Reset a stream if it is still open."""
        if self._streams.pop(stream, None) is not None:
            self.out += _encode_frame(RST_STREAM, 0, stream, code.to_bytes(4, "big"))

    def ping(self) -> None:
        """Send a PING frame."""
        self.out += _encode_frame(PING, 0, 0, b"killpnt?")

    def send_goaway(self) -> None:
        """Send GOAWAY and accept no new streams.  Open streams continue."""
        if not self._leaving and not self.over:
            self._leaving = True
            self._write_goaway_frame(NO_ERROR, "the daemon ends")

    def blocked_bytes(self, stream: int) -> int:
        """Return how many bytes of a stream are blocked by flow control."""
        state = self._streams.get(stream)
        return len(state.waiting) if state is not None and state.waiting is not None else 0

    @property
    def open_stream_count(self) -> int:
        """The number of open streams."""
        return len(self._streams)

    @property
    def idle(self) -> bool:
        """Whether no stream is open."""
        return not self._streams

    def _send_block(self, flags: int, stream: int, block: bytes) -> None:
        if self._forget_table:
            self._forget_table = False
            block = b"\x20" + block
        self.out += _encode_frame(HEADERS, flags | END_HEADERS, stream, block)

    def _flush_stream(self, stream: int, state: _Stream) -> None:
        """Send as much of a stream's buffered data as the windows allow."""
        waiting = state.waiting
        assert waiting is not None
        while waiting:
            size = min(len(waiting), self._frame, state.room, self._room)
            if size <= 0:
                return
            ends = state.tail == b"" and size == len(waiting)
            self.out += _encode_frame(DATA, END_STREAM if ends else 0, stream, waiting[:size])
            del waiting[:size]
            state.room -= size
            self._room -= size
        state.waiting = None
        if state.tail is not None:
            if state.tail:
                self._send_block(END_STREAM, stream, state.tail)
            self._end_local_side(stream, state)

    def _flush_all_streams(self) -> None:
        for stream, state in list(self._streams.items()):
            if state.waiting is not None:
                self._flush_stream(stream, state)

    def _end_local_side(self, stream: int, state: _Stream) -> None:
        state.local_ended = True
        if state.remote_ended:
            del self._streams[stream]
        elif not self._client:
            # The response is complete, so the rest of the request is not needed.
            self.reset(stream, NO_ERROR)

    def _send_window_update(self, stream: int, size: int) -> None:
        self.out += _encode_frame(WINDOW_UPDATE, 0, stream, size.to_bytes(4, "big"))

    def _write_goaway_frame(self, code: int, text: str) -> None:
        self.out += _encode_frame(GOAWAY, 0, 0, _pair.pack(self._last, code) + text.encode())

    # -- receiving ------------------------------------------------------------------------------------

    def receive(self, data: bytes) -> list[Event]:
        """Parse bytes from the peer and return the resulting events.  The caller must then send `out` and check `over`."""
        events: list[Event] = []
        if self.over:
            return events
        if self._buffer:
            data = self._buffer + data
        at = 0
        try:
            if not self.begun:
                at = self._check_preface(data)
                if not self.begun:
                    self._buffer = data
                    return events
            end = len(data)
            while end - at >= 9:
                high, low, kind, flags, stream = _unpack_frame_header(data, at)
                start = at + 9
                stop = start + (high << 8 | low)
                if stop - start > FRAME:
                    raise _ProtocolViolation(FRAME_SIZE_ERROR, f"a frame has more than {FRAME} bytes")  # noqa: TRY301
                if stop > end:
                    break
                at = stop
                stream &= LARGEST
                payload = data[start:stop]
                if kind <= HEADERS and self._block is None and not flags & _UNUSUAL:
                    if kind == DATA:
                        self._handle_data(flags, stream, payload, stop - start, events)
                        continue
                    fields = self._known.get(payload)
                    if fields is not None and flags & END_HEADERS:
                        self._handle_fields(stream, fields, flags & END_STREAM != 0, events)
                        continue
                self._handle_frame(kind, flags, stream, payload, events)
        except _ProtocolViolation as broken:
            self._write_goaway_frame(broken.code, str(broken))
            self.over = str(broken)
        self._buffer = data[at:]
        return events

    def _check_preface(self, buffer: bytes) -> int:
        """Check the peer's preface and that its first frame is SETTINGS.  Return the offset of that frame, or 0 if more bytes are needed."""
        start = 0 if self._client else len(PREFACE)
        if not self._client and buffer[:start] != PREFACE[: len(buffer)]:
            raise _ProtocolViolation(PROTOCOL_ERROR, "this is a gRPC service, but the client did not send HTTP/2")
        if len(buffer) < start + 9:
            return 0
        if buffer[start + 3] != SETTINGS or buffer[start + 4] & ACK:
            raise _ProtocolViolation(PROTOCOL_ERROR, "the first frame is not SETTINGS")
        self.begun = True
        return start

    def _handle_frame(self, kind: int, flags: int, stream: int, payload: bytes, events: list[Event]) -> None:
        if stream and kind in (SETTINGS, PING, GOAWAY):
            raise _ProtocolViolation(PROTOCOL_ERROR, "a SETTINGS, PING or GOAWAY frame must have stream id 0")
        if self._block is not None and (kind != CONTINUATION or stream != self._block[0]):
            raise _ProtocolViolation(PROTOCOL_ERROR, "another frame interrupted a header block")
        if kind == HEADERS:
            payload = self._strip_padding(flags, payload)
            if flags & WITH_PRIORITY:
                self._check_priority(stream, payload[:5])
                payload = payload[5:]
            self._handle_block(flags, stream, flags, payload, events)
        elif kind == DATA:
            self._handle_data(flags, stream, self._strip_padding(flags, payload), len(payload), events)
        elif kind == CONTINUATION:
            if self._block is None:
                raise _ProtocolViolation(PROTOCOL_ERROR, "a CONTINUATION frame has no preceding HEADERS frame")
            _, first, block = self._block
            self._handle_block(flags, stream, first, block + payload, events)
        elif kind == WINDOW_UPDATE:
            self._handle_window_update(stream, payload, events)
        elif kind == SETTINGS:
            self._handle_settings(flags, payload)
        elif kind == PING:
            if len(payload) != 8:
                raise _ProtocolViolation(FRAME_SIZE_ERROR, "a PING frame must have 8 bytes")
            if not flags & ACK:
                self.out += _encode_frame(PING, ACK, 0, payload)
        elif kind == RST_STREAM:
            if len(payload) != 4:
                raise _ProtocolViolation(FRAME_SIZE_ERROR, "an RST_STREAM frame must have 4 bytes")
            self._check_stream_id(stream)
            if self._streams.pop(stream, None) is not None:
                events.append(Reset(stream, int.from_bytes(payload, "big")))
        elif kind == GOAWAY:
            if len(payload) < 8:
                raise _ProtocolViolation(FRAME_SIZE_ERROR, "a GOAWAY frame must have at least 8 bytes")
            last, code = int.from_bytes(payload[:4], "big") & LARGEST, int.from_bytes(payload[4:8], "big")
            events.append(GoAway(last, code, payload[8:].decode("utf-8", "replace")))
        elif kind == PUSH_PROMISE:
            raise _ProtocolViolation(PROTOCOL_ERROR, "server push is not supported")
        elif kind == PRIORITY:
            self._check_priority(stream, payload)

    @staticmethod
    def _check_priority(stream: int, priority: bytes) -> None:
        if len(priority) != 5:
            raise _ProtocolViolation(FRAME_SIZE_ERROR, "a priority must have 5 bytes")
        if stream in (0, int.from_bytes(priority[:4], "big") & LARGEST):
            raise _ProtocolViolation(PROTOCOL_ERROR, "a priority needs a stream that does not depend on itself")

    def _reject_stream(self, stream: int, code: int, events: list[Event]) -> None:
        self.reset(stream, code)
        events.append(Reset(stream, code))

    def _check_stream_id(self, stream: int) -> None:
        """Reject a frame for a stream that was never opened.  A late frame for a closed stream is allowed."""
        begun = stream < self._next if self._client else stream <= self._last or self._leaving
        if not stream or not stream & 1 or not begun:
            raise _ProtocolViolation(PROTOCOL_ERROR, f"stream {stream} was never opened")

    @staticmethod
    def _strip_padding(flags: int, payload: bytes) -> bytes:
        if not flags & PADDED:
            return payload
        if not payload or payload[0] >= len(payload):
            raise _ProtocolViolation(PROTOCOL_ERROR, "a frame has more padding than bytes")
        return payload[1 : len(payload) - payload[0]]

    def _handle_data(self, flags: int, stream: int, data: bytes, size: int, events: list[Event]) -> None:
        """Handle a DATA frame.  `size` includes the padding, which counts for flow control."""
        state = self._streams.get(stream)
        if state is None:
            self._check_stream_id(stream)
        self._granted -= size
        if self._granted < 0:
            raise _ProtocolViolation(FLOW_CONTROL_ERROR, "more data than the connection's window allows")
        if self._granted < CONNECTION_WINDOW // 2:
            self._send_window_update(0, CONNECTION_WINDOW - self._granted)
            self._granted = CONNECTION_WINDOW
        if state is None:
            return  # the stream was reset while this frame was in flight
        ended = bool(flags & END_STREAM)
        if state.remote_ended:
            self._reject_stream(stream, STREAM_CLOSED, events)
            return
        state.granted -= size
        if state.granted < 0:
            self._reject_stream(stream, FLOW_CONTROL_ERROR, events)
            return
        if state.granted < self._window // 2 and not ended:
            self._send_window_update(stream, self._window - state.granted)
            state.granted = self._window
        if ended:
            self._end_remote_side(stream, state)
        events.append(Data(stream, data, ended))

    def _end_remote_side(self, stream: int, state: _Stream) -> None:
        state.remote_ended = True
        if state.local_ended:
            del self._streams[stream]

    def _handle_block(self, flags: int, stream: int, first: int, block: bytes, events: list[Event]) -> None:
        if len(block) > BLOCK_LIMIT:
            raise _ProtocolViolation(ENHANCE_YOUR_CALM, f"a header block has more than {BLOCK_LIMIT} bytes")
        if not flags & END_HEADERS:
            self._block = stream, first, block
            return
        self._block = None
        self._handle_fields(stream, self._decode_header_block(block), first & END_STREAM != 0, events)

    def _handle_fields(self, stream: int, fields: Mapping[bytes, bytes] | None, ended: bool, events: list[Event]) -> None:
        state = self._streams.get(stream)
        if state is None and not self._client and stream & 1 and stream > self._last:
            if self._leaving:
                return  # the stream is above the last id in GOAWAY, so the client knows that it is ignored
            self._last = stream
            state = self._streams[stream] = _Stream(self._stream_room, self._window)
            if len(self._streams) > STREAMS:
                self.reset(stream, REFUSED_STREAM)
                return
        elif state is None:
            self._check_stream_id(stream)
            if fields and b":method" in fields:  # only trailers can be late
                raise _ProtocolViolation(PROTOCOL_ERROR, f"a new request needs a stream id above {self._last}")
            return
        elif state.remote_ended:
            self._reject_stream(stream, STREAM_CLOSED, events)
            return
        if fields is None:
            self._reject_stream(stream, PROTOCOL_ERROR, events)
            return
        if ended:
            self._end_remote_side(stream, state)
        events.append(Fields(stream, fields, ended))

    def _decode_header_block(self, block: bytes) -> Mapping[bytes, bytes] | None:
        """Decode a header block, and cache the result.  Return None for a malformed request.

        Clients repeat the same headers, mostly as references into the shared compression table.  While that table is unchanged, the same
        bytes decode to the same fields.
        """
        try:
            pairs = [(bytes(name), bytes(value)) for name, value in self._decoder.decode(block, raw=True)]
        except HPACKError as error:
            raise _ProtocolViolation(COMPRESSION_ERROR, f"a header block cannot be read: {error}") from None
        if not self._client and _is_malformed(pairs):
            self._known.clear()  # the block may have changed the table
            self._table = (None, -1)
            return None
        fields: dict[bytes, bytes] = {}
        for name, value in pairs:
            fields[name] = fields[name] + b"," + value if name in fields else value
        entries = self._decoder.header_table.dynamic_entries
        table = (entries[0] if entries else None), len(entries)
        if table[0] is not self._table[0] or table[1] != self._table[1] or len(self._known) >= 100:
            self._table = table
            self._known.clear()
        elif block[:1] and not 0x20 <= block[0] < 0x40 and len(block) + sum(map(len, fields.values())) <= 2 * HEADER_LIMIT:
            self._known[block] = fields  # not cached: table size updates, which must always be applied, and large blocks
        return fields

    def _handle_window_update(self, stream: int, payload: bytes, events: list[Event]) -> None:
        if len(payload) != 4:
            raise _ProtocolViolation(FRAME_SIZE_ERROR, "a WINDOW_UPDATE frame must have 4 bytes")
        size = int.from_bytes(payload, "big") & LARGEST
        if stream == 0:
            self._room += size
            if not size or self._room > LARGEST:
                raise _ProtocolViolation(FLOW_CONTROL_ERROR if size else PROTOCOL_ERROR, f"invalid connection window increment {size}")
            self._flush_all_streams()
            return
        self._check_stream_id(stream)
        state = self._streams.get(stream)
        if state is None:
            return
        state.room += size
        if not size or state.room > LARGEST:
            self._reject_stream(stream, FLOW_CONTROL_ERROR if size else PROTOCOL_ERROR, events)
        elif state.waiting is not None:
            self._flush_stream(stream, state)

    def _handle_settings(self, flags: int, payload: bytes) -> None:
        if len(payload) % 6 or (flags & ACK and payload):
            raise _ProtocolViolation(FRAME_SIZE_ERROR, "a SETTINGS frame has an invalid length")
        if flags & ACK:
            return
        for name, value in _setting.iter_unpack(payload):
            if name == INITIAL_WINDOW_SIZE:
                if value > LARGEST:
                    raise _ProtocolViolation(FLOW_CONTROL_ERROR, f"the initial window size {value} is too large")
                for state in self._streams.values():
                    state.room += value - self._stream_room
                    if state.room > LARGEST:
                        raise _ProtocolViolation(FLOW_CONTROL_ERROR, f"the initial window size {value} overflows a stream's window")
                self._stream_room = value
            elif name == ENABLE_PUSH:
                if value > (0 if self._client else 1):
                    raise _ProtocolViolation(PROTOCOL_ERROR, f"ENABLE_PUSH cannot be {value}")
            elif name == HEADER_TABLE_SIZE:
                self._forget_table = True  # the encoder uses no table, but must still acknowledge a size change
            elif name == MAX_FRAME_SIZE:
                if not FRAME <= value < 1 << 24:
                    raise _ProtocolViolation(PROTOCOL_ERROR, f"the maximum frame size {value} is out of range")
                self._frame = min(value, 1 << 18)
        self.out += _encode_frame(SETTINGS, ACK, 0)
        self._flush_all_streams()
