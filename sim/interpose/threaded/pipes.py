"""`socket.socketpair` and `os.pipe`, which event loops use to wake themselves.

Both ends are in one process, so the data cause no event, pass no injection point and take no time.
"""

import os
import socket
import stat
from errno import EBADF, ECONNRESET, EINVAL, EISCONN, EPIPE
from select import PIPE_BUF, POLLERR, POLLHUP, POLLIN, POLLOUT, POLLRDNORM, POLLWRBAND, POLLWRNORM
from typing import Any, NoReturn

from ...engines.patches import Patch, patch_each
from ...kernel.description import PEEK, Bytes, Description
from ...kernel.errors import raise_errno, refuse
from ...kernel.options import POLLRDHUP
from ...kernel.socket import SimSocket
from ...kernel.stack import NetworkStack
from ...threaded.context import for_threads
from ...threaded.thread import SimThread
from ..current import machine_of
from ..network.host_socket import HostSocket, split_type

__all__ = ["PATCHES", "PairSocket", "PipeEnd"]

_PIPE_SIZE = 65_536


class _Channel:
    """The bytes that travel in one direction.

    Attributes:
        open: False once the writer has finished.
        heard: False once the reader has finished.
    """

    def __init__(self, writer: Description, reader: Description) -> None:
        self._writer, self._reader = writer, reader
        self.buffer = bytearray()
        self.open = self.heard = True
        self._filled = False
        """Whether a writer may be waiting for room."""

    def has_room(self, size: int, capacity: int) -> bool:
        """Return True if `size` more bytes fit.  Otherwise the next read wakes the writer."""
        if len(self.buffer) + size <= capacity:
            return True
        self._filled = True
        return False

    def write(self, data: Bytes, capacity: int) -> int | None:
        """Append as much of `data` as fits.  Return the number of bytes, or None if the call would block."""
        if not self.open or not self.heard:
            raise_errno(EPIPE)
        if not self.has_room(len(data), capacity):
            data = data[: max(capacity - len(self.buffer), 0)]
            if not data:
                return None
        self.buffer += data
        # The caller is the host itself, or runs it next.
        self._reader.wake(readers=True, writers=False, run=False)
        return len(data)

    def read(self, size: int, flags: int) -> bytes | None:
        """Return at most `size` bytes, empty bytes at the end of the stream, or None if the call would block."""
        if not self.buffer and self.open and self.heard:
            return None
        data = bytes(self.buffer[:size])
        if not flags & PEEK:
            del self.buffer[:size]
            if self._filled:
                self._filled = False
                self._writer.wake(readers=False, writers=True, run=False)
        return data


class PipeEnd(Description):
    """One end of a pipe.  `access` is O_RDONLY or O_WRONLY."""

    mode = stat.S_IFIFO | 0o600
    channel: _Channel
    other: PipeEnd

    def __init__(self, stack: NetworkStack, access: int) -> None:
        super().__init__(stack)
        self.access = access

    def receive_now(self, size: int, flags: int = 0) -> bytes | None:
        """Read at most `size` bytes, or return None if the call would block."""
        if self.access != os.O_RDONLY:
            raise_errno(EBADF)
        return self.channel.read(size, flags)

    def send_now(self, data: Bytes) -> int | None:
        """Write as much of `data` as fits.  Up to PIPE_BUF bytes are written whole or not at all."""
        if self.access != os.O_WRONLY:
            raise_errno(EBADF)
        if len(data) <= PIPE_BUF and not self.broken and not self.channel.has_room(len(data), _PIPE_SIZE):
            return None
        return self.channel.write(data, _PIPE_SIZE)

    def release(self) -> None:
        """Close this end, and wake the other one."""
        if self.access == os.O_RDONLY:
            self.channel.heard = False
        else:
            self.channel.open = False
        self.other.wake(readers=True, writers=True, run=False)

    @property
    def readable(self) -> bool:
        """True if reading would not wait."""
        return bool(self.channel.buffer) or not self.channel.open

    @property
    def writable(self) -> bool:
        """True if writing would not wait."""
        return self.broken or self.channel.has_room(PIPE_BUF, _PIPE_SIZE)

    @property
    def broken(self) -> bool:
        """True if the reading end is closed."""
        return not self.channel.heard

    @property
    def unread(self) -> int:
        """The number of bytes in the pipe."""
        return len(self.channel.buffer)

    @property
    def events(self) -> int:
        """The current `poll` events."""
        channel = self.channel
        if self.access == os.O_RDONLY:
            mask = POLLIN | POLLRDNORM if channel.buffer else 0
            return mask if channel.open else mask | POLLHUP
        mask = POLLOUT | POLLWRNORM if channel.has_room(PIPE_BUF, _PIPE_SIZE) else 0
        return mask if channel.heard else mask | POLLERR


class PairSocket(SimSocket):
    """One of a pair of UNIX stream sockets."""

    incoming: _Channel
    outgoing: _Channel
    other: PairSocket
    has_peer = True

    def __init__(self, stack: NetworkStack) -> None:
        super().__init__(stack, socket.AF_UNIX, socket.SOCK_STREAM, 0)

    def getsockname(self) -> str:
        """Return the empty address of an unnamed socket."""
        return ""

    getpeername = getsockname

    def parse_address(self, address: object) -> NoReturn:  # no address would work
        """Raise EISCONN for `connect` and `sendto`."""
        raise_errno(EISCONN)

    connect = parse_address

    def receive_now(self, size: int, flags: int = 0) -> bytes | None:
        """Return at most `size` bytes, empty bytes at the end of the stream, or None if the call would block."""
        if self._error and not self.incoming.buffer:
            raise_errno(self.take_error())
        return self.incoming.read(size, flags)

    def send_now(self, data: Bytes) -> int | None:
        """Send as much of `data` as fits.  Return the number of bytes, or None if the call would block."""
        return self.outgoing.write(data, self.options["SO_SNDBUF"])

    def shutdown(self, how: int) -> None:
        """End one direction, or both, and wake the calls that are blocked on either socket."""
        self._end(how)
        self.wake(readers=True, writers=True, run=False)

    def release(self) -> None:
        """Close this socket.  If it has unread data, the other one gets ECONNRESET."""
        if self.incoming.buffer:
            self.other._error = ECONNRESET
            self.incoming.buffer.clear()
        self._end(socket.SHUT_RDWR)

    def _end(self, how: int) -> None:
        if how != socket.SHUT_WR:
            self.incoming.heard = False
        if how != socket.SHUT_RD:
            self.outgoing.open = False
        self.other.wake(readers=True, writers=True, run=False)

    @property
    def at_end_of_stream(self) -> bool:
        """True if no more bytes can arrive."""
        return not (self.incoming.open and self.incoming.heard)

    @property
    def broken(self) -> bool:
        """True if sending would fail."""
        return not (self.outgoing.open and self.outgoing.heard)

    @property
    def readable(self) -> bool:
        """True if receiving would not wait."""
        return bool(self.incoming.buffer) or self.at_end_of_stream

    @property
    def writable(self) -> bool:
        """True if sending would not wait."""
        return self.broken or self.outgoing.has_room(1, self.options["SO_SNDBUF"])

    @property
    def unread(self) -> int:
        """The number of received bytes that the program has not read."""
        return len(self.incoming.buffer)

    @property
    def events(self) -> int:
        """The current `poll` events."""
        mask = 0
        if self.readable:
            mask |= POLLIN | POLLRDNORM
        if self.writable:
            mask |= POLLOUT | POLLWRNORM | POLLWRBAND
        if self.at_end_of_stream:
            mask |= POLLRDHUP
        if self.at_end_of_stream and self.broken:
            mask |= POLLHUP
        if self._error:
            mask |= POLLERR
        return mask


def _socketpair(thread: SimThread, family: int | None = None, type: int = socket.SOCK_STREAM, proto: int = 0) -> tuple[Any, Any]:  # noqa: A002
    kind, nonblocking = split_type(type)
    if family not in (None, socket.AF_UNIX) or kind != socket.SOCK_STREAM or proto:
        refuse("this kind of socket pair", "it has only stream socket pairs")
    stack = machine_of(thread.engine).kernel()
    stack.descriptors.check_room(2)
    one, other = PairSocket(stack), PairSocket(stack)
    one.other, other.other = other, one
    one.outgoing = other.incoming = _Channel(one, other)
    other.outgoing = one.incoming = _Channel(other, one)
    return HostSocket.adopt(one, nonblocking=nonblocking), HostSocket.adopt(other, nonblocking=nonblocking)


def _pipe2(thread: SimThread, flags: int, /) -> tuple[int, int]:
    if flags & getattr(os, "O_DIRECT", 0):
        refuse("pipes in packet mode", "leave out O_DIRECT", EINVAL)
    if flags & ~(os.O_NONBLOCK | os.O_CLOEXEC):
        raise_errno(EINVAL)
    stack = machine_of(thread.engine).kernel()
    stack.descriptors.check_room(2)
    reader, writer = PipeEnd(stack, os.O_RDONLY), PipeEnd(stack, os.O_WRONLY)
    reader.other, writer.other = writer, reader
    reader.channel = writer.channel = _Channel(writer, reader)
    reader.nonblocking = writer.nonblocking = bool(flags & os.O_NONBLOCK)
    numbers = stack.descriptors.add(reader), stack.descriptors.add(writer)
    for number in numbers:
        stack.descriptors.set_inheritable(number, not flags & os.O_CLOEXEC)
    return numbers


PATCHES = (
    Patch(socket, "socketpair", _socketpair, for_threads),
    *patch_each(os, for_threads, {"pipe": lambda thread: _pipe2(thread, os.O_CLOEXEC), "pipe2": _pipe2}),
)
