"""A gRPC server for trio, on real or simulated sockets.

A method maps request bytes to response bytes.  There are four kinds:

- `Prompt` methods respond immediately, in request order, and need no task.
- `Lasting` methods start work that finishes even if the caller disconnects or times out.  They respond through a callback, and need no
  task.
- `Streaming` methods produce messages as fast as the caller reads them, and stop when the call ends.
- `DuplexMethod` methods respond to each message in a stream of requests.

Each connection has one task that reads, dispatches and writes.  If a client stops reading responses, the server stops reading its requests,
and other clients are unaffected.  A silent client is pinged.

The server uses non-blocking sockets directly, and trio only waits for readiness.  Any task can therefore write a response immediately.
"""

import errno
import socket
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from functools import partial
from math import inf

import trio

from .grpc_http2 import HEADER_LIMIT, PROTOCOL_ERROR, Data, Fields, Http2, Reset, encode_header_block
from .grpc_status import MESSAGE_LIMIT, RpcError, Status, build_trailers, frame, read_message, read_timeout

__all__ = ["ClientInputSignal", "DuplexMethod", "Lasting", "Method", "Prompt", "Reply", "Server", "Streaming"]


type Reply = Callable[[bytes | Exception], None]
"""A callback that takes a call's response or error.  Call it once."""


@dataclass(frozen=True, slots=True)
class Prompt:
    """A method that returns its response directly, or returns a function that the server runs in a thread to build the response."""

    answer: Callable[[bytes], bytes | Callable[[], bytes]]


@dataclass(frozen=True, slots=True)
class Lasting:
    """A method whose work continues even if the caller disconnects.  It passes its response to a callback, possibly before returning."""

    answer: Callable[[bytes, Reply], None]


@dataclass(frozen=True, slots=True)
class Streaming:
    """Answers with any number of messages.  Set `eager` if the next message may take long, so that each is sent at once."""

    answer: Callable[[bytes], AsyncGenerator[bytes]]
    eager: bool = False


@dataclass(frozen=True, slots=True)
class DuplexMethod:
    """Answers each message of a request stream with one message, until the client ends the stream."""

    answer: Callable[[bytes], bytes]


type Method = Prompt | Lasting | Streaming | DuplexMethod

SILENCE = 60.0
"""Seconds of silence after which a client is pinged."""

PATIENCE = 20.0
"""Seconds that a client has to answer a ping, or to send its HTTP/2 preface."""

READ = 65536
CHUNK = 32768
"""The default for `Server.portion`."""

UNFINISHED = 16_000_000
"""Maximum total size in bytes of the incomplete requests on one connection."""

_TOO_MUCH = f"this connection has {UNFINISHED} bytes in unfinished requests"
_TOO_LATE = "the time that the caller gave is over"

_TOO_MANY = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
"""Errors of `accept` that leave the connection in the backlog."""

_HEADERS = encode_header_block([(b":status", b"200"), (b"content-type", b"application/grpc")]).replace(b"\0\x07:status\x03200", b"\x88")
_DONE = encode_header_block([(b"grpc-status", b"0")])


@dataclass(slots=True, eq=False)
class _CallState:
    """The state of one call."""

    stream: int
    path: bytes
    deadline: float
    body: bytearray = field(default_factory=bytearray)
    began: bool = False
    """Whether the whole request has arrived."""
    duplex: bool = False
    missing: int | None = None
    """Bytes that `content-length` announced and that have not arrived, or None without that field."""
    scope: trio.CancelScope | None = None
    """Set when a streamed response has started."""


class ClientInputSignal:
    """Lets the streams of one connection wait for input from their client, which may have opened a flow-control window."""

    def __init__(self) -> None:
        self._event: trio.Event | None = None

    async def wait(self) -> None:
        """Wait for the next call of `notify_all`."""
        if self._event is None:
            self._event = trio.Event()
        await self._event.wait()

    def notify_all(self) -> None:
        """Wake every waiting task."""
        if self._event is not None:
            self._event.set()
            self._event = None


class Server:
    """A server that dispatches calls by path, `/package.Service/Method`.

    `explain` converts a method's exception into the error for the client.  If it returns None, the exception is a bug.  The server then
    logs it and ends only that call, with status UNKNOWN.
    """

    portion = CHUNK
    """Bytes of a streamed response to write at once, and to buffer for a slow reader."""

    wakeup_type = ClientInputSignal

    def __init__(self, methods: Mapping[str, Method], explain: Callable[[Exception], RpcError | None], log: Callable[[str], None]) -> None:
        self.methods = {path.encode("ascii"): method for path, method in methods.items()}
        self.explain = explain
        self.log = log
        self.connections: dict[_Connection, None] = {}
        self.ending = False
        self._expiry = trio.CancelScope()
        self._quiet = trio.Event()

    async def serve(self, listeners: Sequence[socket.socket], *, grace: float = 5.0, stop: trio.Event | None = None) -> None:
        """Serve until `stop` is set, then close the listeners and give open calls up to `grace` seconds to finish."""
        stop = trio.Event() if stop is None else stop
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._ping_silent_clients)
            nursery.start_soon(self._expire_calls_forever)
            async with trio.open_nursery() as accepting:
                for listener in listeners:
                    accepting.start_soon(self._accept_connections, listener, nursery)
                await stop.wait()
                accepting.cancel_scope.cancel()
            self.ending = True
            for connection in tuple(self.connections):
                connection.send_goaway()
            with trio.move_on_after(grace):
                while self.connections:
                    self._quiet = trio.Event()
                    await self._quiet.wait()
            nursery.cancel_scope.cancel()

    async def _accept_connections(self, listener: socket.socket, nursery: trio.Nursery) -> None:
        try:
            while True:
                await trio.lowlevel.wait_readable(listener)
                try:
                    client, _ = listener.accept()
                except OSError as error:
                    if error.errno in _TOO_MANY:
                        self.log(f"a connection cannot be accepted: {error.strerror}")
                        await trio.sleep(0.1)
                    continue  # other errors mean that the connection ended in the backlog
                nursery.start_soon(self._serve_connection, client)
        finally:
            _close_socket(listener)

    async def _serve_connection(self, client: socket.socket) -> None:
        connection = _Connection(self, client)
        self.connections[connection] = None
        try:
            client.setblocking(False)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await connection.run()
        except Exception as error:  # noqa: BLE001  # a failure on one connection must not affect the others
            self.log(f"defect: a connection failed: {error!r}")
        finally:
            del self.connections[connection]
            if not self.connections:
                self._quiet.set()
            _close_socket(client)

    def has_one_call(self) -> bool:
        """Return whether there is exactly one connection, with exactly one open call."""
        return len(self.connections) == 1 and next(iter(self.connections)).http.open_stream_count == 1

    async def _ping_silent_clients(self) -> None:
        """Ping silent clients, and drop those that do not respond."""
        while True:
            await trio.sleep(PATIENCE / 2)
            now = trio.current_time()
            for connection in tuple(self.connections):
                if connection.spoke:
                    connection.heard, connection.asked, connection.spoke = now, False, False
                silent = now - connection.heard
                if silent > SILENCE + PATIENCE or (silent > PATIENCE and not connection.http.begun):
                    connection.scope.cancel()
                elif silent > SILENCE and not connection.asked:
                    connection.asked = True
                    connection.http.ping()
                    connection.flush_output()

    def register_deadline(self, deadline: float) -> None:
        """Register the deadline of an open call."""
        if deadline < self._expiry.deadline:  # setting a deadline is costly
            self._expiry.deadline = deadline

    async def _expire_calls_forever(self) -> None:
        """Fail calls as their deadlines pass."""
        while True:
            with self._expiry:
                await trio.sleep_forever()
            now, soonest = trio.current_time(), inf
            for connection in tuple(self.connections):
                soonest = min(soonest, connection.fail_expired_calls(now))
            self._expiry = trio.CancelScope(deadline=soonest)


def _close_socket(sock: socket.socket) -> None:
    trio.lowlevel.notify_closing(sock)
    with suppress(OSError):  # the descriptor is released even so
        sock.close()


class _Connection:
    """The server's end of one client connection."""

    def __init__(self, server: Server, client: socket.socket) -> None:
        self.http = Http2(client=False)
        self.heard = trio.current_time()
        self.spoke = False
        """Whether data has arrived since `heard` was last updated."""
        self.asked = False
        self.scope = trio.CancelScope()
        self._nursery: trio.Nursery
        self._server = server
        self._socket = client
        self._calls: dict[int, _CallState] = {}
        self._checked_headers: Mapping[bytes, bytes] | None = None
        self._unfinished = 0
        self._writing: trio.Event | None = None
        self._busy = False
        """Whether received data is being processed.  Output is held back meanwhile, and then sent in one write."""
        self._gone = False
        self._ended = False
        self._input = server.wakeup_type()

    async def run(self) -> None:
        """Serve the client until it disconnects or violates the protocol, or until its last call ends during a shutdown."""
        with self.scope:
            async with trio.open_nursery() as self._nursery:
                try:
                    await self._read_requests()
                finally:
                    self._ended = True  # before the nursery closes, or `flush_output` would raise in a task that all clients share
                self._nursery.cancel_scope.cancel()
        if not self._gone:
            with trio.move_on_after(1.0):
                await self.flush()

    async def _read_requests(self) -> None:
        http, client = self.http, self._socket
        wait = trio.lowlevel.wait_readable
        self.flush_output()
        while not http.over and not (self._server.ending and http.idle):
            if http.out:
                await self.flush()
            await wait(client)
            try:
                data = client.recv(READ)
            except BlockingIOError:
                continue
            except OSError:
                self._gone = True  # a client may drop the connection at any time
                break
            if not data:
                break
            self.spoke = self._busy = True
            for event in http.receive(data):
                if type(event) is Data:
                    self._handle_data(event)
                elif type(event) is Fields:
                    self._handle_headers(event)
                elif type(event) is Reset:
                    self._drop_call(event.stream)
            self._busy = False
            self._input.notify_all()
            self.flush_output()

    def send_goaway(self) -> None:
        """Send GOAWAY.  The connection closes when its last open call ends."""
        self.http.send_goaway()
        self.flush_output()

    def flush_output(self) -> None:
        """Send as much pending output as the socket accepts, and start a task for the rest."""
        if self._busy or self._writing is not None or self._ended:
            return
        self._send_pending_output()
        if self.http.out:
            self._nursery.start_soon(self.flush)
        elif self._server.ending and self.http.idle:
            self.scope.cancel()  # the server is stopping, and the last call has ended

    def _send_pending_output(self) -> None:
        out = self.http.out
        try:
            if out:
                del out[: self._socket.send(out)]
        except BlockingIOError:
            pass
        except OSError:
            self._gone = True
            out.clear()
            self.scope.cancel()

    async def flush(self) -> None:
        """Send all pending output.  If another task is already doing so, wait for it, so that output cannot pile up."""
        if self._writing is not None:
            await self._writing.wait()
            return
        written = self._writing = trio.Event()
        try:
            self._send_pending_output()
            while self.http.out:
                await trio.lowlevel.wait_writable(self._socket)
                self._send_pending_output()
        finally:
            self._writing = None
            written.set()
        self.flush_output()

    # -- calls ----------------------------------------------------------------------------------------

    def _handle_headers(self, event: Fields) -> None:
        if event.stream in self._calls:  # trailers
            if event.ended and not any(name.startswith(b":") for name in event.fields):
                self._handle_data(Data(event.stream, b"", ended=True))
            else:
                self._reject_malformed(event.stream)
            return
        fields = event.fields
        if fields is self._checked_headers and not event.ended:  # the same header block as before, which already passed the checks
            self._calls[event.stream] = _CallState(event.stream, fields[b":path"], inf)
            return
        if not all(map(fields.get, (b":method", b":scheme", b":path"))):
            self._reject_malformed(event.stream)
            return
        if not fields.get(b"content-type", b"").startswith(b"application/grpc") or fields.get(b":method") != b"POST":
            self.http.finish(event.stream, encode_header_block([(b":status", b"415")]))
            return
        call = self._calls[event.stream] = _CallState(event.stream, fields[b":path"], inf)
        if (length := fields.get(b"content-length")) is not None:
            if not length.isdigit() or len(length) > 20:
                self._reject_malformed(event.stream)
                return
            call.missing = int(length)
        if event.oversized:
            self._fail_call(call, RpcError(Status.RESOURCE_EXHAUSTED, f"the call has more than {HEADER_LIMIT} bytes of metadata"))
            return
        method = self._server.methods.get(call.path)
        if method is None:
            self._fail_call(call, RpcError(Status.UNIMPLEMENTED, f"there is no method {call.path.decode('latin-1')}"))
            return
        try:
            timeout = read_timeout(fields.get(b"grpc-timeout", b""))
        except RpcError as error:
            self._fail_call(call, error)
            return
        if timeout is not None:
            call.deadline = trio.current_time() + timeout
            self._server.register_deadline(call.deadline)
        if type(method) is DuplexMethod:
            self._nursery.start_soon(self._stream_answer, call, partial(self._answer_duplex_requests, call, method), True)
            call.duplex = True
        if event.ended:
            self._handle_data(Data(event.stream, b"", ended=True))
        elif timeout is None and length is None and not call.duplex:
            self._checked_headers = fields

    def _reject_malformed(self, stream: int) -> None:
        self._drop_call(stream)
        self.http.reset(stream, PROTOCOL_ERROR)

    def _handle_data(self, event: Data) -> None:
        call = self._calls.get(event.stream)
        if call is None or call.began:
            return
        if call.missing is not None:
            call.missing -= len(event.data)
            if call.missing < 0 or (event.ended and call.missing):
                self._reject_malformed(event.stream)
                return
        if call.deadline < inf and call.deadline <= trio.current_time():  # the timer's task may not have run yet
            self._fail_call(call, RpcError(Status.DEADLINE_EXCEEDED, _TOO_LATE))
            return
        if call.duplex:
            self._buffer_requests(call, event)
            return
        body: bytes | bytearray = event.data
        if call.body or not event.ended:
            call.body += body
            self._unfinished += len(body)
            body = call.body
        try:
            request = self._extract_request(body, ended=event.ended)
        except RpcError as error:
            self._fail_call(call, error)
            return
        if request is not None:
            if call.body:
                self._unfinished -= len(call.body)
                call.body = bytearray()
            call.began = True
            self._start_call(call, self._server.methods[call.path], request)

    def _extract_request(self, body: bytes | bytearray, *, ended: bool) -> bytes | None:
        """Return the request message once the stream has ended, or None until then.  Reject an invalid request as early as possible."""
        found = read_message(body, MESSAGE_LIMIT)
        if not ended:
            if self._unfinished > UNFINISHED:
                raise RpcError(Status.RESOURCE_EXHAUSTED, _TOO_MUCH)
            return None
        if found is None and body:
            raise RpcError(Status.INTERNAL, "the request ends within a message")
        if found is None or found[1] != len(body):
            raise RpcError(Status.UNIMPLEMENTED, "the request is not exactly one message")
        return found[0]

    def _buffer_requests(self, call: _CallState, event: Data) -> None:
        """Keep the data of a duplex call for its task, which answers only as fast as the client reads."""
        call.body += event.data
        call.began = event.ended
        self._unfinished += len(event.data)
        if self._unfinished > UNFINISHED:
            self._fail_call(call, RpcError(Status.RESOURCE_EXHAUSTED, _TOO_MUCH))

    async def _answer_duplex_requests(self, call: _CallState, method: DuplexMethod) -> AsyncGenerator[bytes]:
        while call.body or not call.began:
            found = read_message(call.body, MESSAGE_LIMIT)
            if found is not None:
                request, end = found
                del call.body[:end]
                self._unfinished -= end
                yield method.answer(request)
            elif call.began:
                raise RpcError(Status.INTERNAL, "the stream of requests ends within a message")
            else:
                await self._input.wait()

    def _start_call(self, call: _CallState, method: Method, request: bytes) -> None:
        if type(method) is Prompt:
            try:
                answer = method.answer(request)
            except Exception as error:  # noqa: BLE001  # a bug in one method must not end other calls
                self._fail_call(call, self._to_rpc_error(call, error))
            else:
                if isinstance(answer, bytes):
                    self._send_response(call, answer)
                else:
                    self._nursery.start_soon(self._compute_answer, call, answer)
            return
        if type(method) is Lasting:
            try:
                method.answer(request, partial(self._reply_and_flush, call))
            except Exception as error:  # noqa: BLE001
                self._fail_call(call, self._to_rpc_error(call, error))
        elif type(method) is Streaming:
            self._nursery.start_soon(self._stream_answer, call, partial(method.answer, request), method.eager)

    async def _compute_answer(self, call: _CallState, answer: Callable[[], bytes]) -> None:
        try:
            made = await trio.to_thread.run_sync(answer)
        except Exception as error:  # noqa: BLE001
            self._reply_and_flush(call, error)
        else:
            self._reply_and_flush(call, made)

    def _reply_and_flush(self, call: _CallState, answer: bytes | Exception) -> None:
        if isinstance(answer, Exception):
            self._fail_call(call, self._to_rpc_error(call, answer))
        else:
            self._send_response(call, answer)
        self.flush_output()

    async def _stream_answer(self, call: _CallState, start: Callable[[], AsyncGenerator[bytes]], eager: bool) -> None:
        """Send the messages of a generator.  With `eager`, send each one immediately.  Otherwise batch them up to `Server.portion` bytes."""
        http, stream, portion = self.http, call.stream, self._server.portion
        if stream not in self._calls:  # it was reset, or has failed, before this task started
            return
        with trio.CancelScope() as call.scope:
            http.send_fields(stream, _HEADERS)
            try:
                async with aclosing(start()) as messages:
                    async for message in messages:
                        http.send(stream, frame(message))
                        if eager:
                            self.flush_output()
                        while len(http.out) > portion or http.blocked_bytes(stream) > portion:
                            await self._wait_for_progress()
            except Exception as error:  # noqa: BLE001
                self._fail_call(call, self._to_rpc_error(call, error))
            else:
                self._drop_call(stream)
                http.finish(stream, _DONE)
        self.flush_output()

    async def _wait_for_progress(self) -> None:
        """Flush pending output.  If there is none, wait for input from the client, which may open its window."""
        if self.http.out:
            await self.flush()
        else:
            await self._input.wait()

    def _to_rpc_error(self, call: _CallState, error: Exception) -> RpcError:
        told = error if isinstance(error, RpcError) else self._server.explain(error)
        if told is not None:
            return told
        self._server.log(f"defect: {call.path.decode('latin-1')} failed: {type(error).__name__}: {error}")
        return RpcError(Status.UNKNOWN, f"the daemon has a defect: {type(error).__name__}: {error}")

    def _send_response(self, call: _CallState, answer: bytes) -> None:
        if self._calls.pop(call.stream, None) is not None:
            self.http.send_response(call.stream, _HEADERS, frame(answer), _DONE)

    def _fail_call(self, call: _CallState, error: RpcError) -> None:
        if call.stream in self._calls:
            self._drop_call(call.stream)
            self.http.finish(call.stream, (_HEADERS if call.scope is None else b"") + encode_header_block(build_trailers(error)))

    def _drop_call(self, stream: int) -> None:
        """Drop a call's state, and cancel its streaming task if it has one."""
        call = self._calls.pop(stream, None)
        if call is not None:
            self._unfinished -= len(call.body)
            call.body = bytearray()
            if call.scope is not None:
                call.scope.cancel()

    def fail_expired_calls(self, now: float) -> float:
        """Fail the calls whose deadline has passed, and return the next deadline."""
        soonest = inf
        for call in tuple(self._calls.values()):
            if call.deadline <= now:
                self._fail_call(call, RpcError(Status.DEADLINE_EXCEEDED, _TOO_LATE))
            else:
                soonest = min(soonest, call.deadline)
        self.flush_output()
        return soonest
