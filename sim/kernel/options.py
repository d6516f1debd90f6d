"""Socket options.  All are stored, and those with an observable effect are applied."""

from __future__ import annotations

import select
import socket
import struct
from math import inf
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .tcp import TcpConnection

__all__ = ["POLLRDHUP", "SocketOptions"]

_KEEP_IDLE, _KEEP_EVERY, _KEEP_MOST = 7200, 75, 9
"""Linux's keepalive defaults: idle seconds before the first probe, seconds between probes, and the number of probes."""

# Only Linux has these names.  Elsewhere they get values that no program can pass.
POLLRDHUP: int = getattr(select, "POLLRDHUP", 0)
_DOMAIN, _PROTOCOL = getattr(socket, "SO_DOMAIN", -1), getattr(socket, "SO_PROTOCOL", -2)
_USER_TIMEOUT = getattr(socket, "TCP_USER_TIMEOUT", -1)
_IDLE = getattr(socket, "TCP_KEEPIDLE", getattr(socket, "TCP_KEEPALIVE", -2))  # macOS has the second name

_BUFFER = 65_536
_LINGER = (socket.SOL_SOCKET, socket.SO_LINGER)


class SocketOptions:
    """The options of one socket."""

    def __init__(self, family: int, type: int, proto: int) -> None:  # noqa: A002  # the standard library's name
        default = socket.IPPROTO_TCP if type == socket.SOCK_STREAM else socket.IPPROTO_UDP
        level = socket.SOL_SOCKET
        self._linger = 0
        self._values: dict[tuple[int, int], int] = {
            (level, socket.SO_TYPE): int(type),
            (level, _DOMAIN): int(family),
            (level, _PROTOCOL): proto or default,
            (level, socket.SO_SNDBUF): _BUFFER,
            (level, socket.SO_RCVBUF): _BUFFER,
        }

    def get(self, level: int, option: int) -> int:
        """Return the value of an option, or 0 if it was never set."""
        return self._values.get((level, option), 0)

    def packed(self, level: int, option: int, size: int) -> bytes:
        """Return the value of an option as C bytes."""
        value = struct.pack("i", self.get(level, option))
        return (value + struct.pack("i", self._linger) if (level, option) == _LINGER else value)[:size]

    def set(self, level: int, option: int, value: int | bytes | bytearray | memoryview | None) -> None:
        """Set an option.  A bytes value is read as one C int, or as two for SO_LINGER."""
        if (level, option) == _LINGER and isinstance(value, bytes | bytearray | memoryview):
            self._linger = int.from_bytes(value[4:8], "little")
        self._values[level, option] = value if isinstance(value, int) else int.from_bytes((value or b"")[:4], "little")

    def update(self, others: SocketOptions) -> None:
        """Inherit the options of the listening socket."""
        self._values.update(others._values)
        self._linger = others._linger

    def apply(self, connection: TcpConnection) -> None:
        """Apply the keepalive and user timeout options to a connection."""
        tcp = socket.IPPROTO_TCP
        connection.idle = None
        if self.get(socket.SOL_SOCKET, socket.SO_KEEPALIVE):
            connection.idle = (
                self.get(tcp, _IDLE) or _KEEP_IDLE,
                self.get(tcp, socket.TCP_KEEPINTVL) or _KEEP_EVERY,
                self.get(tcp, socket.TCP_KEEPCNT) or _KEEP_MOST,
            )
        connection.user_timeout = self.get(tcp, _USER_TIMEOUT) / 1000 or inf

    @property
    def resets(self) -> bool:
        """True if closing the socket resets its connection, because SO_LINGER is on with a time of 0."""
        return bool(self.get(*_LINGER)) and not self._linger

    @property
    def reuse_port(self) -> bool:
        """SO_REUSEPORT."""
        return bool(self.get(socket.SOL_SOCKET, socket.SO_REUSEPORT))

    @property
    def reuse_address(self) -> bool:
        """SO_REUSEADDR."""
        return bool(self.get(socket.SOL_SOCKET, socket.SO_REUSEADDR))

    @property
    def v6_only(self) -> bool:
        """True if an IPv6 socket does not accept IPv4."""
        return bool(self.get(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY))
