"""HTTP/2 (RFC 9113) as far as gRPC needs it, without I/O: bytes go in, events come out, and what is to be sent gathers in `out`.

The library h2 does more, and takes twenty times as long for a call (`benchmarks/http2.py`), which would be most of what one costs.  Left
out here are priorities, which the RFC has taken back, pushes, and whatever only browsers use.  Header compression is read with the library
hpack; what is sent is never compressed, so that it is made once and stays the same.

**Flow control.**  Data wait in their stream until both windows of the other side allow them.  What was received counts as taken at once:
whoever uses a connection decides how much of it he keeps, and stops reading the socket if it is too much.

**Errors** are those of the RFC: of a stream, which is reset, or of the whole connection, which then says GOAWAY and is `over`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from struct import Struct
from typing import TypeAlias

try:
    from hpack import Decoder, HPACKError
except ImportError:
    raise ImportError("Statehouse reads HTTP/2 with the library hpack: pip install 'killpoint[statehouse]'") from None

__all__ = ["CANCEL", "NO_ERROR", "REFUSED_STREAM", "Away", "Data", "Event", "Fields", "Http2", "Reset", "fields_block"]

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
"""Bytes of the largest frame that is accepted and, unless the other side allows more, sent: the smallest limit that there is."""

HEADER_LIMIT = 16384
"""Bytes of the header fields of one call, counted as in RFC 9113 section 6.5.2.  Larger fields fail that call only."""

BLOCK_LIMIT = 1 << 20
"""Bytes of a header block, and of the fields in it, that end the connection.

Even the block of a refused call must be decoded, because it updates the compression table that all streams share.
"""

STREAMS = 100
"""Calls that a client may have open at once."""

LARGEST = 2**31 - 1
WINDOW = 1 << 20
"""Bytes of one stream that may be under way to here."""
CONNECTION_WINDOW = 4 << 20

_cut = Struct("!HBBBL").unpack_from
_pack = Struct("!HBBBL").pack
_setting = Struct("!HL")
_pair = Struct("!LL")


@dataclass(slots=True)
class Fields:
    """The header or trailer fields of a stream; do not change them."""

    stream: int
    fields: Mapping[bytes, bytes]
    ended: bool

    @property
    def oversized(self) -> bool:
        """Whether the fields exceed `HEADER_LIMIT`."""
        return sum(len(name) + len(value) + 32 for name, value in self.fields.items()) > HEADER_LIMIT


@dataclass(slots=True)
class Data:
    """Some of a stream's body."""

    stream: int
    data: bytes
    ended: bool


@dataclass(slots=True)
class Reset:
    """The other side gave a stream up."""

    stream: int
    code: int


@dataclass(slots=True)
class Away:
    """The other side takes no new streams; those above `last` it has not looked at."""

    last: int
    code: int
    text: str


Event: TypeAlias = Fields | Data | Reset | Away


class _Broken(Exception):  # noqa: N818  # never leaves this module
    """The other side breaks the protocol, for which the connection ends."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


@dataclass(slots=True, eq=False)
class _Stream:
    """One stream that is open in some direction."""

    room: int
    """Bytes that the other side still takes."""
    granted: int
    """Bytes that it may still send."""
    waiting: bytearray | None = None
    """Data that found no room."""
    tail: bytes | None = None
    """What ends the stream, once nothing waits."""
    remote_ended: bool = False
    local_ended: bool = False


def fields_block(fields: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Header fields as they are sent: each as a literal that leaves no trace in the compression's table."""
    out = bytearray()
    for name, value in fields:
        out += b"\0" + _length(len(name)) + name + _length(len(value)) + value
    return bytes(out)


def _length(size: int) -> bytes:
    if size < 127:
        return bytes([size])
    out = bytearray(b"\x7f")
    size -= 127
    while size > 127:
        out.append(size & 127 | 128)
        size >>= 7
    out.append(size)
    return bytes(out)


def _frame(kind: int, flags: int, stream: int, payload: bytes | bytearray = b"") -> bytes:
    size = len(payload)
    return _pack(size >> 8, size & 255, kind, flags, stream) + payload


class Http2:
    """One side of a connection.  `window` is the number of bytes that the other side may send ahead in each stream."""

    def __init__(self, *, client: bool, window: int = WINDOW) -> None:
        self.out = bytearray()
        """What is to be sent; whoever sends it takes it away."""
        self.over = ""
        """Why nothing more can come of this connection; empty as long as it is good."""
        self.begun = False
        """Whether the other side has said that it speaks HTTP/2."""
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
        self.out += (PREFACE if client else b"") + _frame(SETTINGS, 0, 0, b"".join(_setting.pack(*one) for one in settings))
        self._grant(0, CONNECTION_WINDOW - 65535)

    # -- sending --------------------------------------------------------------------------------------

    def request(self, block: bytes, body: bytes) -> int:
        """Open a stream with header fields (`fields_block`) and its whole body; returns its number."""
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
                    *(_pack(fields >> 8, fields & 255, HEADERS, END_HEADERS, stream), block),
                    *(_pack(size >> 8, size & 255, DATA, END_STREAM, stream), body),
                )
            )
        else:
            self._send_block(0, stream, block)
            self.send(stream, body, last=True)
        return stream

    def answer(self, stream: int, block: bytes, body: bytes, trailers: bytes) -> None:
        """Send a whole answer: header fields, body and trailers."""
        state = self._streams.get(stream)
        if state is None:
            return
        size = len(body)
        if state.waiting is None and size <= self._frame and size <= state.room and size <= self._room and not self._forget_table:
            self._room -= size
            fields, last = len(block), len(trailers)
            self.out += b"".join(
                (
                    *(_pack(fields >> 8, fields & 255, HEADERS, END_HEADERS, stream), block),
                    *(_pack(size >> 8, size & 255, DATA, 0, stream), body),
                    *(_pack(last >> 8, last & 255, HEADERS, END_HEADERS | END_STREAM, stream), trailers),
                )
            )
            self._end(stream, state)
        else:
            self.send_fields(stream, block)
            self.send(stream, body)
            self.finish(stream, trailers)

    def send_fields(self, stream: int, block: bytes) -> None:
        """Send header fields, which are followed by data or trailers."""
        if stream in self._streams:
            self._send_block(0, stream, block)

    def send(self, stream: int, data: bytes, *, last: bool = False) -> None:
        """Send data, or keep them until there is room."""
        state = self._streams.get(stream)
        if state is None:
            return
        size = len(data)
        if state.waiting is None and size <= self._frame and size <= state.room and size <= self._room:
            state.room -= size
            self._room -= size
            self.out += _frame(DATA, END_STREAM if last else 0, stream, data)
            if last:
                self._end(stream, state)
            return
        if state.waiting is None:
            state.waiting = bytearray()
        state.waiting += data
        if last:
            state.tail = b""
        self._push(stream, state)

    def finish(self, stream: int, block: bytes) -> None:
        """End a stream with trailers, after all that still waits."""
        state = self._streams.get(stream)
        if state is None:
            return
        if state.waiting is None:
            self._send_block(END_STREAM, stream, block)
            self._end(stream, state)
        else:
            state.tail = block

    def reset(self, stream: int, code: int) -> None:
        """Give a stream up."""
        if self._streams.pop(stream, None) is not None:
            self.out += _frame(RST_STREAM, 0, stream, code.to_bytes(4, "big"))

    def ping(self) -> None:
        """Ask for a sign of life."""
        self.out += _frame(PING, 0, 0, b"killpnt?")

    def leave(self) -> None:
        """Take no new streams; those that are open go on."""
        if not self._leaving and not self.over:
            self._leaving = True
            self._goaway(NO_ERROR, "the daemon ends")

    def waiting(self, stream: int) -> int:
        """Bytes of a stream that have found no room yet."""
        state = self._streams.get(stream)
        return len(state.waiting) if state is not None and state.waiting is not None else 0

    def is_open(self, stream: int) -> bool:
        """Whether anything can still be sent in a stream."""
        state = self._streams.get(stream)
        return state is not None and not state.local_ended

    @property
    def open(self) -> int:
        """How many streams are open."""
        return len(self._streams)

    @property
    def idle(self) -> bool:
        """Whether no stream is open."""
        return not self._streams

    def _send_block(self, flags: int, stream: int, block: bytes) -> None:
        if self._forget_table:
            self._forget_table = False
            block = b"\x20" + block
        self.out += _frame(HEADERS, flags | END_HEADERS, stream, block)

    def _push(self, stream: int, state: _Stream) -> None:
        """Send as much of what waits as there is room for."""
        waiting = state.waiting
        assert waiting is not None
        while waiting:
            size = min(len(waiting), self._frame, state.room, self._room)
            if size <= 0:
                return
            ends = state.tail == b"" and size == len(waiting)
            self.out += _frame(DATA, END_STREAM if ends else 0, stream, waiting[:size])
            del waiting[:size]
            state.room -= size
            self._room -= size
        state.waiting = None
        if state.tail is not None:
            if state.tail:
                self._send_block(END_STREAM, stream, state.tail)
            self._end(stream, state)

    def _push_all(self) -> None:
        for stream, state in list(self._streams.items()):
            if state.waiting is not None:
                self._push(stream, state)

    def _end(self, stream: int, state: _Stream) -> None:
        state.local_ended = True
        if state.remote_ended:
            del self._streams[stream]
        elif not self._client:
            # The answer is complete, so what is still to come of the request is of no use to anybody.
            self.reset(stream, NO_ERROR)

    def _grant(self, stream: int, size: int) -> None:
        self.out += _frame(WINDOW_UPDATE, 0, stream, size.to_bytes(4, "big"))

    def _goaway(self, code: int, text: str) -> None:
        self.out += _frame(GOAWAY, 0, 0, _pair.pack(self._last, code) + text.encode())

    # -- receiving ------------------------------------------------------------------------------------

    def receive(self, data: bytes) -> list[Event]:
        """Take what the other side has sent.  Afterwards look at `out` and `over`."""
        events: list[Event] = []
        if self.over:
            return events
        if self._buffer:
            data = self._buffer + data
        at = 0
        try:
            if not self.begun:
                at = self._begin(data)
                if not self.begun:
                    self._buffer = data
                    return events
            end = len(data)
            while end - at >= 9:
                high, low, kind, flags, stream = _cut(data, at)
                start = at + 9
                stop = start + (high << 8 | low)
                if stop > end and stop - start <= FRAME:
                    break
                at = stop
                stream &= LARGEST
                payload = data[start:stop]
                if kind <= HEADERS and self._block is None and not flags & _UNUSUAL and stop - start <= FRAME:
                    if kind == DATA:
                        self._take_data(flags, stream, payload, stop - start, events)
                        continue
                    fields = self._known.get(payload)
                    if fields is not None and flags & END_HEADERS:
                        self._take_fields(stream, fields, flags & END_STREAM != 0, events)
                        continue
                self._take(kind, flags, stream, payload, events)
        except _Broken as broken:
            self._goaway(broken.code, str(broken))
            self.over = str(broken)
        self._buffer = data[at:]
        return events

    def _begin(self, buffer: bytes) -> int:
        """Check how the other side begins: with a preface, if it is a client, and with its settings.  Returns where frames go on."""
        start = 0 if self._client else len(PREFACE)
        if not self._client and buffer[:start] != PREFACE[: len(buffer)]:
            raise _Broken(PROTOCOL_ERROR, "this is a gRPC service, and what came is no HTTP/2")
        if len(buffer) < start + 9:
            return 0
        if buffer[start + 3] != SETTINGS or buffer[start + 4] & ACK:
            raise _Broken(PROTOCOL_ERROR, "the first frame is not SETTINGS")
        self.begun = True
        return start

    def _take(self, kind: int, flags: int, stream: int, payload: bytes, events: list[Event]) -> None:
        if len(payload) > FRAME:
            raise _Broken(FRAME_SIZE_ERROR, f"a frame has more than {FRAME} bytes")
        if self._block is not None and (kind != CONTINUATION or stream != self._block[0]):
            raise _Broken(PROTOCOL_ERROR, "another frame stands within a header block")
        if kind == HEADERS:
            payload = self._without_padding(flags, payload)
            if flags & WITH_PRIORITY:
                payload = payload[5:]
            self._take_block(flags, stream, flags, payload, events)
        elif kind == DATA:
            self._take_data(flags, stream, self._without_padding(flags, payload), len(payload), events)
        elif kind == CONTINUATION:
            if self._block is None:
                raise _Broken(PROTOCOL_ERROR, "a header block goes on that has not begun")
            _, first, block = self._block
            self._take_block(flags, stream, first, block + payload, events)
        elif kind == WINDOW_UPDATE:
            self._take_window(stream, payload)
        elif kind == SETTINGS:
            self._take_settings(flags, stream, payload)
        elif kind == PING:
            if len(payload) != 8 or stream:
                raise _Broken(FRAME_SIZE_ERROR, "a PING has not 8 bytes, or a stream")
            if not flags & ACK:
                self.out += _frame(PING, ACK, 0, payload)
        elif kind == RST_STREAM:
            if len(payload) != 4:
                raise _Broken(FRAME_SIZE_ERROR, "an RST_STREAM has not 4 bytes")
            self._must_be_known(stream)
            if self._streams.pop(stream, None) is not None:
                events.append(Reset(stream, int.from_bytes(payload, "big")))
        elif kind == GOAWAY:
            if len(payload) < 8 or stream:
                raise _Broken(FRAME_SIZE_ERROR, "a GOAWAY has less than 8 bytes, or a stream")
            last, code = int.from_bytes(payload[:4], "big") & LARGEST, int.from_bytes(payload[4:8], "big")
            events.append(Away(last, code, payload[8:].decode("utf-8", "replace")))
        elif kind == PUSH_PROMISE:
            raise _Broken(PROTOCOL_ERROR, "a push, which nobody wants here")

    def _must_be_known(self, stream: int) -> None:
        """A frame may come late for a stream that is over, but not early."""
        begun = stream < self._next if self._client else stream <= self._last or self._leaving
        if not stream or not stream & 1 or not begun:
            raise _Broken(PROTOCOL_ERROR, f"there has been no stream {stream}")

    @staticmethod
    def _without_padding(flags: int, payload: bytes) -> bytes:
        if not flags & PADDED:
            return payload
        if not payload or payload[0] >= len(payload):
            raise _Broken(PROTOCOL_ERROR, "a frame has more padding than bytes")
        return payload[1 : len(payload) - payload[0]]

    def _take_data(self, flags: int, stream: int, data: bytes, size: int, events: list[Event]) -> None:
        """Take data that were `size` bytes with their padding."""
        state = self._streams.get(stream)
        if state is None:
            self._must_be_known(stream)
        self._granted -= size
        if self._granted < 0:
            raise _Broken(FLOW_CONTROL_ERROR, "more data than the connection's window allows")
        if self._granted < CONNECTION_WINDOW // 2:
            self._grant(0, CONNECTION_WINDOW - self._granted)
            self._granted = CONNECTION_WINDOW
        if state is None:
            return  # it was reset while this was under way
        ended = bool(flags & END_STREAM)
        if state.remote_ended:
            self.reset(stream, STREAM_CLOSED)
            events.append(Reset(stream, STREAM_CLOSED))
            return
        state.granted -= size
        if state.granted < 0:
            self.reset(stream, FLOW_CONTROL_ERROR)
            events.append(Reset(stream, FLOW_CONTROL_ERROR))
            return
        if state.granted < self._window // 2 and not ended:
            self._grant(stream, self._window - state.granted)
            state.granted = self._window
        if ended:
            self._remote_end(stream, state)
        events.append(Data(stream, data, ended))

    def _remote_end(self, stream: int, state: _Stream) -> None:
        state.remote_ended = True
        if state.local_ended:
            del self._streams[stream]

    def _take_block(self, flags: int, stream: int, first: int, block: bytes, events: list[Event]) -> None:
        if len(block) > BLOCK_LIMIT:
            raise _Broken(ENHANCE_YOUR_CALM, f"a header block has more than {BLOCK_LIMIT} bytes")
        if not flags & END_HEADERS:
            self._block = stream, first, block
            return
        self._block = None
        self._take_fields(stream, self._decode(block), first & END_STREAM != 0, events)

    def _take_fields(self, stream: int, fields: Mapping[bytes, bytes], ended: bool, events: list[Event]) -> None:
        state = self._streams.get(stream)
        if state is None and not self._client and stream & 1 and stream > self._last:
            if self._leaving:
                return  # it is above the last one that GOAWAY named, so the client knows that nobody looks at it
            self._last = stream
            state = self._streams[stream] = _Stream(self._stream_room, self._window)
            if len(self._streams) > STREAMS:
                self.reset(stream, REFUSED_STREAM)
                return
        elif state is None:
            self._must_be_known(stream)
            return
        elif state.remote_ended or not (ended or self._client):
            self.reset(stream, STREAM_CLOSED)
            events.append(Reset(stream, STREAM_CLOSED))
            return
        if ended:
            self._remote_end(stream, state)
        events.append(Fields(stream, fields, ended))

    def _decode(self, block: bytes) -> Mapping[bytes, bytes]:
        """Read header fields.

        Clients send the same ones again and again, mostly as references into the table that both sides keep.  As long as that table does
        not change the same bytes mean the same fields, and need not be read again.
        """
        try:
            pairs = self._decoder.decode(block, raw=True)
        except HPACKError as error:
            raise _Broken(COMPRESSION_ERROR, f"a header block cannot be read: {error}") from None
        fields: dict[bytes, bytes] = {}
        for name, value in ((bytes(name), bytes(value)) for name, value in pairs):
            fields[name] = fields[name] + b"," + value if name in fields else value
        entries = self._decoder.header_table.dynamic_entries
        table = (entries[0] if entries else None), len(entries)
        if table[0] is not self._table[0] or table[1] != self._table[1] or len(self._known) >= 100:
            self._table = table
            self._known.clear()
        elif block[:1] and not 0x20 <= block[0] < 0x40 and len(block) + sum(map(len, fields.values())) <= 2 * HEADER_LIMIT:
            self._known[block] = fields  # but a change of the table's size must be carried out each time, and large blocks take memory
        return fields

    def _take_window(self, stream: int, payload: bytes) -> None:
        if len(payload) != 4:
            raise _Broken(FRAME_SIZE_ERROR, "a WINDOW_UPDATE has not 4 bytes")
        size = int.from_bytes(payload, "big") & LARGEST
        if stream == 0:
            self._room += size
            if not size or self._room > LARGEST:
                raise _Broken(FLOW_CONTROL_ERROR if size else PROTOCOL_ERROR, f"the connection's window grows by {size}")
            self._push_all()
            return
        self._must_be_known(stream)
        state = self._streams.get(stream)
        if state is None:
            return
        state.room += size
        if not size or state.room > LARGEST:
            raise _Broken(FLOW_CONTROL_ERROR if size else PROTOCOL_ERROR, f"a stream's window grows by {size}")
        if state.waiting is not None:
            self._push(stream, state)

    def _take_settings(self, flags: int, stream: int, payload: bytes) -> None:
        if stream or len(payload) % 6 or (flags & ACK and payload):
            raise _Broken(FRAME_SIZE_ERROR, "a SETTINGS frame has a strange length, or a stream")
        if flags & ACK:
            return
        for name, value in _setting.iter_unpack(payload):
            if name == INITIAL_WINDOW_SIZE:
                if value > LARGEST:
                    raise _Broken(FLOW_CONTROL_ERROR, f"an initial window of {value} bytes")
                for state in self._streams.values():
                    state.room += value - self._stream_room
                self._stream_room = value
            elif name == HEADER_TABLE_SIZE:
                self._forget_table = True  # the table is not used here, but a change of its size must be acknowledged in it
            elif name == MAX_FRAME_SIZE:
                if not FRAME <= value < 1 << 24:
                    raise _Broken(PROTOCOL_ERROR, f"frames of {value} bytes")
                self._frame = min(value, 1 << 18)
        self.out += _frame(SETTINGS, ACK, 0)
        self._push_all()
