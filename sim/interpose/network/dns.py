"""Name resolution for hosts: `socket.getaddrinfo` and related functions, which know only the hosts of the world."""

import encodings.idna  # noqa: F401  # a host must not be the first to import it
import socket
from typing import TYPE_CHECKING, Any

from ...engines.patches import Patch, for_hosts
from ...kernel.address import ANYWHERE, LOOPBACK, canonical, parse_numeric
from ...kernel.names import make_lookup_error, parse_endpoint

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
        socket.gaierror: No host has that name, or the lookup has failed.
        UnicodeError: The name has an empty or overlong label.
    """
    if host is None and port is None:
        raise make_lookup_error()
    if host is not None and not isinstance(host, str | bytes):
        raise TypeError("getaddrinfo() argument 1 must be string or None")
    name = None if host is None else _read_name(host)
    number = _port(port, flags)
    if family not in (0, socket.AF_INET, socket.AF_INET6):
        raise socket.gaierror(socket.EAI_FAMILY, "ai_family not supported")
    found = _addresses(machine, name, flags)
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
        raise make_lookup_error()
    return infos


def _read_name(host: str | bytes) -> str:
    """Return a name as text.  Like CPython, demand that a string has an IDNA encoding."""
    if isinstance(host, str):
        host.encode("idna")
        return host
    try:
        return host.decode("idna")
    except UnicodeError:
        raise make_lookup_error() from None


def _map_to_v6(addresses: tuple[str, ...], flags: int) -> tuple[str, ...]:
    """Apply AI_V4MAPPED: map the IPv4 addresses if there is no IPv6 one, or if AI_ALL is set too."""
    native = tuple(address for address in addresses if ":" in address)
    if native and not flags & socket.AI_ALL:
        return native
    return (*native, *(f"::ffff:{address}" for address in addresses if ":" not in address))


def _addresses(machine: Machine, name: str | None, flags: int) -> tuple[str, ...]:
    if name is None:
        return ANYWHERE if flags & socket.AI_PASSIVE else LOOPBACK
    address = machine.world.resolver.parse_literal(name)
    if address is None:
        return () if flags and flags & socket.AI_NUMERICHOST else machine.world.resolver.look_up(machine, name)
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
        raise make_lookup_error()
    try:
        return socket.getservbyname(text)
    except OSError:
        raise socket.gaierror(socket.EAI_SERVICE, "Servname not supported for ai_socktype") from None


def getnameinfo(machine: Machine, address: tuple[Any, ...], flags: int) -> tuple[str, str]:
    """Simulate `socket.getnameinfo`."""
    where, port = parse_numeric(address[0]), address[1]
    if where is None:
        raise make_lookup_error()
    name = None
    if not flags & socket.NI_NUMERICHOST:
        try:
            name = machine.world.resolver.look_up_address(machine, where)
        except socket.gaierror as error:
            if error.errno == socket.EAI_AGAIN:
                raise
    if name is None and flags & socket.NI_NAMEREQD:
        raise make_lookup_error()
    return name or address[0], _name_service(port, flags)


def _name_service(port: int, flags: int) -> str:
    if flags & socket.NI_NUMERICSERV:
        return str(port)
    return _SERVICES.get(port, str(port))


def gethostname(machine: Machine) -> str:
    """Return the host's name."""
    return machine.identity.name


def getfqdn(machine: Machine, name: str = "") -> str:
    """Return the name of the host with this name or address, or else `name`.  The world has no domains."""
    name = name.strip()
    if not name or name in ANYWHERE:
        return machine.identity.name
    try:
        return gethostbyaddr(machine, name)[0]
    except OSError:
        return name


def gethostbyname(machine: Machine, name: str) -> str:
    """Return the IPv4 address of a host.

    Raises:
        socket.gaierror: No host has that name.
    """
    if not isinstance(name, str | bytes):
        raise TypeError(f"gethostbyname() argument 1 must be str, bytes or bytearray, not {type(name).__name__}")
    return parse_endpoint(machine, socket.AF_INET, (_read_name(name), 0))[0]


def gethostbyname_ex(machine: Machine, name: str) -> tuple[str, list[str], list[str]]:
    """Return the name, aliases and IPv4 addresses of a host.

    Raises:
        socket.gaierror: No host has that name.
    """
    return name, [], [gethostbyname(machine, name)]


def gethostbyaddr(machine: Machine, address: str) -> tuple[str, list[str], list[str]]:
    """Return the name, aliases and addresses of the host with `address`.

    Raises:
        socket.herror: No host has that address, or the lookup has failed.
        socket.gaierror: The argument is a name that does not resolve.
    """
    where = _addresses(machine, _read_name(address), 0)[0]
    try:
        name = machine.world.resolver.look_up_address(machine, canonical(where))
    except socket.gaierror as error:
        if error.errno == socket.EAI_AGAIN:
            raise socket.herror(2, "Host name lookup failure") from None
        name = None
    if name is None:
        raise socket.herror(1, "Unknown host")
    return name, [], [where]


PATCHES = tuple(
    Patch(socket, function.__name__, function, for_hosts)
    for function in (getaddrinfo, getfqdn, gethostbyaddr, gethostbyname, gethostbyname_ex, gethostname, getnameinfo)
)
