"""TCP sockets: their states, and the system calls that change them.  The protocol is in `tcp.py`."""

import socket as stdlib
from errno import EADDRINUSE, EALREADY, ECONNABORTED, ECONNRESET, EINPROGRESS, EINVAL, EISCONN, ENOTCONN, EPIPE
from select import POLLERR, POLLHUP, POLLIN, POLLOUT, POLLRDNORM, POLLWRNORM
from typing import TYPE_CHECKING, Any

from ..threaded import blocking as threads
from .address import ANYWHERE, Endpoint, format_endpoint
from .description import PEEK, Bytes, Deadline, Hold
from .errors import raise_errno
from .options import POLLRDHUP
from .ports import conflict
from .socket import TRUNCATE, Message, SimSocket
from .tcp import RTO, SILENCE, TcpConnection, TcpListener, would_block

if TYPE_CHECKING:
    from .stack import NetworkStack

__all__ = ["StreamSocket"]

_LONGEST_BACKLOG = 4096
"""Linux's `somaxconn`."""


class StreamSocket(SimSocket):
    """A TCP socket."""

    def __init__(self, stack: NetworkStack, family: int, proto: int) -> None:
        super().__init__(stack, family, stdlib.SOCK_STREAM, proto)
        self._explicitly_bound = True
        self._listener: TcpListener | None = None
        self._connection: TcpConnection | None = None
        self._connect_errno = EISCONN
        """The errno of another `connect` call, or 0 if that call should report the result of the pending attempt."""

    # -- addresses and options --------------------------------------------------------------------

    def getpeername(self) -> Any:
        """Return the peer's address and port."""
        connection = self._connection
        if connection is None or connection.over or not connection.opened:
            raise_errno(ENOTCONN)
        return format_endpoint(connection.remote, self.family)

    def bind(self, address: object) -> None:
        """Bind the socket to a local address and port."""
        where, port = self.parse_address(address)
        if self.bound is not None and not self._port_released:
            raise_errno(EINVAL)
        self.claim(where, port)
        self._explicitly_bound = True

    def _bind_implicitly(self) -> Endpoint:
        """Return the local endpoint, first binding to a free port if necessary."""
        if self.bound is not None:
            return self.bound
        self._explicitly_bound = False
        return self.claim(self.wildcard, 0)

    @property
    def _port_released(self) -> bool:
        """Whether the socket's ephemeral port was released when its connection ended."""
        gone = self._connection is None or self._connection.over
        return self._listener is None and not self._explicitly_bound and gone

    def _change_option(self, name: str, value: bytes) -> None:
        """Set an option, and apply it to the connection."""
        options = self.options
        sending, receiving = options["SO_SNDBUF"], options["SO_RCVBUF"]
        super()._change_option(name, value)
        connection = self._connection
        if connection is None:
            return
        options.apply(connection, name)
        connection.capacity += options["SO_SNDBUF"] // 2 - sending // 2
        if connection.other is not None:
            connection.other.capacity += options["SO_RCVBUF"] // 2 - receiving // 2

    def take_error(self) -> int:
        """Return and clear the pending errno, or return 0."""
        connection = self._connection
        if connection is None:
            return 0
        error, connection.error = connection.error, 0
        return error

    # -- listening --------------------------------------------------------------------------------

    def listen(self, backlog: int) -> None:
        """Accept connections from now on."""
        if self._connection is not None:
            raise_errno(EINVAL)
        address, port = self._bind_implicitly()
        if self._listener is None:
            if any(other.listening and conflict(self, other, address, port) for other in self.stack.bound):
                raise_errno(EADDRINUSE)
            self._listener = TcpListener(self, address, backlog, v6_only=self.options.v6_only)
            self.listening = True
            self.stack.listen(self._listener, port)
        self._listener.backlog = min(max(backlog, 0), _LONGEST_BACKLOG)

    def _stop_listening(self) -> None:
        listener, self._listener = self._listener, None
        self.listening = False
        if listener is not None and self.bound is not None:
            self.stack.unlisten(listener, self.bound[1])

    def accept(self) -> tuple[SimSocket, Any]:
        """Return the next established connection and its address.  The peer may already have reset it."""
        self.stack.descriptors.check_room()
        connection = self._take_connection()
        self.stack.accepted_in = self.stack.machine.slices
        accepted = StreamSocket(self.stack, self.family, self.proto)
        accepted._connection, connection.socket = connection, accepted
        accepted.bound, accepted.peer = connection.local, connection.remote
        self.stack.bound[accepted] = None
        accepted.options.update(self.options)
        accepted.options.apply(connection)
        accepted.apply_timeouts()
        return accepted, format_endpoint(connection.remote, self.family)

    def _take_connection(self) -> TcpConnection:
        """Remove the oldest connection from the listener's queue.  A blocking socket waits for one."""
        if self._listener is not None:
            if self._listener.queue:
                return self._listener.queue.popleft()
            if self.nonblocking:
                raise would_block()
        deadline = Deadline(self.receive_timeout)
        with Hold((self,)):
            while not self.readable and self._listener is not None:
                self.block(lambda: self.readable, deadline)
            if self._listener is None:
                raise_errno(EINVAL)
            return self._listener.queue.popleft()

    # -- connecting and closing -------------------------------------------------------------------

    def connect(self, address: object) -> None:
        """Connect to `address`, or report the result of an earlier attempt."""
        remote = self.parse_destination(address)
        if self._listener is not None:
            raise_errno(EISCONN)
        unfinished = EALREADY
        if self._connection is None:
            unfinished = EINPROGRESS
            self._start_connect(remote)
            if self.nonblocking:
                raise_errno(EINPROGRESS)
            self.enter()
        with Hold((self,)):
            if self._attempting and not self.nonblocking:
                self.wait_until(lambda: not self._attempting, Deadline(self.send_timeout))
            if self._attempting:
                raise_errno(unfinished)
            self._finish_connect()

    def _start_connect(self, remote: Endpoint) -> None:
        local = self.stack.source_endpoint(self._bind_implicitly(), remote[0])
        self._connection = self.stack.connect(self, local, remote)
        self.bound, self.peer = local, remote
        self.options.apply(self._connection)
        self._connect_errno = 0

    @property
    def _attempting(self) -> bool:
        return self._connection is not None and self._connection.attempting

    def _finish_connect(self) -> None:
        """Report the result of a connection attempt, once."""
        connection = self._connection
        if connection is None:  # another thread has seen the failure
            raise_errno(ECONNABORTED)
        if self._connect_errno:
            raise_errno(self._connect_errno)
        self._connect_errno = EISCONN
        if connection.over:
            self._connection = self.peer = None
            if not self._explicitly_bound and self.bound is not None:
                self.bound = ANYWHERE[":" in self.bound[0]], self.bound[1]
            connection.raise_error()
            raise_errno(ECONNABORTED)

    def shutdown(self, how: int) -> None:
        """End one direction of a connection, or both.  This also stops a listener or a connection attempt, and wakes blocked calls."""
        if self._listener is not None:
            if how != stdlib.SHUT_WR:
                self._stop_listening()
                self.wake(readers=True, writers=True)
            return
        connection = self._connection
        if connection is None:
            raise_errno(ENOTCONN)
        if connection.attempting:
            connection.fail(ECONNRESET)
            return
        if connection.over:
            self._connect_errno = self._connect_errno or EINVAL
            raise_errno(ENOTCONN)
        self._connect_errno = EISCONN
        if how != stdlib.SHUT_WR:
            connection.deaf = True
            self.wake(readers=True, writers=False)
        if how != stdlib.SHUT_RD:
            connection.shutdown()
            if connection.room() <= 0 or connection.ended:  # otherwise no event has changed
                self.wake(readers=False, writers=True)

    def release(self) -> None:
        """Free the socket's port and close its connection."""
        self._stop_listening()
        self.stack.bound.pop(self, None)
        if self._connection is not None:
            if self.options.linger == 0:
                self._connection.abort()
            self._connection.close()

    def linger(self) -> None:
        """Wait for at most the time of SO_LINGER while the peer cannot acknowledge the end of the stream."""
        seconds = min(self.options.linger or 0, SILENCE)
        step = RTO if threads.current() is not None else seconds  # the event loop cannot see the world change while it is blocked
        while seconds > 0 and self._unacknowledged:
            threads.block(self.machine, min(step, seconds))
            seconds -= step

    @property
    def _unacknowledged(self) -> bool:
        connection = self._connection
        if connection is None or connection.other is None or connection.over:
            return False
        other = connection.other
        return not connection.reaches(other) or len(other.buffer) > connection.capacity - self.options["SO_SNDBUF"] // 2

    # -- data -------------------------------------------------------------------------------------

    def find_direct_connection(self, descriptor: int) -> TcpConnection | None:
        """Return the connection of a live, non-blocking socket, unless loopback segments must be delivered first."""
        stack = self.stack
        if not self.nonblocking or stack.looped or self._handle is not self.machine.handle:
            return None
        return self._connection if stack.sockets.get(descriptor) is self else None

    def send_now(self, data: Bytes) -> int | None:
        """Send as much of `data` as fits.  Return the number of bytes, or None if the call would block."""
        connection = self._connection
        if connection is None:
            raise_errno(EPIPE)
        try:
            return connection.send(bytes(data))
        except BlockingIOError:
            return None

    def receive_now(self, size: int, flags: int = 0) -> bytes | None:
        """Return at most `size` received bytes, empty bytes at the end of the stream, or None if the call would block."""
        connection = self._connection
        if connection is None:
            raise_errno(ENOTCONN)
        return connection.receive(size, peek=flags & PEEK != 0)

    def receive_message(self, size: int, flags: int) -> Message:
        """Receive at most `size` bytes.  MSG_TRUNC discards them."""
        data = self.recv(size, flags)
        return Message(b"" if flags & TRUNCATE else data, len(data))

    # -- state ------------------------------------------------------------------------------------

    @property
    def readable(self) -> bool:
        """True if receiving, or accepting, would not wait."""
        if self._listener is not None:
            return bool(self._listener.queue)
        return self._connection is None or self._connection.readable

    @property
    def writable(self) -> bool:
        """True if sending, or learning how a connection attempt ended, would not wait."""
        return self._connection is None or self._connection.writable

    @property
    def broken(self) -> bool:
        """True if sending would fail."""
        return self._connection is None or self._connection.finished or self._connection.reset

    @property
    def unread(self) -> int:
        """The number of received bytes that the program has not read."""
        if self._listener is not None:
            raise_errno(EINVAL)
        return 0 if self._connection is None else len(self._connection.buffer)

    @property
    def at_end_of_stream(self) -> bool:
        """True if no more bytes can arrive."""
        connection = self._connection
        return connection is None or connection.ended or connection.deaf or connection.reset

    @property
    def events(self) -> int:
        """The socket's current `poll` events, as a bit mask."""
        connection, mask = self._connection, 0
        if self._listener is not None:
            return POLLIN | POLLRDNORM if self._listener.queue else 0
        if connection is None:
            return POLLOUT | POLLWRNORM | POLLHUP
        if connection.attempting:
            return 0
        ended = connection.ended or connection.deaf or connection.over
        if ended:
            mask |= POLLIN | POLLRDNORM | POLLRDHUP
        if connection.over or (ended and connection.finished):
            mask |= POLLHUP
        if connection.buffer:
            mask |= POLLIN | POLLRDNORM
        if connection.error:
            mask |= POLLERR
        if connection.writable:
            mask |= POLLOUT | POLLWRNORM
        return mask

    @property
    def read_events(self) -> int:
        """The events that matter to a poll for reading only.  This is `events` with a fast path for a healthy connection."""
        connection = self._connection
        if connection is None or not connection.opened or connection.ended or connection.deaf or connection.error or connection.reset:
            return self.events
        return POLLIN if connection.buffer else 0
