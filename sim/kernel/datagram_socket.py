"""UDP sockets."""

import socket as stdlib
from collections import deque
from errno import EDESTADDRREQ, EINVAL, EMSGSIZE, ENOTCONN, EPIPE
from select import POLLERR, POLLHUP, POLLIN, POLLOUT, POLLRDNORM, POLLWRBAND, POLLWRNORM
from typing import TYPE_CHECKING, Any

from .address import Endpoint, format_endpoint
from .description import PEEK, Bytes, Deadline, Hold
from .errors import raise_errno
from .localhost import UDP
from .options import POLLRDHUP
from .ports import covers
from .socket import LARGEST_DATAGRAM, TRUNCATE, Message, SimSocket

if TYPE_CHECKING:
    from .interface import KernelHost
    from .stack import NetworkStack

__all__ = ["DatagramSocket"]

_HEADERS, _RECORD, _SMALLEST_BLOCK, _LARGEST_BLOCK = 379, 256, 576, 16_384


def _charge(length: int) -> int:
    """Return the bytes of the receive buffer that a datagram uses on Linux: a record, and a block for the payload and the headers."""
    needed = length + _HEADERS
    if needed <= _SMALLEST_BLOCK:
        return _RECORD + _SMALLEST_BLOCK
    if needed >= _LARGEST_BLOCK:  # the payload goes to pages of its own
        return _RECORD + _SMALLEST_BLOCK + length
    return _RECORD + (1 << (needed - 1).bit_length())


class DatagramSocket(SimSocket):
    """A UDP socket.  Sending never blocks."""

    def __init__(self, stack: NetworkStack, family: int, proto: int) -> None:
        super().__init__(stack, family, stdlib.SOCK_DGRAM, proto)
        self._datagrams: deque[tuple[Endpoint, bytes, KernelHost]] = deque()
        self._charged = 0
        self._reads = self._writes = True
        """False after `shutdown`."""

    def getpeername(self) -> Any:
        """Return the peer's address and port."""
        if self.peer is None:
            raise_errno(ENOTCONN)
        return format_endpoint(self.peer, self.family)

    def bind(self, address: object) -> None:
        """Bind the socket to a local address and port."""
        where, port = self.parse_address(address)
        if self.bound is not None:
            raise_errno(EINVAL)
        self.claim(where, port)

    def claim(self, where: str, port: int) -> Endpoint:
        """Bind the socket, and receive the datagrams for its port from now on."""
        bound = super().claim(where, port)
        self.stack.datagrams.setdefault(bound[1], []).append(self)
        self.stack.localhost.add_listener(UDP, self)
        return bound

    def _bind_implicitly(self) -> Endpoint:
        return self.bound or self.claim(self.wildcard, 0)

    def connect(self, address: object) -> None:
        """Set the peer."""
        remote = self.parse_destination(address)
        self.bound = self.stack.source_endpoint(self._bind_implicitly(), remote[0])
        self.peer = remote

    def shutdown(self, how: int) -> None:
        """End one direction, or both.  As on Linux, this works on a socket without a peer too, and then raises ENOTCONN."""
        if how != stdlib.SHUT_WR:
            self._reads = False
        if how != stdlib.SHUT_RD:
            self._writes = False
        self.wake(readers=True, writers=True)
        if self.peer is None:
            raise_errno(ENOTCONN)

    def release(self) -> None:
        """Free the socket's port."""
        if self.bound is not None:
            self.stack.datagrams[self.bound[1]].remove(self)
            del self.stack.bound[self]

    # -- data -------------------------------------------------------------------------------------

    def send_now(self, data: Bytes) -> int:
        """Send a datagram to the peer."""
        self._bind_implicitly()
        if self.peer is None:
            raise_errno(EDESTADDRREQ)
        return self._transmit(bytes(data), self.peer)

    def send_to(self, data: Bytes, flags: int, address: object) -> int:  # noqa: ARG002  # sending never blocks
        """Send a datagram to `address`."""
        target = self.parse_destination(address)
        if not target[1]:
            raise_errno(EINVAL)
        return self._transmit(bytes(data), target)

    def _transmit(self, data: bytes, target: Endpoint) -> int:
        if self._error:
            raise_errno(self.take_error())
        if len(data) > LARGEST_DATAGRAM:
            raise_errno(EMSGSIZE)
        if not self._writes:
            raise_errno(EPIPE)
        self.stack.send_datagram(self.stack.source_endpoint(self._bind_implicitly(), target[0]), target, data)
        return len(data)

    def recv(self, size: int, flags: int = 0) -> bytes:
        """Receive at most `size` bytes of the next datagram."""
        return self.receive_message(size, flags).data

    def receive_message(self, size: int, flags: int) -> Message:
        """Receive the next datagram, and discard what does not fit in `size` bytes."""
        with Hold((self,)):
            if not self._datagrams and not self._error:
                self.block(lambda: self.readable, Deadline(self.receive_timeout), flags)
            if self._error:
                raise_errno(self.take_error())
        if not self._datagrams:  # after `shutdown`
            return Message(b"", 0)
        source, data, sender = self._datagrams[0]
        if not flags & PEEK:
            self._datagrams.popleft()
            self._charged -= _charge(len(data))
            if self.stack.network.twins is not None:
                self.stack.network.twins.note_datagram_read(self.machine, sender, source[1])
        length = len(data) if flags & TRUNCATE else min(len(data), size)
        return Message(data[:size], length, TRUNCATE if len(data) > size else 0, format_endpoint(source, self.family))

    # -- called by the network stack --------------------------------------------------------------

    def takes(self, address: str, source: Endpoint) -> bool:
        """Return True if this socket accepts a datagram from `source` to `address`."""
        assert self.bound is not None
        return (self.peer is None or self.peer == source) and (self.bound[0] == address or covers(self.bound[0], self.options, address))

    def datagram(self, source: Endpoint, data: bytes, sender: KernelHost) -> None:
        """Queue a received datagram, or drop it if the buffer is full.  An empty buffer takes a datagram of any size."""
        charged = self._charged + _charge(len(data))
        if charged <= self.options["SO_RCVBUF"] or not self._datagrams:
            self._charged = charged
            self._datagrams.append((source, data, sender))
            self.wake(readers=True, writers=False)

    def fail(self, error: int) -> None:
        """Set a pending error, which the next call raises."""
        self._error = error
        self.wake(readers=True, writers=True)

    # -- state ------------------------------------------------------------------------------------

    @property
    def readable(self) -> bool:
        """True if a blocking receive would not wait."""
        return bool(self._datagrams or self._error) or not self._reads

    @property
    def unread(self) -> int:
        """The length of the next datagram."""
        return len(self._datagrams[0][1]) if self._datagrams else 0

    @property
    def events(self) -> int:
        """The socket's current `poll` events, as a bit mask."""
        mask = POLLOUT | POLLWRNORM | POLLWRBAND
        if self._datagrams:
            mask |= POLLIN | POLLRDNORM
        if self._error:
            mask |= POLLERR
        if not self._reads:
            mask |= POLLIN | POLLRDNORM | POLLRDHUP
        if not self._reads and not self._writes:
            mask |= POLLHUP
        return mask
