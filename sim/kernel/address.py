"""The IP addresses of hosts.  Each machine has an IPv4 and an IPv6 address, and its name resolves to both.

The n-th machine in order of declaration, counting from 1, is `10.0.x.y` and `fd00::n`.  After its m-th move it is `10.m.x.y` and
`fd00::m:n`.  Addresses are stored as strings in their shortest form.
An IPv4-mapped address such as `::ffff:10.0.0.1` is stored as IPv4.
"""

import socket
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .interface import KernelHost, KernelWorld

__all__ = [
    "ANYWHERE",
    "LOOPBACK",
    "Endpoint",
    "addresses_of",
    "canonical",
    "find_own_addresses",
    "format_endpoint",
    "has_left",
    "is_loopback",
    "machine_at",
    "parse_numeric",
    "source_for",
]

Endpoint = tuple[str, int]
"""An address in its shortest form, and a port."""

ANYWHERE = ("0.0.0.0", "::")  # noqa: S104  # constants only; nothing is bound
LOOPBACK = ("127.0.0.1", "::1")

_V4, _V6 = int(IPv4Address("10.0.0.0")), int(IPv6Address("fd00::"))
_MOVE = 1 << 16
"""The distance between the successive addresses of a machine."""


@lru_cache(4096)
def addresses_of(index: int, moves: int = 0) -> tuple[str, str]:
    """Return the IPv4 and IPv6 addresses of the machine with this zero-based index, after it has moved `moves` times."""
    offset = moves * _MOVE + index + 1
    return str(IPv4Address(_V4 + offset)), str(IPv6Address(_V6 + offset))


def find_own_addresses(machine: KernelHost) -> tuple[str, str]:
    """Return the IPv4 and IPv6 addresses that a machine has now."""
    owner = machine.identity
    return addresses_of(owner.index, owner.moves)


def has_left(machine: KernelHost, address: str) -> bool:
    """Return True if an address that leads to a machine is one from before its latest move."""
    return machine.identity.moves > 0 and not is_loopback(address) and address not in find_own_addresses(machine)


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
    """Return the machine that `asking` reaches at `address`, or None.  An old address still leads to its machine."""
    if is_loopback(address) or address in ANYWHERE:
        return asking
    moves, index = divmod(_index(address), _MOVE)
    machines = world.machines_by_index
    if index < len(machines) and 0 <= moves <= machines[index].moves:
        return machines[index]
    return None


def source_for(machine: KernelHost, target: str) -> str:
    """Return the source address with which `machine` sends to `target`."""
    v6 = ":" in target
    return LOOPBACK[v6] if is_loopback(target) else find_own_addresses(machine)[v6]


def format_endpoint(endpoint: Endpoint, family: int) -> tuple[str, int] | tuple[str, int, int, int]:
    """Format an endpoint as `getsockname` and `getpeername` return it for `family`."""
    address, port = endpoint
    if family == socket.AF_INET:
        return address, port
    return (address if ":" in address else f"::ffff:{address}"), port, 0, 0
