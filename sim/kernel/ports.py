"""Rules for binding sockets to ports and for matching wildcard addresses."""

from typing import TYPE_CHECKING
from zlib import crc32

from .address import ANYWHERE, Endpoint

if TYPE_CHECKING:
    from .options import SocketOptions
    from .socket import SimSocket

__all__ = ["conflict", "covers", "share_port"]


def conflict(wanting: SimSocket, other: SimSocket, address: str, port: int) -> bool:
    """Return True if `other` prevents `wanting` from binding to this address and port."""
    if other is wanting or other.bound is None:
        return False
    other_address, other_port = other.bound
    if (other.type, other_port) != (wanting.type, port):
        return False
    if wanting.options.reuse_port and other.options.reuse_port:
        return False
    if wanting.options.reuse_address and other.options.reuse_address and not other.listening:
        return False
    if address == other_address:
        return True
    return covers(address, wanting.options, other_address) or covers(other_address, other.options, address)


def share_port[Receiver](receivers: list[Receiver], source: Endpoint) -> Receiver:
    """Choose among the receivers that share a port with SO_REUSEPORT.  As on Linux, a hash of the sender's endpoint decides."""
    if len(receivers) == 1:
        return receivers[0]
    return receivers[crc32(f"{source[0]} {source[1]}".encode()) % len(receivers)]


def covers(address: str, options: SocketOptions, what: str) -> bool:
    """Return True if `address` is a wildcard that also receives traffic for the address `what`."""
    if address not in ANYWHERE:
        return False
    return (":" in address) == (":" in what) or (address == "::" and not options.v6_only)
