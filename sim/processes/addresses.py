"""Convert socket addresses between C's format and the simulated kernel's."""

import socket
import struct
from errno import EAFNOSUPPORT, EINVAL
from typing import Any

from ..kernel.errors import raise_errno

__all__ = ["decode_address", "encode_address"]

_FAMILY = struct.Struct("H")
_IPV4 = struct.Struct("!H4s8x")
_IPV6 = struct.Struct("!H4x16s4x")
_LAYOUTS = {int(socket.AF_INET): _IPV4, int(socket.AF_INET6): _IPV6}


def decode_address(data: bytes, family: int) -> tuple[str, int]:
    """Return the host and the port of a `sockaddr` for a socket of `family`.

    Raises:
        OSError: The address is too short, or has another family.
    """
    layout = _LAYOUTS[family]
    if len(data) < _FAMILY.size + layout.size:
        raise_errno(EINVAL)
    if _FAMILY.unpack_from(data)[0] != family:
        raise_errno(EAFNOSUPPORT)
    port, packed = layout.unpack_from(data, _FAMILY.size)
    return socket.inet_ntop(family, packed), port


def encode_address(address: tuple[Any, ...], family: int) -> bytes:
    """Return the `sockaddr` for a result of `getsockname`."""
    return _FAMILY.pack(family) + _LAYOUTS[family].pack(address[1], socket.inet_pton(family, address[0]))
