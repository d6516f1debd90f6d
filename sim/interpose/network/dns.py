"""Name resolution for hosts: `socket.getaddrinfo` and related functions, which know only the hosts of the world."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Any

from ...engines.patches import Patch, for_hosts
from ...kernel.address import addresses_of, canonical, machine_at, parse_numeric, resolve

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "getaddrinfo", "getfqdn", "gethostbyaddr", "gethostbyname", "gethostbyname_ex", "gethostname", "getnameinfo"]

_TYPES = ((socket.SOCK_STREAM, socket.IPPROTO_TCP), (socket.SOCK_DGRAM, socket.IPPROTO_UDP))

_SERVICES = {21: "ftp", 22: "ssh", 25: "smtp", 53: "domain", 80: "http", 443: "https"}
"""The ports that `getnameinfo` names.  The real machine's list would make a run depend on that machine."""

Info = tuple[int, int, int, str, tuple[Any, ...]]


def getaddrinfo(
    machine: Machine,
    host: str | bytes | None,
    port: str | bytes | int | None,
    family: int = 0,
    type: int = 0,  # noqa: A002  # the standard library's name
    proto: int = 0,
    flags: int = 0,
) -> list[Info]:
    """Simulate `socket.getaddrinfo`.  IPv4 comes before IPv6, and streams before datagrams.

    Raises:
        socket.gaierror: No host has that name.
    """
    name = host.decode("idna") if isinstance(host, bytes) else host
    if name is None and port is None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    if name is not None and not isinstance(name, str):
        raise TypeError("getaddrinfo() argument 1 must be string or None")
    found = _addresses(machine, name, flags)
    number = _port(port, flags)
    if family not in (0, socket.AF_INET, socket.AF_INET6):
        raise socket.gaierror(socket.EAI_FAMILY, "ai_family not supported")
    if family == socket.AF_INET6 and flags & socket.AI_V4MAPPED and name:
        found = _map_to_v6(found, flags)
    infos: list[Info] = []
    for address in found:
        v6 = ":" in address
        if family not in (0, socket.AF_INET6 if v6 else socket.AF_INET):
            continue
        where: tuple[Any, ...] = (address, number, 0, 0) if v6 else (address, number)
        canon = (name or "") if flags and flags & socket.AI_CANONNAME and not infos else ""
        infos += [
            (socket.AF_INET6 if v6 else socket.AF_INET, kind, protocol, canon, where)
            for kind, protocol in _TYPES
            if type in (0, kind) and proto in (0, protocol)
        ]
    if not infos:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    return infos


def _map_to_v6(addresses: tuple[str, ...], flags: int) -> tuple[str, ...]:
    """Apply AI_V4MAPPED: map the IPv4 addresses if there is no IPv6 one, or if AI_ALL is set too."""
    native = tuple(address for address in addresses if ":" in address)
    if native and not flags & socket.AI_ALL:
        return native
    return (*native, *(f"::ffff:{address}" for address in addresses if ":" not in address))


def _addresses(machine: Machine, name: str | None, flags: int) -> tuple[str, ...]:
    if not name:
        return ("0.0.0.0", "::") if flags & socket.AI_PASSIVE else ("127.0.0.1", "::1")  # noqa: S104  # the result of a passive lookup
    address = parse_numeric(name)
    if address is None:
        return () if flags and flags & socket.AI_NUMERICHOST else resolve(machine.world, name)
    return (f"::ffff:{address}" if ":" in name and ":" not in address else address,)


def _port(port: str | bytes | int | None, flags: int) -> int:
    text = port.decode() if isinstance(port, bytes) else port
    if text is None or isinstance(text, int):
        return text or 0
    if not isinstance(text, str):
        raise OSError("Int or String expected")  # as in CPython
    if text.isdigit():
        return int(text)
    if flags & socket.AI_NUMERICSERV:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    try:
        return socket.getservbyname(text)
    except OSError:
        raise socket.gaierror(socket.EAI_SERVICE, "Servname not supported for ai_socktype") from None


def getnameinfo(machine: Machine, address: tuple[Any, ...], flags: int) -> tuple[str, str]:
    """Simulate `socket.getnameinfo`."""
    where, port = address[0], address[1]
    found = machine_at(machine.world, machine, canonical(where))
    service = _name_service(port, flags)
    if found is not None and not flags & socket.NI_NUMERICHOST:
        return found.name, service
    if flags & socket.NI_NAMEREQD:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    return where, service


def _name_service(port: int, flags: int) -> str:
    if flags & socket.NI_NUMERICSERV:
        return str(port)
    return _SERVICES.get(port, str(port))


def gethostname(machine: Machine) -> str:
    """Return the host's name."""
    return machine.identity.name


def getfqdn(machine: Machine, name: str = "") -> str:
    """Return `name`, or the host's own name.  The world has no domains."""
    return name or machine.identity.name


def gethostbyname(machine: Machine, name: str) -> str:
    """Return the IPv4 address of a host.

    Raises:
        socket.gaierror: No host has that name.
    """
    info = getaddrinfo(machine, name, None, socket.AF_INET)
    return str(info[0][4][0])


def gethostbyname_ex(machine: Machine, name: str) -> tuple[str, list[str], list[str]]:
    """Return the name, aliases and IPv4 addresses of a host.

    Raises:
        socket.gaierror: No host has that name.
    """
    return name, [], [gethostbyname(machine, name)]


def gethostbyaddr(machine: Machine, address: str) -> tuple[str, list[str], list[str]]:
    """Return the name, aliases and addresses of the host with `address`.

    Raises:
        socket.herror: No host has that address.
    """
    try:
        found = machine_at(machine.world, machine, canonical(address))
    except OSError:
        found = machine.world.machines.get(address)
    if found is None:
        raise socket.herror(1, "Unknown host")
    return found.identity.name, [], list(addresses_of(found.identity.index))


PATCHES = tuple(
    Patch(socket, function.__name__, function, for_hosts)
    for function in (getaddrinfo, getfqdn, gethostbyaddr, gethostbyname, gethostbyname_ex, gethostname, getnameinfo)
)
