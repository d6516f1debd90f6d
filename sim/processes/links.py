"""Copy data between a socket of a process host and its simulated socket.

Data moves only while the receiver has room, so a peer that does not read blocks the sender, as on a real network.
"""

import _socket
import fcntl
import socket
import struct
import termios
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from errno import EAGAIN, EDESTADDRREQ, ENOTCONN, EPIPE
from select import POLLERR, POLLHUP, POLLIN, POLLOUT
from typing import TYPE_CHECKING, Any

from ..engines.engine import Watch
from ..kernel.datagram_socket import DatagramSocket
from ..kernel.socket import SimSocket
from ..kernel.stream_socket import StreamSocket
from .errors import HostKilledError
from .protocol import FILLER, HAS_TOKEN, IS_ESTABLISHED

if TYPE_CHECKING:
    from .lockstep import Lockstep

__all__ = ["DatagramLink", "Handshake", "Link", "StreamLink"]

_CHUNK = 1 << 17
_NO_SIGNAL = int(getattr(socket, "MSG_NOSIGNAL", 0))  # older versions of macOS lack it
_ENDED = POLLHUP | POLLERR
_SO_TIMESTAMP = 29
_TIMESTAMP_SPACE = socket.CMSG_SPACE(16)
_RESET_ON_CLOSE = socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)


class Handshake:
    """A filter for the bytes of one client, which adapts its login.  This base class changes nothing."""

    def translate(self, data: bytes) -> tuple[bytes, bytes]:
        """Take the client's next bytes.  Return the bytes for the server, and a direct answer to the client."""
        return data, b""

    def translate_reply(self, data: bytes) -> bytes:
        """Take the server's next bytes, and return those for the client."""
        return data

    def explain_end(self) -> str:
        """Return advice if the client has left because of a limit of the simulation, and otherwise ""."""
        return ""


class Link:
    """A simulated socket, and the simulator's end of the Unix socket that the processes have in its place.

    Args:
        lockstep: The scheduler, which polls the real end.
        end: The real end.
        simulated: The simulated socket, which has no descriptor yet.
        mark: Called with the link when `deliver` has work.

    Attributes:
        error: The errno with which the connection has failed, until a process asks for it.
        process: The number of the process that has sent the latest data.
    """

    def __init__(self, lockstep: Lockstep, end: _socket.socket, simulated: SimSocket, mark: Callable[[Link], None]) -> None:
        self.socket = simulated
        self.error = self.process = 0
        self.is_closed = False
        self._lockstep = lockstep
        self._end = end
        self._mark: Callable[..., None] = lambda _value=None: mark(self)
        self._watch = Watch(self._mark)
        self._descriptor = simulated.stack.descriptors.add(simulated)
        simulated.nonblocking = True
        simulated.waiting.watches.append(self._watch)
        end.setblocking(False)
        lockstep.watch(end.fileno(), self.collect)

    def deliver(self) -> None:
        """Pass the news of the simulated socket to the processes."""
        self._watch.wake = self._mark

    def collect(self, events: int) -> None:
        """Pass what the processes have done with their socket to the simulated one."""
        raise NotImplementedError

    def check(self, events: int) -> int:
        """Return the errno of a call or 0, and the flags of `CHECK`.  `events` is POLLIN to receive, POLLOUT to send, and 0 to shut down."""
        raise NotImplementedError

    @property
    def failures(self) -> int:
        """The events among POLLERR and POLLHUP that the processes' socket should show."""
        return POLLERR if self.error else 0

    @property
    def has_backlog(self) -> bool:
        """Whether data or a connection waits for the processes."""
        raise NotImplementedError

    def _send_token(self) -> None:
        """Make the processes' socket readable."""
        with suppress(OSError):
            self._end.send(b"!", _NO_SIGNAL)

    def _check_alive(self) -> None:
        if self.socket.fenced:
            raise HostKilledError

    def close(self) -> None:
        """Close both sockets."""
        if not self.is_closed:
            self.discard()
            self.socket.stack.descriptors.close(self._descriptor)
            self._check_alive()

    def discard(self) -> None:
        """Close only the real end."""
        if not self.is_closed:
            self.is_closed = True
            self.socket.waiting.watches.remove(self._watch)
            self._watch.wake = None
            del self._mark
            self._lockstep.unwatch(self._end.fileno())
            self._end.close()


class StreamLink(Link):
    """A TCP socket.

    Attributes:
        handshake: The filter of an accepted connection.
        is_connecting: Whether the filler of `connect` keeps the processes' socket unwritable.
        is_connected: Whether data can flow.
        has_token: Whether a listener's socket is readable, to show that a connection waits.
        on_send: Called with the link after each send.
        on_advice: Called with the handshake's advice when the client leaves.
    """

    socket: StreamSocket

    def __init__(self, lockstep: Lockstep, end: _socket.socket, simulated: StreamSocket, mark: Callable[[Link], None]) -> None:
        super().__init__(lockstep, end, simulated, mark)
        self.handshake = Handshake()
        self.is_connecting = self.is_connected = self.has_token = False
        self.on_send: Callable[[Link], None] | None = None
        self.on_advice: Callable[[str], None] = lambda _advice: None
        self._inbound = self._outbound = b""
        self._has_input = self._has_output = True
        """False once the end of the stream has passed in that direction."""
        if simulated.peer is None:
            self._send_token()

    def deliver(self) -> None:
        """Pass the news of the simulated socket to the processes."""
        super().deliver()
        simulated = self.socket
        if simulated.listening:
            if simulated.readable and not self.has_token:
                self.has_token = True
                self._send_token()
            return
        if self.is_connecting and simulated.events:
            self.is_connecting, self.is_connected = False, not simulated.broken
            with suppress(OSError):
                self._end.recv(FILLER)
            if not self.is_connected:
                self._send_token()
        if self.is_connected:
            self._send()
            self._receive()
            if (
                not self._has_input and not self.is_closed and simulated.events & POLLERR
            ):  # a peer that had closed has answered with a reset
                self.error = simulated.take_error()
                self.close()

    def check(self, events: int) -> int:
        """See `Link.check`."""
        if self.is_connected:
            return IS_ESTABLISHED
        if self.is_connecting:
            return EAGAIN if events else 0
        if not events:
            return ENOTCONN
        return self.socket.take_error() or (EPIPE if events == POLLOUT else ENOTCONN)

    @property
    def failures(self) -> int:
        """See `Link.failures`."""
        if self.is_connected or self.is_connecting:
            return super().failures
        return self.socket.events & _ENDED

    @property
    def has_backlog(self) -> bool:
        """See `Link.has_backlog`."""
        if not self.is_connected:
            return self.has_token
        return any(fcntl.ioctl(self._end, termios.TIOCOUTQ, bytes(4)))  # this counts memory, and not the bytes of data

    def _receive(self) -> None:
        while not self.is_closed and self._write() and self._has_input:
            try:
                data = self.socket.receive_now(_CHUNK)
            except OSError as error:
                self._fail(error)
                return
            if data is None:
                return
            if not data:
                self._end_input()
                return
            self._inbound, answer = self.handshake.translate(data)
            if answer:
                self._outbound += answer
                self._send()

    def _end_input(self) -> None:
        self._has_input = False
        with suppress(OSError):
            self._end.shutdown(socket.SHUT_WR)
        if advice := self.handshake.explain_end():
            self.on_advice(advice)

    def _write(self) -> bool:
        """Write the waiting bytes to the processes.  Return True if none are left."""
        if not self._inbound:
            return True
        try:
            self._inbound = self._inbound[self._end.send(self._inbound, _NO_SIGNAL) :]
        except BlockingIOError:
            pass
        except OSError:
            self._inbound = b""  # the processes have stopped reading
        if self._inbound:
            self._lockstep.watch(self._end.fileno(), self.collect, POLLIN | POLLOUT)
        return not self._inbound

    def collect(self, events: int) -> None:
        """Pass what the processes have done with their socket to the simulated one."""
        if events & POLLOUT:
            self._lockstep.watch(self._end.fileno(), self.collect)
            self._mark()
        if self.is_connecting or not self._has_output:
            if events & _ENDED:
                self.close()
            return
        while not self._outbound and not self.is_closed:
            try:
                data = self._end.recv(_CHUNK)
            except BlockingIOError:
                return
            except OSError:
                self._abort()
                return
            if not data:
                self._end_output(events)
                return
            self.process = self._lockstep.running.number
            self._lockstep.has_changed = True
            self._outbound = self.handshake.translate_reply(data)
            self._send()

    def _send(self) -> None:
        while self._outbound:
            try:
                sent = self.socket.send_now(self._outbound)
            except OSError as error:
                self._outbound = b""
                self._receive()  # the data before a reset can still be read
                self._fail(error)
                return
            self._check_alive()
            if sent is None:
                return
            self._outbound = self._outbound[sent:]
            if self.on_send is not None:
                self.on_send(self)

    def _end_output(self, events: int) -> None:
        self._has_output = False
        if events & _ENDED:
            self.close()
            return
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_WR)

    def _abort(self) -> None:
        """Reset the connection, because the processes have closed their socket with unread data."""
        self.socket.set_option(*_RESET_ON_CLOSE)
        self.close()

    def _fail(self, error: OSError) -> None:
        self.error = self.error or error.errno or 0
        self.close()


class DatagramLink(Link):
    """A UDP socket.

    Attributes:
        destination: The address of the next datagram, or None for the peer.
        sources: The senders of the datagrams that the processes have not read.
    """

    socket: DatagramSocket

    def __init__(self, lockstep: Lockstep, end: _socket.socket, simulated: DatagramSocket, mark: Callable[[Link], None]) -> None:
        super().__init__(lockstep, end, simulated, mark)
        self.destination: tuple[str, int] | None = None
        self.sources: deque[tuple[Any, ...]] = deque()
        self._has_token = False
        end.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMP, 1)  # only its time stamp distinguishes an empty datagram from the end

    def deliver(self) -> None:
        """Pass the datagrams and errors to the processes.  Datagrams that do not fit are lost."""
        super().deliver()
        self.error = self.socket.take_error() or self.error
        if self.error and not self.sources and not self._has_token:
            self._has_token = True
            self._send_token()
        while self.socket.readable:
            with suppress(OSError):
                message = self.socket.receive_message(_CHUNK, 0)
                self._end.send(message.data, _NO_SIGNAL)
                self.sources.append(message.source or self.socket.getpeername())

    def check(self, events: int) -> int:
        """See `Link.check`."""
        if not events:
            return 0
        error, self.error = self.error, 0
        if events == POLLOUT and self.destination is None and self.socket.peer is None:
            error = EDESTADDRREQ
        if error:
            self.destination = None
        had_token, self._has_token = self._has_token, False
        return error | HAS_TOKEN if had_token else error

    def collect(self, events: int) -> None:
        """Send the datagrams of the processes."""
        while (data := self._read()) is not None:
            self._lockstep.has_changed = True
            destination, self.destination = self.destination, None
            with suppress(OSError):
                if destination is None:
                    self.socket.send_now(data)
                else:
                    self.socket.send_to(data, 0, destination)
            self._check_alive()
        if events & _ENDED:
            self.close()

    @property
    def has_backlog(self) -> bool:
        """See `Link.has_backlog`."""
        return bool(self.sources)

    def _read(self) -> bytes | None:
        try:
            data, stamps, _, _ = self._end.recvmsg(_CHUNK, _TIMESTAMP_SPACE)
        except OSError:
            return None
        return data if data or stamps else None
