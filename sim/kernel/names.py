"""Host names, and what they resolve to.

A host finds `localhost` and its own name in its own files, so those lookups are always right.  It asks the world's **resolver** for all
other names.  Faults can make that resolver unavailable to a host, or let it return an address that a host has left.
"""

import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from operator import index as as_integer
from typing import TYPE_CHECKING, NamedTuple

from ..injecting.targeting import LOOKUP
from ..threaded import blocking as threads
from .address import ANYWHERE, LOOPBACK, Endpoint, addresses_of, find_own_addresses, is_loopback, machine_at, parse_numeric

if TYPE_CHECKING:
    from .interface import KernelHost

__all__ = ["LookupOutage", "Resolver", "make_lookup_error", "parse_endpoint"]

_MESSAGES = {socket.EAI_AGAIN: "Temporary failure in name resolution", socket.EAI_NONAME: "Name or service not known"}


def make_lookup_error(code: int = socket.EAI_NONAME) -> socket.gaierror:
    """Return the error of a failed lookup, with glibc's text."""
    return socket.gaierror(code, _MESSAGES[code])


class LookupOutage(NamedTuple):
    """Lookups fail with the error `code` of `getaddrinfo`, after `seconds`."""

    code: int
    seconds: float


class Resolver:
    """The names of one world.

    Attributes:
        machines: The first machine with each name, in lower case.
        outages: The active outages of each host, by its name.  The latest applies.
    """

    def __init__(self, machines: Sequence[KernelHost]) -> None:
        self.machines = {machine.name.lower(): machine for machine in reversed(machines)}
        self.outages: dict[str, list[LookupOutage]] = {}
        self._published: dict[str, int] = {}
        self._deferred: list[float] | None = None

    def publish(self, machine: KernelHost, moves: int) -> None:
        """Answer with the addresses that a machine had after this many moves, unless later ones are known already."""
        self._published[machine.name] = max(self._published.get(machine.name, 0), moves)

    def parse_literal(self, text: str) -> str | None:
        """Return the address that needs no lookup, or None for a name.  Like glibc, accept forms such as `0` and `127.1`."""
        address = parse_numeric(text)
        if address is None and text[:1].isdigit() and text.split() == [text] and text.lower() not in self.machines:
            with suppress(OSError, ValueError):
                return socket.inet_ntoa(socket.inet_aton(text))
        return address

    def resolve(self, asker: KernelHost, name: str) -> tuple[str, ...]:
        """Return the addresses of a name, IPv4 first, or an empty tuple.  Ignore outages."""
        name = name.rstrip(".").lower()
        if name == "localhost":
            return LOOPBACK
        machine = self.machines.get(name)
        if machine is None:
            return ()
        if machine is asker.identity:
            return find_own_addresses(asker)
        return addresses_of(machine.index, self._published.get(machine.name, 0))

    def find_outage(self, asker: KernelHost) -> LookupOutage | None:
        """Return the outage that a query of this host would meet now."""
        outages = self.outages.get(asker.name)
        return outages[-1] if outages else None

    def would_wait(self, asker: KernelHost) -> bool:
        """Return True if a query of this host would block now."""
        outage = self.find_outage(asker)
        return outage is not None and outage.seconds > 0

    @contextmanager
    def defer_waits(self) -> Iterator[list[float]]:
        """Yield a list that gets the seconds for which lookups would block.  The caller must wait for that long after the block."""
        self._deferred = []
        try:
            yield self._deferred
        finally:
            self._deferred = None

    def pass_boundary(self, asker: KernelHost, subject: str) -> None:
        """Pass the injection point before the lookup of a name or an address, unless the host's own files have the answer."""
        if not asker.armed or _is_own(asker, subject):
            return
        # A thread that is killed here never leaves the block of `defer_waits`.
        deferred, self._deferred = self._deferred, None
        asker.world.targeting.hit(asker, LOOKUP, body=subject)
        self._deferred = deferred

    def query(self, asker: KernelHost, subject: str) -> LookupOutage | None:
        """Begin the lookup of a name or an address.  Return the outage that makes it fail, and count it."""
        outage = self.find_outage(asker)
        if outage is None or _is_own(asker, subject):
            return None
        asker.affected["lookup-failure"] += 1
        return outage

    def look_up(self, asker: KernelHost, name: str) -> tuple[str, ...]:
        """Return the addresses of a name, IPv4 first.  During an outage this may block the calling thread.

        Raises:
            socket.gaierror: No host has that name, or the lookup has failed.
        """
        if name:
            self._fail_in_outage(asker, name)
        addresses = self.resolve(asker, name)
        if not addresses:
            raise make_lookup_error()
        return addresses

    def look_up_address(self, asker: KernelHost, address: str) -> str | None:
        """Return the name that resolves to an address, or None.  Block and raise like `look_up` during an outage."""
        if address in LOOPBACK:
            return "localhost"
        self._fail_in_outage(asker, address)
        owner = None if is_loopback(address) or address in ANYWHERE else machine_at(asker.world, asker, address)
        if owner is None or address not in (*find_own_addresses(owner), *self.resolve(asker, owner.name)):
            return None
        return owner.name

    def _fail_in_outage(self, asker: KernelHost, subject: str) -> None:
        self.pass_boundary(asker, subject)
        outage = self.query(asker, subject)
        if outage is None:
            return
        if outage.seconds and self._deferred is not None:
            self._deferred.append(outage.seconds)
        elif outage.seconds:
            threads.block(asker, outage.seconds)
        raise make_lookup_error(outage.code)


def _is_own(asker: KernelHost, subject: str) -> bool:
    return subject.rstrip(".").lower() in ("localhost", asker.identity.name.lower(), *LOOPBACK, *find_own_addresses(asker))


def parse_endpoint(asker: KernelHost, family: int, address: object) -> Endpoint:
    """Convert the address argument of `bind` or `connect` to an endpoint.

    Raises:
        TypeError: It is not a (host, port) tuple.
        OverflowError: The port is out of range.
        socket.gaierror: No host has that name, or the lookup has failed.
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
    return _find_address(asker, host, v6=v6), port


def _find_address(asker: KernelHost, host: str, *, v6: bool) -> str:
    if host == "":
        return ANYWHERE[v6]
    if host == "<broadcast>":
        host = "255.255.255.255"
    numeric = asker.world.resolver.parse_literal(host)
    if numeric is None:
        return asker.world.resolver.look_up(asker, host)[v6]
    if (":" in host) != v6:
        raise socket.gaierror(socket.EAI_ADDRFAMILY, "Address family for hostname not supported")
    return numeric
