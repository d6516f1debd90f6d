"""`socket.socketpair` and `os.pipe`, which event loops use to wake themselves.

Both ends are in one process, so the data cause no event, pass no injection point and take no time.  The buffer has no limit.
"""

from __future__ import annotations

import errno
import fcntl
import os
import socket
from collections.abc import Callable
from select import POLLERR, POLLHUP, POLLIN, POLLOUT
from typing import Any, Self

from ..fs.paths import fail
from ..kernel.socket import SimSocket
from ..kernel.tcp import would_block
from ..kernel.waiting import SocketWaiters
from .context import here
from .thread import SimThread

__all__ = ["DESCRIPTOR_FUNCTIONS", "FUNCTIONS", "SOCKET_FUNCTIONS", "PipeEnd"]


class PipeEnd:
    """One end of a socket pair or a pipe.  The kernel lists it among its sockets, so that it can be polled."""

    family, type, proto = socket.AF_UNIX, socket.SOCK_STREAM, 0
    bound, listening = None, False
    peer: PipeEnd
    _files, _closing = 0, False
    makefile, _decref_socketios = SimSocket.makefile, SimSocket._decref_socketios

    def __init__(self, thread: SimThread, *, reads: bool = True, writes: bool = True) -> None:
        machine = thread.engine.machine
        self._engine, self._stack = thread.engine, machine.kernel()
        self._reads, self._writes = reads, writes
        self._buffer = bytearray()
        self._timeout: float | None = None
        self._numbers: list[int] = []
        self.waiting = SocketWaiters(machine)
        self.duplicate()

    @property
    def events(self) -> int:
        """The current `poll` events."""
        readable = self._buffer or (self._reads and not self.peer._writes)
        closed = 0 if self.peer._numbers else POLLHUP if self._reads else POLLERR
        return (POLLIN if readable else 0) | (POLLOUT if self._writes else 0) | closed

    read_events = events

    def duplicate(self) -> int:
        """Return a new descriptor for this end."""
        self._numbers.append(self._stack.register(self))  # type: ignore[arg-type]  # it has what the kernel uses
        return self._numbers[-1]

    def fileno(self) -> int:
        """Return the descriptor, or -1 after `close`."""
        return self._numbers[0] if self._numbers else -1

    def send(self, data: Any, _flags: int = 0) -> int:
        """Append `data` to the other end's buffer."""
        if not self._numbers or not (self._writes or self._reads):
            fail(errno.EBADF)
        if not self._writes or not self.peer._reads:
            fail(errno.EPIPE)
        self.peer._buffer += data
        self.peer._notify()
        return memoryview(data).nbytes

    def sendall(self, data: Any, _flags: int = 0) -> None:
        """Send all of `data`."""
        self.send(data)

    def recv(self, size: int, flags: int = 0) -> bytes:
        """Return at most `size` bytes, or none once the other end is closed."""
        if not self._numbers or not self._reads:
            fail(errno.EBADF)
        if not self.events & POLLIN:
            if self._timeout == 0.0 or flags & socket.MSG_DONTWAIT or here.thread is None:
                raise would_block()
            here.thread.wait_until(lambda: bool(self.events & POLLIN), (self.waiting,), self._timeout)
            if not self.events & POLLIN:
                raise TimeoutError("timed out")
        data = bytes(self._buffer[:size])
        if not flags & socket.MSG_PEEK:
            del self._buffer[:size]
        return data

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        """Receive into a buffer."""
        view = memoryview(buffer).cast("B")
        data = self.recv(nbytes or len(view), flags)
        view[: len(data)] = data
        return len(data)

    def sendmsg(self, buffers: Any) -> int:
        """Send several buffers as one."""
        return self.send(b"".join(buffers))

    def shutdown(self, how: int) -> None:
        """End the sending direction, unless `how` is `SHUT_RD`."""
        if how != socket.SHUT_RD:
            self._writes = False
            self.peer._notify()

    def close(self, number: int | None = None) -> None:
        """Close one descriptor, by default the first.  Without `number`, the objects from `makefile` keep it open."""
        if number is None and self._files:
            self._closing = True
            return
        if self._numbers:
            number = self._numbers[0] if number is None else number
            self._numbers.remove(number)
            self._stack.sockets.pop(number, None)
        if not self._numbers:
            self._reads = self._writes = False
            self.peer._notify()

    def release(self) -> None:
        """Do nothing when the process is killed, because both ends die."""

    def _notify(self) -> None:
        # Only mark the waiters as runnable.  The caller is the host itself, or runs it next.
        for watch in self.waiting.watches:
            if watch.task is not None:
                task, watch.task = watch.task, None
                self._engine.reschedule(task, None)

    def setblocking(self, flag: bool) -> None:
        """Set the blocking mode."""
        self._timeout = None if flag else 0.0

    def getblocking(self) -> bool:
        """Return True unless the end is non-blocking."""
        return self._timeout != 0.0

    def settimeout(self, seconds: float | None) -> None:
        """Set the timeout in seconds."""
        self._timeout = seconds

    def gettimeout(self) -> float | None:
        """Return the timeout in seconds."""
        return self._timeout

    def getsockname(self) -> str:
        """Return the empty address of an unnamed socket."""
        return ""

    getpeername = getsockname

    def setsockopt(self, *_: object) -> None:
        """Accept an option.  None has an effect on an unlimited buffer."""

    set_inheritable = setsockopt

    def getsockopt(self, level: int, option: int) -> int:
        """Return the socket's type for `SO_TYPE`, and 0 for other options."""
        return self.type if (level, option) == (socket.SOL_SOCKET, socket.SO_TYPE) else 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _connect(one: PipeEnd, other: PipeEnd) -> tuple[PipeEnd, PipeEnd]:
    one.peer, other.peer = other, one
    return one, other


def _socketpair(thread: SimThread, family: int | None = None, type: int = socket.SOCK_STREAM, proto: int = 0) -> tuple[PipeEnd, PipeEnd]:  # noqa: A002
    if family not in (None, socket.AF_UNIX) or type != socket.SOCK_STREAM or proto:
        raise OSError(errno.EOPNOTSUPP, "a simulated host has only stream socket pairs")
    return _connect(PipeEnd(thread), PipeEnd(thread))


def _pipe(thread: SimThread, flags: int = 0) -> tuple[int, int]:
    reader, writer = _connect(PipeEnd(thread, writes=False), PipeEnd(thread, reads=False))
    for end in (reader, writer):
        end.setblocking(not flags & os.O_NONBLOCK)
    return reader.fileno(), writer.fileno()


def _read(end: Any, _number: int, size: int) -> bytes:
    return bytes(end.recv(size))


def _write(end: Any, _number: int, data: Any) -> int:
    return int(end.send(data))


def _close(end: Any, number: int) -> None:
    if isinstance(end, PipeEnd):
        end.close(number)
    else:
        end.close()


def _set_inheritable(_end: Any, _number: int, _flag: bool) -> None:
    """Do nothing, because a host has no child processes."""


def _set_blocking(end: Any, _number: int, flag: bool) -> None:
    end.setblocking(flag)


def _get_blocking(end: Any, _number: int) -> bool:
    return bool(end.getblocking())


def _fcntl(end: Any, _number: int, command: int, argument: int = 0) -> int:
    if command == fcntl.F_SETFL:
        end.setblocking(not argument & os.O_NONBLOCK)
    return os.O_NONBLOCK if command == fcntl.F_GETFL and not end.getblocking() else 0


FUNCTIONS: tuple[tuple[Any, str, Callable[..., Any]], ...] = (
    (socket, "socketpair", _socketpair),
    (os, "pipe", _pipe),
    (os, "pipe2", _pipe),
)
"""Functions that create ends, as (module, name, function that takes the calling thread first)."""

DESCRIPTOR_FUNCTIONS: tuple[tuple[Any, str, Callable[..., Any]], ...] = (
    (os, "read", _read),
    (os, "write", _write),
    (os, "close", _close),
    (os, "dup", lambda end, _number: end.duplicate()),
    (os, "set_blocking", _set_blocking),
    (os, "get_blocking", _get_blocking),
    (os, "set_inheritable", _set_inheritable),
    (fcntl, "fcntl", _fcntl),
)
"""Functions that take a descriptor, as (module, name, function that takes the end and the descriptor first)."""

SOCKET_FUNCTIONS = (_read, _write, _close, _set_inheritable, _set_blocking, _get_blocking, _fcntl)
"""The functions of `DESCRIPTOR_FUNCTIONS` that also apply to network sockets."""
