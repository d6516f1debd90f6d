"""Support for programs that open their own sockets in a real run.

Each host gets its own loopback address, to which its name resolves.  Several hosts can then listen on the same port, and a partition can
identify a connection's peer.  This needs all of 127.0.0.0/8, as on Linux.  On other systems the hosts share 127.0.0.1.

In a host process, the standard library's sockets are patched.  A wildcard bind uses the host's own address, and so does the source of a
connection to another host.  Trio sockets also respect partitions: while a link is cut, stream data is delayed, connecting blocks, and
datagrams are dropped.
"""

import errno
import os
import secrets
import socket as stdlib
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from ipaddress import IPv4Address
from typing import Any

import trio

from .link_filter import LinkFilter

__all__ = ["addresses_for", "gate_trio_sockets", "install", "resolving"]

_OWN = ("", "0.0.0.0", "127.0.0.1")  # noqa: S104  # addresses that mean "this host"


def addresses_for(names: Sequence[str]) -> dict[str, str]:
    """Return a loopback address for each host.  On Linux they come from a random block, so concurrent runs rarely collide."""
    if sys.platform != "linux":
        return dict.fromkeys(names, "127.0.0.1")
    block = (127 << 24) + ((secrets.randbelow(250) + 2) << 16)
    return {name: str(IPv4Address(block + (place // 250 << 8) + place % 250 + 1)) for place, name in enumerate(names)}


@contextmanager
def resolving(addresses: Mapping[str, str]) -> Iterator[None]:
    """Make host names resolve to their addresses inside the `with` block."""
    replaced = _build_name_lookup_patches(addresses)
    before = [(owner, name, vars(owner).get(name)) for owner, name, _ in replaced]
    for owner, name, replacement in replaced:
        setattr(owner, name, replacement)
    try:
        yield
    finally:
        for owner, name, real in before:
            if real is None:
                delattr(owner, name)
            else:
                setattr(owner, name, real)


def _build_name_lookup_patches(addresses: Mapping[Any, str]) -> list[tuple[Any, str, Any]]:
    """Return an (owner, name, replacement) triple for each function that would ask the system's resolver about a host."""
    by_name, by_address = stdlib.gethostbyname, stdlib.gethostbyaddr

    def gethostbyaddr(host: str) -> Any:
        address = addresses.get(host, host)
        name = next((name for name, known in addresses.items() if known == address), None)
        return by_address(host) if name is None else (name, [], [address])

    def wrap_address_method(real: Callable[..., Any]) -> Callable[..., Any]:
        def method(sock: stdlib.socket, *args: Any) -> Any:
            if sock.family == stdlib.AF_INET and args and isinstance(args[-1], tuple) and args[-1] and args[-1][0] in addresses:
                args = (*args[:-1], (addresses[args[-1][0]], *args[-1][1:]))
            return real(sock, *args)

        return method

    return [
        (stdlib, "getaddrinfo", _make_getaddrinfo(addresses)),
        (stdlib, "gethostbyname", lambda host: addresses.get(host) or by_name(host)),
        (stdlib, "gethostbyaddr", gethostbyaddr),
        *((stdlib.socket, name, wrap_address_method(getattr(stdlib.socket, name))) for name in ("bind", "connect", "connect_ex", "sendto")),
    ]


def _make_getaddrinfo(addresses: Mapping[Any, str]) -> Any:
    real = stdlib.getaddrinfo

    def getaddrinfo(host: Any, port: Any, *args: Any, **kwargs: Any) -> Any:
        name = host.decode("ascii", "replace") if isinstance(host, bytes) else host
        return real(addresses.get(name, host), port, *args, **kwargs)

    return getaddrinfo


def install(name: str, addresses: Mapping[str, str], ports: Mapping[str, int], gate: LinkFilter) -> None:
    """Patch this process's sockets so that it acts as the host `name`.  Call this inside `trio.run`."""
    own = addresses[name]
    replaced: dict[str, Any] = {
        "bind": _make_bind(own),
        **{method: _make_connect(method, own, addresses) for method in ("connect", "connect_ex")},
    }
    for method, replacement in replaced.items():
        setattr(stdlib.socket, method, replacement)
    # A server that names no address would also listen on the IPv6 wildcard, which all hosts share.
    for owner, attribute, replacement in _build_name_lookup_patches({**addresses, "localhost": own, None: own}):
        setattr(owner, attribute, replacement)
    stdlib.gethostname = lambda: name
    gate_trio_sockets(name, addresses, ports, gate, gate.wait_until_open)


def gate_trio_sockets(
    name: str, addresses: Mapping[str, str], ports: Mapping[str, int], gate: LinkFilter, opened: Callable[..., Awaitable[None]]
) -> None:
    """Apply partitions to the sockets of the current trio loop.  `opened(*links)` waits until links heal."""
    names = {address: host for host, address in addresses.items()}
    if len(names) == len(addresses):  # partitions need distinct addresses to identify peers
        trio.socket.set_custom_socket_factory(_GatedSocketFactory(name, names, frozenset(ports.values()), gate, opened))


def _make_bind(own: str) -> Callable[..., None]:
    real = stdlib.socket.bind

    def bind(sock: stdlib.socket, address: Any) -> None:
        if sock.family == stdlib.AF_INET and address[0] in _OWN:
            address = (own, *address[1:])
        if sock.family == stdlib.AF_INET6 and address[0] in ("", "::"):
            raise OSError(errno.EADDRNOTAVAIL, 'a host of a real run has only an IPv4 address; listen on "0.0.0.0"')
        real(sock, address)

    return bind


def _make_connect(method: str, own: str, addresses: Mapping[str, str]) -> Callable[..., Any]:
    real = getattr(stdlib.socket, method)
    bind = stdlib.socket.bind

    def connect(sock: stdlib.socket, address: Any) -> Any:
        if sock.family == stdlib.AF_INET and address[0] in _OWN:
            address = (own, *address[1:])
        if sock.family == stdlib.AF_INET and address[0] in addresses.values() and sock.getsockname()[1] == 0:
            bind(sock, (own, 0))  # lets the peer identify this host
        return real(sock, address)

    return connect


class _GatedSocketFactory(trio.abc.SocketFactory):
    def __init__(
        self, name: str, names: Mapping[str, str], transport: frozenset[int], gate: LinkFilter, opened: Callable[..., Awaitable[None]]
    ) -> None:
        self.opened = opened
        self._name = name
        self._names = names
        self._transport = transport
        self._gate = gate

    def socket(self, family: int = stdlib.AF_INET, type: int = stdlib.SOCK_STREAM, proto: int = 0) -> GatedSocket:  # noqa: A002
        if family == stdlib.AF_INET6:
            # Each host has only an IPv4 address.  Dual-stack programs fall back to it.
            raise OSError(errno.EAFNOSUPPORT, os.strerror(errno.EAFNOSUPPORT))
        return self.wrap_socket(trio.socket.from_stdlib_socket(stdlib.socket(family, type, proto)))

    def wrap_socket(self, sock: trio.socket.SocketType) -> GatedSocket:
        return GatedSocket(sock, self)

    def links_with(self, address: Any) -> tuple[tuple[str, str], tuple[str, str]]:
        """Return the outgoing and incoming links for the host at `address`."""
        # Exempt the transport's connections, because the transport applies cuts itself.
        known = isinstance(address, tuple) and address[1] not in self._transport
        other = self._names.get(address[0], "") if known else ""
        return (self._name, other), (other, self._name)

    def is_cut(self, link: tuple[str, str]) -> bool:
        return link in self._gate.cuts


class GatedSocket(trio.socket.SocketType):
    """A trio socket that blocks while the link to its peer is cut."""

    def __init__(self, real: trio.socket.SocketType, factory: _GatedSocketFactory) -> None:
        self._real = real
        self._factory = factory
        self._late = b""
        self._ended = False

    def _peer_address(self) -> tuple[tuple[str, str], tuple[str, str]]:
        try:
            return self._factory.links_with(self._real.getpeername())
        except OSError:  # not connected
            return self._factory.links_with(None)

    async def connect(self, address: Any) -> None:
        """Connect, once the link is open in both directions."""
        await self._factory.opened(*self._factory.links_with(address))
        await self._real.connect(address)

    async def accept(self) -> tuple[GatedSocket, Any]:
        """Accept a connection and wrap its socket in the same way."""
        sock, address = await self._real.accept()
        return self._factory.wrap_socket(sock), address

    async def recv(self, buflen: int, flags: int = 0, /) -> bytes:
        """Receive data.  Data that arrives over a cut link is buffered until the link heals, even if this call is cancelled."""
        while True:
            await self._factory.opened(self._peer_address()[1])
            if self._late and not flags:
                data, self._late = self._late[:buflen], self._late[buflen:]
                return data
            if self._ended:
                return b""
            data = await self._real.recv(buflen, flags)
            if flags or not self._factory.is_cut(self._peer_address()[1]):
                return data
            self._late += data
            self._ended = not data

    async def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        """Receive like `recv`, but into `buffer`.  Return the number of bytes."""
        view = memoryview(buffer).cast("B")
        data = await self.recv(nbytes or len(view), flags)
        view[: len(data)] = data
        return len(data)

    async def send(self, data: Any, flags: int = 0, /) -> int:
        """Send data.  A stream first waits for the link to heal, because the peer's socket may not be gated."""
        if self._real.type == stdlib.SOCK_STREAM:
            await self._factory.opened(self._peer_address()[0])
        return await self._real.send(data, flags)

    async def sendto(self, data: Any, *where: Any) -> int:
        """Send a datagram, or drop it if the link is cut."""
        if self._factory.is_cut(self._factory.links_with(where[-1])[0]):
            await trio.lowlevel.checkpoint()
            return len(data)
        if self._real.getsockname()[1] == 0:
            await self._real.bind(("", 0))  # binds to this host's address, so the peer can identify it
        return await self._real.sendto(data, *where)

    async def recvfrom(self, *args: Any, **kwargs: Any) -> tuple[bytes, Any]:
        """Receive the next datagram, discarding any that arrive over a cut link."""
        while True:
            data, address = await self._real.recvfrom(*args, **kwargs)
            if not self._factory.is_cut(self._factory.links_with(address)[1]):
                return data, address


def _make_delegate(name: str) -> Any:
    def method(self: GatedSocket, *args: Any, **kwargs: Any) -> Any:
        return getattr(self._real, name)(*args, **kwargs)

    def attribute(self: GatedSocket) -> Any:
        return getattr(self._real, name)

    return property(attribute) if name in ("did_shutdown_SHUT_WR", "family", "type", "proto") else method


for _name in dir(trio.socket.SocketType):
    if not _name.startswith("__") and _name not in vars(GatedSocket):
        setattr(GatedSocket, _name, _make_delegate(_name))
GatedSocket.__enter__ = lambda self: self  # type: ignore[method-assign]
GatedSocket.__exit__ = lambda self, *_: self._real.close()  # type: ignore[method-assign]
