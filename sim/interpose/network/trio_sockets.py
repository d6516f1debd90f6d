"""trio sockets on top of simulated ones.

Most of `trio.socket` runs unchanged, including connecting, streams, listeners and TLS.  Where trio would call a method of a real socket,
this module calls the same method of a `HostSocket`.  It uses private names of trio (see `sim/trio_engine/`).
"""

import socket as stdlib
from collections.abc import Awaitable, Callable, Mapping
from functools import wraps
from typing import TYPE_CHECKING, Any

import outcome
import trio
from trio._socket import _resolver, _socket_factory, _SocketType

from ...engines.busy_loops import EMPTY_READ
from . import dns as names
from .host_socket import HostSocket, as_bytes, create_socket, split_type

if TYPE_CHECKING:
    from ...machine import Machine

checkpoint_if_cancelled = trio.lowlevel.checkpoint_if_cancelled
cancel_shielded_checkpoint = trio.lowlevel.cancel_shielded_checkpoint
_STREAM = stdlib.SOCK_STREAM

__all__ = ["TrioSocket", "hooks", "make"]


_REAL_SOCKET = stdlib.socket
_original_init = _SocketType.__init__


@wraps(_original_init)
def _wrap_socket(self: Any, sock: Any) -> None:
    """Let trio wrap simulated sockets, and accept real ones while `socket.socket` is replaced.

    trio checks the exact type, and other threads may run their own event loops with real sockets during a simulation.
    """
    if isinstance(sock, HostSocket):
        self.__class__ = TrioSocket
        TrioSocket.__init__(self, sock)
        return
    if type(sock) is not _REAL_SOCKET:
        _original_init(self, sock)
        return
    self._sock = sock
    self._did_shutdown_SHUT_WR = False
    sock.setblocking(False)


_SocketType.__init__ = _wrap_socket  # type: ignore[method-assign]


class TrioSocket(_SocketType):
    """A `trio.socket.SocketType` of a simulated host."""

    _sock: HostSocket

    def __init__(self, sock: HostSocket) -> None:
        self._sock = sock
        self._handle = sock._simulated
        self._did_shutdown_SHUT_WR = False
        sock.setblocking(False)
        self._handle.core.awaited = True

    async def _nonblocking_helper(self, wait_fn: Callable[..., Awaitable[None]], fn: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        """Run a socket operation like trio, using the simulated socket's method of the same name."""
        sock = self._sock
        operation = getattr(sock, fn.__name__)
        await checkpoint_if_cancelled()
        try:
            result = operation(*args, **kwargs)
        except BlockingIOError:
            pass
        except Exception:
            await self._yield_to_others()
            raise
        else:
            await cancel_shielded_checkpoint()
            return result
        while True:
            await wait_fn(sock)
            try:
                return operation(*args, **kwargs)
            except BlockingIOError:
                pass

    async def recv(self, buflen: int, flags: int = 0, /) -> bytes:
        """Receive at most `buflen` bytes."""
        handle = self._handle
        if flags or type(buflen) is not int or buflen <= 0 or handle.core.type != _STREAM:
            return await self._nonblocking_helper(trio.lowlevel.wait_readable, HostSocket.recv, buflen, flags)  # type: ignore[no-any-return]
        await checkpoint_if_cancelled()
        try:
            data = handle.enter().receive_now(buflen)
        except Exception:
            await self._yield_to_others()
            raise
        if data == b"" and handle.core.note_futile(EMPTY_READ):
            await cancel_shielded_checkpoint()  # deadlines expire only in the event loop
        if data is not None:
            await self._yield_to_others()
            return data
        while data is None:
            await handle.core.wait("read")
            data = handle.enter().receive_now(buflen)
        return data

    async def send(self, data: Any, flags: int = 0, /) -> int:
        """Send at least one byte, waiting for buffer space if necessary.  Return the number of bytes."""
        if flags:
            return await self._nonblocking_helper(trio.lowlevel.wait_writable, HostSocket.send, data, flags)  # type: ignore[no-any-return]
        await checkpoint_if_cancelled()
        try:
            sent = self._send_now(data)
        except Exception:
            await self._yield_to_others()
            raise
        if sent is not None:
            await self._yield_to_others()
            return sent
        while sent is None:
            await self._handle.core.wait("write")
            sent = self._send_now(data)
        return sent

    def _send_now(self, data: Any) -> int | None:
        try:
            return self._handle.enter().send_now(as_bytes(data))
        except BlockingIOError:  # the program is dead
            return None

    async def _yield_to_others(self) -> None:
        """Yield to the event loop, unless it has nothing to do.  Do not check for cancellation."""
        core = self._handle.core
        host = core.machine.handle
        if host is None or core.fenced or not host.engine.skip_turn():
            await cancel_shielded_checkpoint()

    async def accept(self) -> tuple[TrioSocket, Any]:
        """Wait for the next connection, and return it with the peer's address."""
        sock, address = await self._nonblocking_helper(trio.lowlevel.wait_readable, HostSocket.accept)
        return TrioSocket(sock), address

    def is_readable(self) -> bool:
        """True if receiving would not wait."""
        return self._handle.core.readable

    def close(self) -> None:
        """Close the socket and wake the tasks that wait for it."""
        if self._sock.fileno() != -1:
            self._handle.core.waiting.interrupt()
            self._sock.close()


class _Factory(trio.abc.SocketFactory):
    """Makes the sockets of one machine."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine

    def socket(self, family: int = stdlib.AF_INET, type: int = stdlib.SOCK_STREAM, proto: int = 0) -> TrioSocket:  # noqa: A002
        return TrioSocket(make(self._machine, family, type, proto))


class _Resolver(trio.abc.HostnameResolver):
    """Resolves names for one machine."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine

    async def getaddrinfo(self, host: Any, port: Any, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> Any:  # noqa: A002
        return await self._look_up(names.getaddrinfo, host, port, family, type, proto, flags)

    async def getnameinfo(self, sockaddr: Any, flags: int) -> tuple[str, str]:
        return await self._look_up(names.getnameinfo, sockaddr, flags)

    async def _look_up[Result](self, function: Callable[..., Result], *arguments: object) -> Result:
        """Call a function of `dns.py`.  A lookup that would block one of trio's threads suspends only the calling task."""
        await trio.lowlevel.checkpoint()
        with self._machine.world.resolver.defer_waits() as waits:
            result = outcome.capture(function, self._machine, *arguments)
        for seconds in waits:
            await trio.sleep(seconds)
        return result.unwrap()


def make(machine: Machine, family: int, type: int, proto: int) -> HostSocket:  # noqa: A002
    """Create a socket on `machine`.

    Raises:
        OSError: The family or type is not simulated.
    """
    kind, nonblocking = split_type(type)
    return HostSocket.adopt(create_socket(machine.kernel(), family, kind, proto), nonblocking=nonblocking)


def hooks(machine: Machine) -> Mapping[Any, Any]:
    """Return the trio run variables that install a machine's socket factory and resolver."""
    return {_socket_factory: _Factory(machine), _resolver: _Resolver(machine)}
