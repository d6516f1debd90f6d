"""The kernel's side of a socket: what all kinds share.  The program's object is in `sim/interpose/network/host_socket.py`."""

import socket as stdlib
import stat
import struct
from errno import EINVAL, EOPNOTSUPP
from typing import TYPE_CHECKING, Any, NamedTuple

from .address import ANYWHERE, LOOPBACK, Endpoint, format_endpoint
from .description import Bytes, Description
from .errors import raise_errno
from .names import parse_endpoint
from .options import UNOBSERVABLE, SocketOptions

if TYPE_CHECKING:
    from .stack import NetworkStack
    from .tcp import TcpConnection

__all__ = ["LARGEST_DATAGRAM", "TRUNCATE", "Bytes", "Message", "SimSocket"]

LARGEST_DATAGRAM = 65_507
TRUNCATE = int(stdlib.MSG_TRUNC)

# Calling an enum is slow.
_FAMILIES = {int(family): family for family in stdlib.AddressFamily}
_KINDS = {int(kind): kind for kind in stdlib.SocketKind}


class Message(NamedTuple):
    """The result of `recvmsg`.  With MSG_TRUNC, `length` also counts the bytes that were discarded."""

    data: bytes
    length: int
    flags: int = 0
    source: tuple[Any, ...] | None = None


class SimSocket(Description):
    """A socket.  The calls that a kind of socket lacks raise EOPNOTSUPP.

    Attributes:
        bound: The local endpoint, once there is one.
        peer: The remote endpoint, after `connect`.
    """

    mode = stat.S_IFSOCK | 0o777
    listening = False

    def __init__(self, stack: NetworkStack, family: int, type: int, proto: int) -> None:  # noqa: A002  # the standard library's name
        super().__init__(stack)
        self.family = _FAMILIES[family]
        self.type = _KINDS[type]
        self.proto = proto
        self.bound: Endpoint | None = None
        self.peer: Endpoint | None = None
        self.options = SocketOptions(family, type, proto)
        self._error = 0

    # -- addresses --------------------------------------------------------------------------------

    @property
    def has_peer(self) -> bool:
        """True after `connect` or `accept`, even if the connection has ended since."""
        return self.peer is not None

    @property
    def wildcard(self) -> str:
        """The address that stands for all local ones."""
        return ANYWHERE[self.family == stdlib.AF_INET6]

    def parse_address(self, address: object) -> Endpoint:
        """Convert an address argument to an endpoint."""
        return parse_endpoint(self.machine, self.family, address)

    def parse_destination(self, address: object) -> Endpoint:
        """Convert the address of a peer to an endpoint.  As on Linux, a wildcard means the socket's own address, or else loopback."""
        where, port = self.parse_address(address)
        if where not in ANYWHERE:
            return where, port
        if where == ANYWHERE[0] and self.bound is not None and self.bound[0] not in ANYWHERE:
            return self.bound[0], port
        return LOOPBACK[":" in where], port

    def getsockname(self) -> Any:
        """Return the local address and port."""
        return format_endpoint(self.bound or (self.wildcard, 0), self.family)

    def getpeername(self) -> Any:
        """Return the peer's address and port."""
        raise NotImplementedError

    def bind(self, address: object) -> None:
        """Bind the socket to a local address and port."""
        raise_errno(EINVAL)

    def claim(self, where: str, port: int) -> Endpoint:
        """Bind the socket to `port`, or to a free port if it is 0.  Return the endpoint."""
        self.stack.local_address(where)
        self.bound = where, self.stack.claim(self, where, port)
        return self.bound

    # -- options ----------------------------------------------------------------------------------

    def get_option(self, level: int, option: int) -> bytes:
        """Return the value of an option as C bytes."""
        name = self.options.find(level, option)
        if name == "SO_ERROR":
            return struct.pack("i", self.take_error())
        if name == "SO_ACCEPTCONN":
            return struct.pack("i", self.listening)
        return self.options.pack(name)

    def set_option(self, level: int, option: int, value: bytes) -> None:
        """Set an option from C bytes."""
        name = self.options.find(level, option)
        if name == "IPV6_V6ONLY" and self.bound is not None:
            raise_errno(EINVAL)
        if name in UNOBSERVABLE:
            self.options.set(name, value)
        else:
            self._change_option(name, value)

    def _change_option(self, name: str, value: bytes) -> None:
        """Set an option that may have an effect."""
        self.options.set(name, value)
        self.apply_timeouts()

    def apply_timeouts(self) -> None:
        """Make later calls use SO_RCVTIMEO and SO_SNDTIMEO."""
        self.receive_timeout = self.options.timeout("SO_RCVTIMEO")
        self.send_timeout = self.options.timeout("SO_SNDTIMEO")

    def take_error(self) -> int:
        """Return and clear the pending errno, or return 0."""
        error, self._error = self._error, 0
        return error

    # -- connections ------------------------------------------------------------------------------

    def listen(self, backlog: int) -> None:
        """Accept connections from now on."""
        raise_errno(EOPNOTSUPP)

    def accept(self) -> tuple[SimSocket, Any]:
        """Return the next established connection, which has no descriptor yet, and its address."""
        raise_errno(EOPNOTSUPP)

    def connect(self, address: object) -> None:
        """Connect to `address`."""
        raise NotImplementedError

    def shutdown(self, how: int) -> None:
        """End one direction of the socket, or both."""
        raise NotImplementedError

    # -- data -------------------------------------------------------------------------------------

    def find_direct_connection(self, descriptor: int) -> TcpConnection | None:
        """Return the connection if a call on `descriptor` can go straight to it, because it cannot block and `enter` would do nothing."""
        return None

    def send_to(self, data: Bytes, flags: int, address: object) -> int:
        """Send `data`.  A stream checks the address, and then ignores it."""
        self.parse_address(address)
        return self.send(data, flags)

    def receive_message(self, size: int, flags: int) -> Message:
        """Receive at most `size` bytes."""
        data = self.recv(size, flags)
        return Message(data, len(data))
