"""The IP addresses of hosts.  Each machine has an IPv4 and an IPv6 address, and its name resolves to both.

The n-th machine in order of declaration, counting from 1, is `10.0.x.y` and `fd00::n`.  Addresses are stored as strings in their shortest
form.  An IPv4-mapped address such as `::ffff:10.0.0.1` is stored as IPv4.
"""

from __future__ import annotations

import socket
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from operator import index as as_integer
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .interface import KernelHost, KernelWorld

__all__ = [
    "ANYWHERE",
    "Endpoint",
    "addresses_of",
    "canonical",
    "format_endpoint",
    "is_loopback",
    "machine_at",
    "parse",
    "parse_numeric",
    "resolve",
    "source_for",
]

Endpoint = tuple[str, int]
"""An address in its shortest form, and a port."""

ANYWHERE = ("0.0.0.0", "::")  # noqa: S104  # constants only; nothing is bound
LOOPBACK = ("127.0.0.1", "::1")

_V4, _V6 = int(IPv4Address("10.0.0.0")), int(IPv6Address("fd00::"))


@lru_cache(4096)
def addresses_of(index: int) -> tuple[str, str]:
    """Return the IPv4 and IPv6 addresses of the machine with this zero-based index."""
    return str(IPv4Address(_V4 + index + 1)), str(IPv6Address(_V6 + index + 1))


@lru_cache(4096)
def parse_numeric(address: str) -> str | None:
    """Return an address in its shortest form, or None if it is not numeric."""
    try:
        parsed = ip_address(address.partition("%")[0])
    except ValueError:
        return None
    mapped = parsed.ipv4_mapped if isinstance(parsed, IPv6Address) else None
    return str(mapped or parsed)


def canonical(address: str) -> str:
    """Return an address in its shortest form.

    Raises:
        OSError: It is not a numeric address.
    """
    numeric = parse_numeric(address)
    if numeric is None:
        raise OSError(f"{address!r} is not a numeric address; names are resolved by getaddrinfo")
    return numeric


@lru_cache(4096)
def is_loopback(address: str) -> bool:
    """Return True for a loopback address."""
    return ip_address(address).is_loopback


@lru_cache(4096)
def _index(address: str) -> int:
    parsed = ip_address(address)
    return int(parsed) - (_V4 if parsed.version == 4 else _V6) - 1


def machine_at(world: KernelWorld, asking: KernelHost, address: str) -> KernelHost | None:
    """Return the machine that `asking` reaches at `address`, or None."""
    if is_loopback(address) or address in ANYWHERE:
        return asking
    index = _index(address)
    machines = world.machines_by_index
    return machines[index] if 0 <= index < len(machines) else None


def source_for(machine: KernelHost, target: str) -> str:
    """Return the source address with which `machine` sends to `target`."""
    v6 = ":" in target
    return LOOPBACK[v6] if is_loopback(target) else addresses_of(machine.identity.index)[v6]


def format_endpoint(endpoint: Endpoint, family: int) -> tuple[str, int] | tuple[str, int, int, int]:
    """Format an endpoint as `getsockname` and `getpeername` return it for `family`."""
    address, port = endpoint
    if family == socket.AF_INET:
        return address, port
    return (address if ":" in address else f"::ffff:{address}"), port, 0, 0


def resolve(world: KernelWorld, name: str) -> tuple[str, ...]:
    """Return the addresses of the host called `name`, IPv4 first, or an empty tuple."""
    name = name.rstrip(".").lower()
    if name == "localhost":
        return LOOPBACK
    index = world.dns_indexes.get(name)
    return () if index is None else addresses_of(index)


def parse(world: KernelWorld, family: int, address: object) -> Endpoint:
    """Convert the address argument of `bind` or `connect` to an endpoint.

    Raises:
        TypeError: It is not a (host, port) tuple.
        OverflowError: The port is out of range.
        socket.gaierror: No host has that name.
    """
    v6 = family == socket.AF_INET6
    if not isinstance(address, tuple) or not 2 <= len(address) <= (4 if v6 else 2):
        raise TypeError(f"{socket.AddressFamily(family).name} address must be a tuple (host, port), not {address!r}")
    host, port = address[0], as_integer(address[1])
    if isinstance(host, bytes | bytearray):
        host = host.decode("latin-1")
    if not isinstance(host, str):
        raise TypeError(f"str, bytes or bytearray expected, not {type(host).__name__}")
    if not 0 <= port <= 65_535:
        raise OverflowError("port must be 0-65535.")
    return _find_address(world, host, v6=v6), port


def _find_address(world: KernelWorld, host: str, *, v6: bool) -> str:
    if host == "":
        return ANYWHERE[v6]
    if host == "<broadcast>":
        host = "255.255.255.255"
    numeric = parse_numeric(host)
    if numeric is None:
        found = resolve(world, host)
        if not found:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return found[v6]
    if (":" in host) != v6:
        raise socket.gaierror(socket.EAI_ADDRFAMILY, "Address family for hostname not supported")
    return numeric
