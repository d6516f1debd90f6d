"""The main loop of a server's host, which copies bytes between simulated TCP connections and the real server."""

from __future__ import annotations

import select
import signal
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from .instance import set_clocks
from .lockstep import NEVER, Link, Lockstep, outside_host

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["Handshake", "Relay", "SocketOptions"]

SocketOptions = Mapping[tuple[int, int], int]
"""Values for `setsockopt`, by level and option."""

_CHUNK = 1 << 20


class Handshake:
    """A filter for the bytes of one client, which adapts its login.  This base class changes nothing."""

    def translate(self, data: bytes) -> tuple[bytes, bytes]:
        """Take the client's next bytes.  Return the bytes for the server, and a direct answer to the client."""
        return data, b""

    def explain_end(self) -> str:
        """Return advice if the client has left because of a limit of the simulation, and otherwise ""."""
        return ""


@dataclass(eq=False)
class _Connection:
    """One client.  `link` is opened when there are bytes for the server, and `output` waits for room in the client's socket."""

    peer: socket.socket
    handshake: Handshake
    link: Link | None = None
    output: bytearray = field(default_factory=bytearray)
    is_reading: bool = True


class _SignalledError(Exception):
    """Ends the wait for clients when SIGTERM arrives."""


class Relay:
    """The connections of one incarnation.

    Args:
        machine: The server's machine.
        server: The real server, which has started.
        create_handshake: Returns the filter for a new connection.
        options: The options of accepted sockets.
        stop_signal: The signal that the server gets when its host gets SIGTERM.
    """

    def __init__(
        self, machine: Machine, server: Lockstep, create_handshake: Callable[[], Handshake], options: SocketOptions, stop_signal: int
    ) -> None:
        self._machine = machine
        self._server = server
        self._create_handshake = create_handshake
        self._options = options
        self._stop_signal = stop_signal
        self._connections: dict[int, _Connection] = {}
        self._poller = select.poll()
        self._is_waiting = False
        self._must_stop = False

    def serve(self, port: int) -> None:
        """Serve clients until the server ends."""
        signal.signal(signal.SIGTERM, self._handle_sigterm)
        listener = socket.socket(socket.AF_INET6)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        listener.bind(("::", port))
        listener.listen(socket.SOMAXCONN)
        self._poller.register(listener, select.POLLIN)
        while self._server.status is None:
            inputs = []
            for descriptor, _events in self._wait():
                if descriptor == listener.fileno():
                    self._accept(listener)
                else:
                    inputs.append((self._connections[descriptor], self._read(self._connections[descriptor])))
            self._run_server(inputs)
            for connection in list(self._connections.values()):
                self._write(connection)

    def _handle_sigterm(self, _number: int, _frame: object) -> None:
        self._must_stop = True
        if self._is_waiting:
            raise _SignalledError

    def _wait(self) -> list[tuple[int, int]]:
        """Wait for clients, the server's next deadline or SIGTERM.  Return the events of the sockets."""
        milliseconds = None
        if self._must_stop or self._server.has_work:
            milliseconds = 0.0
        elif self._server.deadline != NEVER:
            remaining = self._server.deadline / 1e6 - self._machine.clock.monotonic() * 1e3
            milliseconds = min(max(remaining, 0.001), 1e9)
        self._is_waiting = True
        try:
            return self._poller.poll(milliseconds)
        except _SignalledError:
            return []
        finally:
            self._is_waiting = False

    def _accept(self, listener: socket.socket) -> None:
        try:
            peer, _ = listener.accept()
        except ConnectionError:
            return
        peer.setblocking(False)
        for (level, option), value in self._options.items():
            peer.setsockopt(level, option, value)
        self._connections[peer.fileno()] = _Connection(peer, self._create_handshake())
        self._poller.register(peer, select.POLLIN)

    def _read(self, connection: _Connection) -> bytes:
        """Return the new bytes of a client, and note the end of its stream."""
        try:
            data = connection.peer.recv(_CHUNK)
        except BlockingIOError:
            return b""
        except OSError:
            self._drop(connection)
            return b""
        if not data and connection.is_reading:
            connection.is_reading = False
            if advice := connection.handshake.explain_end():
                self._machine.world.event_log.log("stderr", advice)
        elif not data and not connection.output:
            self._drop(connection)  # after the end of the stream, only an error is reported
        return data

    def _run_server(self, inputs: list[tuple[_Connection, bytes]]) -> None:
        server = self._server
        with outside_host():
            set_clocks(server, self._machine)
            for connection, data in inputs:
                self._forward(connection, data)
            if self._must_stop:
                self._must_stop = False
                server.send_signal(self._stop_signal)
            server.settle()

    def _forward(self, connection: _Connection, data: bytes) -> None:
        request, answer = connection.handshake.translate(data)
        connection.output += answer
        if request and connection.link is None:
            connection.link = self._server.connect()
            assert self._machine.server is not None
            self._machine.server.is_used = True
        if connection.link is not None:
            self._server.send(connection.link, request)
            if not connection.is_reading:
                self._server.end_input(connection.link)

    def _write(self, connection: _Connection) -> None:
        """Send the server's output to a client, and close the connection when it has ended."""
        link, output = connection.link, connection.output
        if link is not None and link.received:
            output += link.received
            link.received.clear()
        if output:
            try:
                del output[: connection.peer.send(bytes(output[:_CHUNK]))]
            except BlockingIOError:
                pass
            except OSError:
                self._drop(connection)
                return
        has_ended = not connection.is_reading if link is None else link.closed
        if has_ended and not output:
            self._drop(connection)
            return
        events = select.POLLIN if connection.is_reading else 0
        if output:
            events |= select.POLLOUT
        self._poller.modify(connection.peer, events)

    def _drop(self, connection: _Connection) -> None:
        del self._connections[connection.peer.fileno()]
        self._poller.unregister(connection.peer)
        connection.peer.close()
        if connection.link is not None:
            with outside_host():
                self._server.close(connection.link)
