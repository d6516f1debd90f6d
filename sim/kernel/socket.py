"""A simulated socket with the interface of `socket.socket`.

A non-blocking call that cannot proceed raises BlockingIOError, and trio does the waiting (see `sim/runtime/trio_sockets.py`).  A blocking
call can wait in a host thread.  In the event loop it raises RuntimeError, because it would stop the whole simulation.
"""

from __future__ import annotations

import io
import os
import socket as stdlib
import struct
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from errno import (
    EADDRINUSE,
    EALREADY,
    EBADF,
    ECONNABORTED,
    EDESTADDRREQ,
    EINPROGRESS,
    EINVAL,
    EISCONN,
    EMSGSIZE,
    ENOTCONN,
    EOPNOTSUPP,
    EPIPE,
)
from select import POLLERR, POLLHUP, POLLIN, POLLOUT, POLLRDNORM, POLLWRBAND, POLLWRNORM
from typing import TYPE_CHECKING, Any, NoReturn, Self, TypeAlias

from trio.lowlevel import cancel_shielded_checkpoint, checkpoint

from ..interpose import current as running
from ..interpose import threads
from ..threaded.buffered import SharedPair, SharedReader, SharedWriter
from .address import ANYWHERE, Endpoint, format_endpoint, parse
from .options import POLLRDHUP, SocketOptions
from .ports import conflict, covers
from .stack import DATAGRAM_BUFFER
from .tcp import TcpConnection, TcpListener, would_block
from .waiting import SocketWaiters

if TYPE_CHECKING:
    from ..machine import Machine, SimHost

__all__ = ["Bytes", "SimSocket", "refuse_duplicate"]

Bytes: TypeAlias = bytes | bytearray | memoryview

LARGEST_DATAGRAM = 65_507
_PEEK, _TRUNC, _AT_ONCE = int(stdlib.MSG_PEEK), int(stdlib.MSG_TRUNC), int(stdlib.MSG_DONTWAIT)
_ALL = int(stdlib.MSG_WAITALL)
_SHUT_READ, _SHUT_WRITE = (stdlib.SHUT_RD, stdlib.SHUT_RDWR), (stdlib.SHUT_WR, stdlib.SHUT_RDWR)


def refuse_duplicate() -> NoReturn:
    """Raise the error for `dup` and `fromfd`."""
    advice = "share the socket object, or pass on `socket.socket(fileno=sock.detach())`"
    raise OSError(EOPNOTSUPP, f"a simulated socket has no descriptor of the operating system, so it cannot be duplicated; {advice}")


class SimSocket:
    """One socket of one incarnation of a host's program.  The kernel refers to `core`, and the program to the result of `hand_over`."""

    _files = 0
    """How many objects from `makefile` are open.  They keep the connection open after `close`."""
    _closing = False

    def __init__(self, machine: Machine, family: int, type: int, proto: int, *, connection: TcpConnection | None = None) -> None:  # noqa: A002
        self.core = self
        self._machine = machine
        self._handle: SimHost | None = machine.handle
        self._stack = machine.kernel()
        self.family = stdlib.AddressFamily(family)
        self.type = stdlib.SocketKind(type)
        self.proto = proto
        self.bound: Endpoint | None = None
        self.peer: Endpoint | None = None
        self.options = SocketOptions(self.family, self.type, proto)
        self._timeout = self._stack.default_timeout
        self._explicitly_bound = True
        """Whether the program bound the socket explicitly."""
        self._listener: TcpListener | None = None
        self._connection = connection
        self.waiting = SocketWaiters(machine)
        self._datagrams: deque[tuple[Endpoint, bytes]] = deque()
        self._error = 0
        self._connect_errno = EISCONN
        """The errno of another `connect` call, or 0 if that call should report the result of the pending attempt."""
        self.awaited = False
        """Whether trio waits for this socket, as opposed to the program polling it."""
        self._descriptor = self._stack.register(self)
        if connection is not None:
            self.bound, self.peer = connection.local, connection.remote
            connection.socket = self

    def hand_over(self) -> SimSocket:
        """Return the object that the program gets.  It shares this one's state, and closes the socket when it is dropped."""
        if self._machine.disk.legacy:
            return self
        owned = object.__new__(_Owned)
        owned.__dict__ = vars(self)
        return owned

    # -- addresses and options --------------------------------------------------------------------

    def fileno(self) -> int:
        """Return the simulated descriptor, or -1 after `close`."""
        return self._descriptor

    def getsockname(self) -> tuple[Any, ...]:
        """Return the local address and port."""
        self._check_open()
        address, port = self.bound or (ANYWHERE[self.family == stdlib.AF_INET6], 0)
        return format_endpoint((address, port), self.family)

    def getpeername(self) -> tuple[Any, ...]:
        """Return the peer's address and port."""
        self._check_open()
        if self.peer is None or (self._connection is not None and (self._connection.over or not self._connection.opened)):
            self._raise(ENOTCONN)
        return format_endpoint(self.peer, self.family)

    def get_inheritable(self) -> bool:
        """Return False, because a host has no child processes."""
        return False

    def set_inheritable(self, inheritable: bool) -> None:
        """Do nothing, because a host has no child processes."""

    def setblocking(self, flag: bool) -> None:
        """Set the blocking mode.  A blocking call can wait only in a host thread."""
        self._timeout = None if flag else 0.0

    def settimeout(self, value: float | None) -> None:
        """Set the timeout in seconds.  A blocking call can wait only in a host thread."""
        self._timeout = value

    def gettimeout(self) -> float | None:
        """Return the timeout in seconds, or None."""
        return self._timeout

    timeout = property(gettimeout)

    def getblocking(self) -> bool:
        """Return True unless the socket is non-blocking."""
        return self._timeout != 0.0

    def getsockopt(self, level: int, option: int, buflen: int = 0) -> int | bytes:
        """Return the value of an option, or its default."""
        self._check_open()
        if (level, option) == (stdlib.SOL_SOCKET, stdlib.SO_ERROR):
            value = self._take_error()
        elif (level, option) == (stdlib.SOL_SOCKET, stdlib.SO_ACCEPTCONN):
            value = int(self._listener is not None)
        elif buflen:
            return self.options.packed(level, option, buflen)
        else:
            value = self.options.get(level, option)
        return struct.pack("i", value)[:buflen] if buflen else value

    def setsockopt(self, level: int, option: int, value: int | Bytes | None, optlen: int = 0) -> None:
        """Set an option.  Options without an observable effect are only stored."""
        self._check_open()
        self.options.set(level, option, value)
        connection = self._connection
        if connection is not None:
            self.options.apply(connection)
            if connection.opened:
                self._stack.keep_alive(connection)

    # -- connections ------------------------------------------------------------------------------

    def bind(self, address: tuple[Any, ...]) -> None:
        """Bind the socket to a local address and port."""
        self._check_open()
        if self.bound is not None and not self._port_released:
            self._raise(EINVAL)
        where, port = self._endpoint(address)
        self._stack.local_address(where)
        self.bound = where, self._stack.claim(self.core, where, port)
        self._explicitly_bound = True
        if self.type == stdlib.SOCK_DGRAM:
            self._stack.datagrams.setdefault(self.bound[1], []).append(self.core)

    def listen(self, backlog: int = 128) -> None:
        """Accept connections from now on."""
        self._check_open()
        if self.type != stdlib.SOCK_STREAM:
            self._raise(EOPNOTSUPP)
        if self._connection is not None:
            self._raise(EINVAL)
        address, port = self._bound()
        if self._listener is None:
            if any(other.listening and conflict(self.core, other, address, port) for other in self._stack.sockets.values()):
                self._raise(EADDRINUSE)
            self._listener = TcpListener(self.core, address, backlog, v6_only=self.options.v6_only)
            self._stack.listen(self._listener, port)
        self._listener.backlog = max(backlog, 0)

    def accept(self) -> tuple[SimSocket, tuple[Any, ...]]:
        """Return the next established connection and its address.  The peer may already have reset it."""
        self._check_open()
        if self._listener is None:
            self._raise(EINVAL if self.type == stdlib.SOCK_STREAM else EOPNOTSUPP)
        if not self._listener.queue:
            self._wait(lambda: self.readable)
        connection = self._listener.queue.popleft()
        accepted = SimSocket(self._machine, self.family, self.type, self.proto, connection=connection)
        accepted.options.update(self.options)
        accepted.options.apply(connection)
        return accepted.hand_over(), format_endpoint(connection.remote, self.family)

    def connect(self, address: tuple[Any, ...]) -> None:
        """Connect to `address`.  For a datagram socket, only set the peer."""
        self._check_open()
        remote = self._endpoint(address)
        if self.type == stdlib.SOCK_DGRAM:
            self.bound = self._stack.source_endpoint(self._bound(), remote[0])
            self.peer = remote
            return
        if self._connection is not None:
            self._finish_connect(self._connection)
            return
        if self._listener is not None:
            self._raise(EISCONN)
        local = self._stack.source_endpoint(self._bound(), remote[0])
        self.bound, self.peer = local, remote
        self._connection = self._stack.connect(self.core, local, remote)
        self.options.apply(self._connection)
        self._connect_errno = 0
        if self.getblocking():
            self._check_open()
            if not self.writable:
                self._wait(lambda: self.writable)
            self._finish_connect(self._connection)
            return
        raise BlockingIOError(EINPROGRESS, os.strerror(EINPROGRESS))

    def _finish_connect(self, connection: TcpConnection) -> None:
        """Report the result of a connection attempt, once."""
        if self._connect_errno:
            self._raise(self._connect_errno)
        if connection.attempting:
            self._raise(EALREADY)
        self._connect_errno = EISCONN
        if connection.over:
            self._connection = self.peer = None
            if not self._explicitly_bound and self.bound is not None:
                self.bound = ANYWHERE[":" in self.bound[0]], self.bound[1]
            connection.raise_error()
            self._raise(ECONNABORTED)

    def connect_ex(self, address: tuple[Any, ...]) -> int:
        """Connect, and return an errno instead of raising."""
        try:
            self.connect(address)
        except OSError as error:
            return error.errno or EINVAL
        return 0

    def shutdown(self, how: int) -> None:
        """End one direction of a connection, or both."""
        connection = self._connected()
        if connection.over:
            self._connect_errno = self._connect_errno or EINVAL
            self._raise(ENOTCONN)
        self._connect_errno = EISCONN
        if how in _SHUT_READ:
            connection.deaf = True
            self.wake(readers=True, writers=False)
        if how in _SHUT_WRITE:
            connection.shutdown()

    def close(self) -> None:
        """Close the socket; an operation that waits on it ends with ClosedResourceError."""
        self._closing = True
        if self._descriptor == -1 or (self._files and not self.fenced):
            return
        self._stack.sockets.pop(self._descriptor, None)
        if not self.fenced:
            self._check_open()
            self.release()
        self._descriptor = -1

    def release(self) -> None:
        """Free the socket's port and close its connection.  The kernel does this on `close` and when the process dies."""
        if self._listener is not None and self.bound is not None:
            self._stack.unlisten(self._listener, self.bound[1])
        if self.type == stdlib.SOCK_DGRAM and self.bound is not None:
            self._stack.datagrams[self.bound[1]].remove(self.core)
        if self._connection is not None:
            if self.options.resets:
                self._connection.abort()
            self._connection.close()

    def detach(self) -> int:
        """Close this object but not its socket, and return the descriptor for `socket.socket(fileno=...)`."""
        if self is self.core:
            raise OSError(EOPNOTSUPP, "this simulated socket has no descriptor of the operating system, so it cannot be detached")
        descriptor, self.__dict__ = self._descriptor, vars(self) | {"_descriptor": -1}
        return descriptor

    def dup(self) -> SimSocket:
        """Raise OSError, because a simulated socket has no real descriptor."""
        refuse_duplicate()

    def makefile(self, mode: str = "r", buffering: int | None = None, **options: Any) -> Any:
        """Return a file object over the socket, as `socket.socket.makefile` does."""
        if not set(mode) <= set("rwb"):
            raise ValueError(f"invalid mode {mode!r} (only r, w, b allowed)")
        raw = stdlib.SocketIO(self, "rw" if "r" in mode and "w" in mode else "w" if "w" in mode else "r")  # type: ignore[arg-type]
        self._files += 1
        if buffering == 0:
            if "b" not in mode:
                raise ValueError("unbuffered streams must be binary")
            return raw
        size = buffering if buffering is not None and buffering > 0 else io.DEFAULT_BUFFER_SIZE
        buffered: Any = SharedWriter if raw.writable() else SharedReader
        buffered = SharedPair(raw, raw, size) if raw.readable() and raw.writable() else buffered(raw, size)
        return buffered if "b" in mode else io.TextIOWrapper(buffered, **{**options, "encoding": options.get("encoding") or "utf-8"})

    def _decref_socketios(self) -> None:
        """Note that an object from `makefile` was closed.  `socket.SocketIO` calls this by name."""
        self._files = max(self._files - 1, 0)
        if self._closing:
            self.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        where = "closed" if self._descriptor == -1 else f"{self.bound} to {self.peer}"
        return f"<simulated socket.socket of {self._machine.name}, {self.type.name}, {where}>"

    # -- data -------------------------------------------------------------------------------------

    def send(self, data: Bytes, flags: int = 0) -> int:
        """Send as much of `data` as fits, and return the number of bytes."""
        if self.type == stdlib.SOCK_DGRAM:
            self._check_open()
            self._bound()
            if self.peer is None:
                self._raise(EDESTADDRREQ)
            return self._send_to(bytes(data), self.peer)
        while True:
            self._check_open()
            if self._connection is None:
                self._raise(EPIPE)
            try:
                return self._connection.send(bytes(data))
            except BlockingIOError:
                self._wait(lambda: self.writable, flags)

    def send_now(self, data: Bytes) -> int | None:
        """Send as much of `data` as fits.  Return the number of bytes, or None if the call would block."""
        try:
            return self.send(data)
        except BlockingIOError:
            return None

    def sendall(self, data: Bytes, flags: int = 0) -> None:
        """Send all of `data`.  If the buffer fills and the call cannot wait, raise an error."""
        view = memoryview(data).cast("B")
        while len(view) and self.type == stdlib.SOCK_STREAM:
            view = view[self.send(view, flags) :]
        if self.type != stdlib.SOCK_STREAM:
            self.send(data, flags)

    def sendfile(self, file: Any, offset: int = 0, count: int | None = None) -> int:
        """Send a binary file from `offset` on, and return the number of bytes.  The file's position follows what was sent."""
        if "b" not in getattr(file, "mode", "b") or self.type != stdlib.SOCK_STREAM or self._timeout == 0.0:
            raise ValueError("sendfile needs a file in binary mode and a blocking stream socket")
        if count is not None and count <= 0:
            raise ValueError(f"count must be a positive integer (got {count!r})")
        file.seek(offset)
        sent = 0
        try:
            while data := file.read(io.DEFAULT_BUFFER_SIZE if count is None else min(count - sent, io.DEFAULT_BUFFER_SIZE)):
                while data:
                    done = self.send(data)
                    sent, data = sent + done, data[done:]
        finally:
            file.seek(offset + sent)
        return sent

    def sendto(self, data: Bytes, *rest: Any) -> int:
        """Send a datagram.  `rest` is the address, optionally preceded by flags."""
        if self.type == stdlib.SOCK_STREAM:
            return self.send(data)
        return self._send_to(bytes(data), self._endpoint(rest[-1]))

    def sendmsg(
        self, buffers: Iterable[Bytes], ancdata: Iterable[object] = (), flags: int = 0, address: tuple[Any, ...] | None = None
    ) -> int:
        """Send several buffers as one."""
        if list(ancdata):
            self._raise(EINVAL)
        data = b"".join(bytes(buffer) for buffer in buffers)
        return self.send(data) if address is None else self.sendto(data, address)

    def _send_to(self, data: bytes, target: Endpoint) -> int:
        self._check_open()
        self._raise_pending()
        if len(data) > LARGEST_DATAGRAM:
            self._raise(EMSGSIZE)
        self._stack.send_datagram(self._stack.source_endpoint(self._bound(), target[0]), target, data)
        return len(data)

    def recv(self, size: int, flags: int = 0) -> bytes:
        """Receive at most `size` bytes.  Return empty bytes at the end of the stream."""
        if self.type == stdlib.SOCK_DGRAM:
            return self.recvfrom(size, flags)[0]
        while (data := self.receive_now(size, flags)) is None:
            self._wait(lambda: self.readable, flags)
        if flags & _ALL and self._timeout is None and not flags & (_PEEK | _AT_ONCE):
            data = self._receive_rest(data, size)
        return bytes(len(data)) if flags & _TRUNC else data

    def _receive_rest(self, data: bytes, size: int) -> bytes:
        """Go on receiving until there are `size` bytes, for `MSG_WAITALL`.  The end of the stream or an error stops it early."""
        connection = self._connected()
        while data and len(data) < size:
            if not self.readable:
                self._wait(lambda: self.readable)
            if not connection.buffer:
                break
            data += self.receive_now(size - len(data)) or b""
        return data

    def receive_now(self, size: int, flags: int = 0) -> bytes | None:
        """Return at most `size` received bytes, empty bytes at the end of the stream, or None if the call would block."""
        if self._descriptor == -1 or self._handle is not self._machine.handle or self._connection is None:
            self._connected()
        connection = self._connection
        assert connection is not None
        if self._stack.looped:
            self._stack.catch_up(at_once=not self.awaited)
        return connection.receive(size, peek=flags & _PEEK != 0)

    def recvfrom(self, size: int, flags: int = 0) -> tuple[bytes, tuple[Any, ...] | None]:
        """Receive like `recv`, and also return the sender's address."""
        if self.type == stdlib.SOCK_STREAM:
            return self.recv(size, flags), None
        data, source = self._next_datagram(flags)
        # MSG_TRUNC reports the full length, without the bytes that did not fit.
        return data[:size] + bytes(max(len(data) - size, 0)) if flags & _TRUNC else data[:size], source

    def _next_datagram(self, flags: int) -> tuple[bytes, tuple[Any, ...]]:
        """Return the next whole datagram and its sender's address."""
        self._check_open()
        if not self.readable:
            self._wait(lambda: self.readable, flags)
        self._raise_pending()
        source, data = self._datagrams[0] if flags & _PEEK else self._datagrams.popleft()
        return data, format_endpoint(source, self.family)

    def recv_into(self, buffer: Bytes, nbytes: int = 0, flags: int = 0) -> int:
        """Receive into a buffer."""
        return self.recvfrom_into(buffer, nbytes, flags)[0]

    def recvfrom_into(self, buffer: Bytes, nbytes: int = 0, flags: int = 0) -> tuple[int, tuple[Any, ...] | None]:
        """Receive into a buffer.  Return the number of bytes and the sender's address."""
        view = memoryview(buffer).cast("B")
        size = min(nbytes or len(view), len(view))
        data, source = self.recvfrom(size, flags)
        if self.type == stdlib.SOCK_DGRAM or not flags & _TRUNC:  # on a stream, MSG_TRUNC discards the data
            view[: min(len(data), size)] = data[:size]
        return len(data), source

    def recvmsg(self, size: int, ancbufsize: int = 0, flags: int = 0) -> tuple[bytes, list[object], int, tuple[Any, ...] | None]:
        """Receive a message.  There is never any ancillary data."""
        if self.type == stdlib.SOCK_STREAM:
            return self.recv(size, flags), [], 0, None
        data, source = self._next_datagram(flags)
        return data[:size], [], _TRUNC if len(data) > size else 0, source

    def recvmsg_into(
        self, buffers: Iterable[Bytes], ancbufsize: int = 0, flags: int = 0
    ) -> tuple[int, list[object], int, tuple[Any, ...] | None]:
        """Receive into several buffers, one after the other."""
        views = [memoryview(buffer).cast("B") for buffer in buffers]
        data, _, result_flags, source = self.recvmsg(sum(map(len, views)), ancbufsize, flags)
        rest = data
        for view in views:
            part, rest = rest[: len(view)], rest[len(view) :]
            view[: len(part)] = part
        return len(data), [], result_flags, source

    # -- called by the kernel ---------------------------------------------------------------------

    def takes(self, address: str, source: Endpoint) -> bool:
        """Return True if this socket accepts a datagram from `source` to `address`."""
        assert self.bound is not None
        return (self.peer is None or self.peer == source) and (self.bound[0] == address or covers(self.bound[0], self.options, address))

    def datagram(self, source: Endpoint, data: bytes) -> None:
        """Queue a received datagram, or drop it if the buffer is full."""
        if sum(len(waiting) for _, waiting in self._datagrams) + len(data) <= DATAGRAM_BUFFER:
            self._datagrams.append((source, data))
            self.wake(readers=True, writers=False)

    def fail(self, error: int) -> None:
        """Set a pending error, which the next call raises."""
        self._error = error
        self.wake(readers=True, writers=True)

    # -- waiting ----------------------------------------------------------------------------------

    @property
    def listening(self) -> bool:
        """True once it accepts connections."""
        return self._listener is not None

    @property
    def readable(self) -> bool:
        """True if receiving, or accepting, would not wait."""
        if self._listener is not None:
            return bool(self._listener.queue)
        if self._connection is not None:
            return self._connection.readable
        return bool(self._datagrams or self._error)

    @property
    def events(self) -> int:
        """The socket's current `poll` events, as a bit mask."""
        connection, mask = self._connection, 0
        if self.type == stdlib.SOCK_DGRAM:
            return POLLOUT | POLLWRNORM | POLLWRBAND | (POLLIN | POLLRDNORM if self._datagrams else 0) | (POLLERR if self._error else 0)
        if self._listener is not None:
            return POLLIN | POLLRDNORM if self._listener.queue else 0
        if connection is None:
            return POLLOUT | POLLWRNORM | POLLHUP
        if connection.attempting:
            return 0
        ended = connection.ended or connection.deaf or connection.over
        if ended:
            mask |= POLLIN | POLLRDNORM | POLLRDHUP
        if connection.over or (ended and connection.finished):
            mask |= POLLHUP
        if connection.buffer:
            mask |= POLLIN | POLLRDNORM
        if connection.error:
            mask |= POLLERR
        return mask | (POLLOUT | POLLWRNORM if connection.writable else 0)

    @property
    def read_events(self) -> int:
        """The events that matter to a poll for reading only.  This is `events` with a fast path for a healthy connection."""
        connection = self._connection
        if connection is None or not connection.opened or connection.ended or connection.deaf or connection.error or connection.reset:
            return self.events
        return POLLIN if connection.buffer else 0

    @property
    def writable(self) -> bool:
        """True if sending, or learning how a connection attempt ended, would not wait."""
        return self._connection is None or self._connection.writable

    async def pass_by(self) -> None:
        """Yield to other runnable tasks, if there are any, without checking for cancellation."""
        machine = self._machine
        engine = machine.engine
        if engine is None or machine.handle is not self._handle or not engine.alone(machine.world.trap):
            await cancel_shielded_checkpoint()

    def wait(self, direction: str) -> Awaitable[object]:
        """Wait until the socket is ready, in one direction: "read" or "write"; see `SocketWaiters`."""
        ready = self.readable if direction == "read" else self.writable
        return checkpoint() if ready else self.waiting.wait(direction)  # noqa: ASYNC105  # the caller awaits it

    def wake(self, *, readers: bool, writers: bool) -> None:
        """Wake the tasks that wait for this socket, unless its program is dead."""
        if self._handle is self._machine.handle:
            self.waiting.wake(readers=readers, writers=writers)

    def interrupt(self) -> None:
        """Fail the waiting tasks, because the socket is about to be closed."""
        self.waiting.interrupt()

    # -- helpers ----------------------------------------------------------------------------------

    @property
    def fenced(self) -> bool:
        """True once the program that made the socket is dead."""
        return self._handle is not self._machine.handle

    def _check_open(self) -> None:
        if self._descriptor == -1:
            self._raise(EBADF)
        if self._handle is not self._machine.handle:
            raise would_block()
        if self._stack.looped:
            self._stack.catch_up(at_once=not self.awaited)

    def _connected(self) -> TcpConnection:
        self._check_open()
        if self._connection is None:
            self._raise(ENOTCONN)
        return self._connection

    def _bound(self) -> Endpoint:
        """Return the local endpoint, first binding to a free port if necessary."""
        if self.bound is None:
            self.bind((ANYWHERE[self.family == stdlib.AF_INET6], 0))
            self._explicitly_bound = False
        assert self.bound is not None
        return self.bound

    @property
    def _port_released(self) -> bool:
        """Whether the socket's ephemeral port was released when its connection ended."""
        gone = self._connection is None or self._connection.over
        return self.type == stdlib.SOCK_STREAM and self._listener is None and not self._explicitly_bound and gone

    def _endpoint(self, address: tuple[Any, ...]) -> Endpoint:
        return parse(self._machine.world, self.family, address)

    def _take_error(self) -> int:
        connection = self._connection
        if connection is not None:
            error, connection.error = connection.error, 0
        else:
            error, self._error = self._error, 0
        return error

    def _raise_pending(self) -> None:
        error = self._take_error()
        if error:
            self._raise(error)

    def _wait(self, ready: Callable[[], bool], flags: int = 0) -> None:
        """Block the calling host thread until `ready()` is true.

        Raises:
            BlockingIOError: The call is non-blocking.
            RuntimeError: The caller is the event loop.
            TimeoutError: The socket's timeout expired.
        """
        if self._timeout == 0.0 or flags & _AT_ONCE:
            raise would_block()
        thread = threads.current()
        if thread is None:
            raise RuntimeError("this socket call would block the whole simulation: use trio, or run it in trio.to_thread.run_sync")
        thread.wait_until(ready, (self.waiting,), self._timeout)
        if not ready():
            raise TimeoutError("timed out")

    @staticmethod
    def _raise(error: int) -> NoReturn:
        raise OSError(error, os.strerror(error))


class _Owned(SimSocket):
    """A program's reference to a socket."""

    def __del__(self) -> None:
        # Close only in the host's own slice.  A garbage collection outside it happens at a nondeterministic time.
        if self._descriptor != -1 and not self.fenced and running.machine() is self._machine:
            self.close()
