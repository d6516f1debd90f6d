"""A connection to a gRPC server that carries one call at a time.

Concurrent calls use separate connections.  That way no background task has to read, and a client needs no nursery.  An idle connection
answers no ping, so the server drops it in the end.  `is_stale` finds such a connection before it is used again.
"""

import errno
import os
import socket
from collections.abc import AsyncGenerator
from contextlib import suppress
from math import inf
from types import TracebackType
from typing import Self

import trio

from .grpc_http2 import CANCEL, Data, Event, Fields, GoAway, Http2, Reset, encode_header_block
from .grpc_status import describe_http_response, frame, is_foreign_response, read_message, read_status

__all__ = ["Channel", "LostError", "encode_request_headers"]

READ = 65536
SOON = 0.3
"""Seconds to wait for one address before trying the host's next address."""

LONGEST_IDLE = 30.0
"""Seconds after which an idle connection counts as stale.  A firewall may have dropped it without notifying either end."""

ANSWER_LIMIT = 256_000_000
"""Maximum size in bytes of one response message."""


class LostError(Exception):
    """The connection ended before the response arrived.  The server may or may not have executed the call."""


def encode_request_headers(path: str, authority: str) -> bytes:
    """Encode the request headers for a method.  The result can be reused for every call."""
    pairs = [
        *((":method", "POST"), (":scheme", "http"), (":path", path), (":authority", authority)),
        *(("te", "trailers"), ("content-type", "application/grpc"), ("user-agent", "killpoint-statehouse")),
    ]
    return encode_header_block([(name.encode("ascii"), value.encode("idna" if name == ":authority" else "ascii")) for name, value in pairs])


class Channel:
    """A client connection.  `good` is True if it can carry another call."""

    def __init__(self, sock: socket.socket) -> None:
        self.good = True
        self._socket = sock
        self._http = Http2(client=True)
        self._leaving = False
        self._late = False
        self._ended = True
        self._number = 0
        self._used_at = trio.current_time()
        self._body = bytearray()

    @classmethod
    async def open(cls, host: str, port: int) -> Self:
        """Connect to a server.

        Raises:
            OSError: The connection failed.
        """
        return cls(await _connect(host, port))

    async def call(self, block: bytes, request: bytes) -> bytes:
        """Send a request with the headers `block`, and return the response.

        Raises:
            RpcError: The server returned an error status.
            LostError: The connection ended.
        """
        self._start_request(block, request)
        answers: list[bytes] = []
        while not self._ended:
            answers += await self._receive_messages()
        if len(answers) != 1:
            raise LostError(f"the call returned OK with {len(answers)} responses instead of one")
        return answers[0]

    async def stream(self, block: bytes, request: bytes) -> AsyncGenerator[bytes]:
        """Send a request with the headers `block`, and yield the response messages as they arrive.

        Raises:
            RpcError: The server returned an error status.
            LostError: The connection ended.
        """
        self._start_request(block, request)
        while not self._ended:
            for message in await self._receive_messages():
                yield message

    def is_stale(self) -> bool:
        """Return whether this idle connection may be closed, or be about to be.  Unread input counts, since it may be a ping or GOAWAY."""
        if trio.current_time() - self._used_at > LONGEST_IDLE:
            return True
        try:
            self._socket.recv(1, socket.MSG_PEEK)
        except OSError as error:
            return not isinstance(error, BlockingIOError)
        return True

    def _start_request(self, block: bytes, request: bytes) -> None:
        self.good = False  # until the call completes, because it may be cancelled at any moment
        self._ended = False
        self._used_at = trio.current_time()
        self._body = bytearray()
        self._number = self._http.send_request(block, frame(request))

    async def _receive_messages(self) -> list[bytes]:
        """Exchange bytes with the server once, and return the messages that are now complete."""
        number = self._number
        messages: list[bytes] = []
        for event in await self._send_and_receive():
            if type(event) is GoAway:
                self._leaving = True
                if event.last < number:
                    raise LostError(f"the server takes no new calls: {event.text}")
            elif event.stream != number:  # type: ignore[union-attr]  # mypy does not narrow by `type(...) is`
                continue
            elif type(event) is Data:
                self._split_messages(event.data, messages)
                if event.ended:
                    raise LostError("the response ends without a status")
            elif type(event) is Reset:
                raise LostError(f"the server reset the call with HTTP/2 error code {event.code}")
            elif type(event) is Fields and event.ended:
                self._http.reset(number, CANCEL)  # has an effect only if the server answered before it had the whole request
                self.good = not self._leaving and not self._http.over
                self._ended = True
                error = read_status(event.fields)
                if error is not None:
                    raise error
                if self._body:
                    raise LostError("the response ends within a message")
            elif type(event) is Fields and is_foreign_response(event.fields):
                raise describe_http_response(event.fields)
        if self._http.over and not self._ended:
            raise LostError(f"the server violated the HTTP/2 protocol: {self._http.over}")
        return messages

    def _split_messages(self, data: bytes, messages: list[bytes]) -> None:
        """Buffer `data`, and append each message that is now complete to `messages`."""
        body: bytes | bytearray = data
        if self._body:
            self._body += data
            body = self._body
        start = 0
        while start < len(body) and (found := read_message(body, ANSWER_LIMIT, start=start)) is not None:
            message, start = found
            messages.append(message)
        if body is self._body:
            del self._body[:start]
        else:
            self._body += data[start:]

    async def _send_and_receive(self) -> list[Event]:
        """Send all pending bytes, receive once, and return the resulting HTTP/2 events."""
        http, sock = self._http, self._socket
        try:
            while http.out:
                try:
                    del http.out[: sock.send(http.out)]
                except BlockingIOError:
                    await trio.lowlevel.wait_writable(sock)
            received = None
            while received is None:
                await trio.lowlevel.wait_readable(sock)
                try:
                    received = sock.recv(READ)
                except BlockingIOError:
                    continue
        except (OSError, trio.ClosedResourceError) as error:
            raise LostError("nothing came" if self._late else f"the connection broke: {error}") from None
        if not received:
            raise LostError("the server closed the connection")
        return http.receive(received)

    def abort_after_timeout(self) -> None:
        """Close the connection after a timeout.  The waiting call raises `LostError`."""
        self._late = True
        self.close()

    def close(self) -> None:
        """Close the connection immediately."""
        self.good = False
        if self._socket.fileno() >= 0:
            _close_socket(self._socket)

    async def __aenter__(self) -> Self:
        """Return the channel, which is closed at the end of the block."""
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Close the channel."""
        self.close()


async def _connect(host: str, port: int) -> socket.socket:
    """Connect to the first address of `host` that accepts.  Each address but the last gets `SOON` seconds.

    Raises:
        OSError: No address accepted the connection.
    """
    found = await trio.socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    problem = OSError(errno.ETIMEDOUT, os.strerror(errno.ETIMEDOUT))
    for number, (family, kind, proto, _, address) in enumerate(found, 1):
        sock = socket.socket(family, kind, proto)
        try:
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with trio.move_on_after(inf if number == len(found) else SOON):
                with suppress(BlockingIOError):
                    sock.connect(address)
                await trio.lowlevel.wait_writable(sock)
                code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                if not code:
                    return sock
                problem = OSError(code, os.strerror(code))
        except OSError as error:
            problem = error
        except BaseException:
            _close_socket(sock)
            raise
        _close_socket(sock)
    raise problem


def _close_socket(sock: socket.socket) -> None:
    trio.lowlevel.notify_closing(sock)
    sock.close()
