"""TCP segments and UDP datagrams.  They travel over the same links as messages and suffer the same faults."""

from functools import lru_cache
from typing import TYPE_CHECKING

import msgspec

from .address import Endpoint

if TYPE_CHECKING:
    from .stack import NetworkStack
    from .tcp import TcpConnection

__all__ = ["ACK", "DATA", "DATAGRAM", "FIN", "RST", "SYN", "SYN_ACK", "UNREACHABLE", "Segment"]

SYN, SYN_ACK, ACK, DATA, FIN, RST = "syn", "syn-ack", "ack", "data", "fin", "rst"
DATAGRAM, UNREACHABLE = "datagram", "unreachable"

_BLOCK = 1024
_SHOWN = 48


@lru_cache(4096)
def _format_route(source: Endpoint, target: Endpoint) -> str:
    """Format two endpoints for the digest."""
    return f"{source[0]} {source[1]} {target[0]} {target[1]}"


class Segment(msgspec.Struct):
    """One TCP segment or UDP datagram.

    Attributes:
        sequence: The byte offset in this direction of the stream.  A FIN occupies one number.
        secret: Whether the data is encrypted.  OpenSSL's randomness is not simulated, so the digest omits the data and its exact length.
        origin: The connection that sent the segment.
        about: The peer's connection that the segment answers.  With `origin` it replaces the initial sequence numbers by which real TCP
            recognizes segments of an earlier connection.
        answers: The segment whose sender waits for this one, and retransmits if it is lost.
    """

    kind: str
    source: Endpoint
    target: Endpoint
    stack: NetworkStack
    sequence: int = 0
    data: bytes = b""
    attempt: int = 0
    secret: bool = False
    sent: float = 0.0
    origin: TcpConnection | None = None
    about: TcpConnection | None = None
    answers: Segment | None = None

    def recorded(self) -> bytes:
        """Return the bytes that enter the digest."""
        way = _format_route(self.source, self.target)
        if self.secret:
            return f"{self.kind} {way} encrypted".encode()
        return f"{self.kind} {way} {self.sequence} ".encode() + self.data

    @property
    def is_dropped(self) -> bool:
        """True if the segment belongs to a connection whose segments vanish."""
        end = self.origin or self.about
        return end is not None and end.is_dropped

    @property
    def size(self) -> int:
        """The size on the link, in bytes."""
        size = len(self.data) + 40
        return -(-size // _BLOCK) * _BLOCK if self.secret else size

    def __repr__(self) -> str:
        """Return the segment's text in a trace."""
        what = f"{self.kind} {self.source[1]} > {self.target[1]}"
        if self.secret:
            return f"{what}, encrypted"
        if not self.data:
            return what
        more = "..." if len(self.data) > _SHOWN else ""
        return f"{what}, {len(self.data)} bytes from {self.sequence}: {self.data[:_SHOWN].decode('latin-1')!r}{more}"
