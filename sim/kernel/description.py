"""The kernel's object behind a descriptor, which POSIX calls an open file description, and the way in which calls on it block.

A description is closed when its last reference goes.  Descriptors are references, and so are blocked calls.  As on Linux, closing a socket
therefore neither wakes a thread that is blocked on it, nor ends its connection before that thread's call returns.
"""

import os
from collections.abc import Awaitable, Callable, Iterable
from errno import EINVAL
from socket import MSG_DONTWAIT, MSG_PEEK, MSG_WAITALL
from typing import TYPE_CHECKING

from trio.lowlevel import checkpoint

from ..engines import driving as running
from ..engines.busy_loops import EMPTY_READ, FAILED_SEND, WOULD_BLOCK, Repeat
from ..engines.refused_calls import refuse_blocking
from ..threaded import blocking as threads
from .errors import raise_errno
from .tcp import would_block
from .waiting import SocketWaiters

if TYPE_CHECKING:
    from .stack import NetworkStack

__all__ = ["AT_ONCE", "PEEK", "WAIT_ALL", "Bytes", "Deadline", "Description", "Hold"]

type Bytes = bytes | bytearray | memoryview

PEEK, AT_ONCE, WAIT_ALL = int(MSG_PEEK), int(MSG_DONTWAIT), int(MSG_WAITALL)


class Deadline:
    """A limit on the total time of the waits of one call.  It starts with the first wait."""

    __slots__ = ("_end", "_seconds")

    def __init__(self, seconds: float | None) -> None:
        self._seconds = seconds
        self._end: float | None = None

    def remaining(self, now: float) -> float | None:
        """Return the seconds that the next wait may take, or None for no limit."""
        if self._seconds is None:
            return None
        if self._end is None:
            self._end = now + self._seconds
            return self._seconds
        return max(self._end - now, 0.0)


class Hold:
    """A context manager that keeps descriptions open while a call is blocked on them."""

    __slots__ = ("_descriptions",)

    def __init__(self, descriptions: Iterable[Description]) -> None:
        self._descriptions = descriptions

    def __enter__(self) -> None:
        for description in self._descriptions:
            description.references += 1

    def __exit__(self, *_: object) -> None:
        for description in self._descriptions:
            description.drop()


class Description:
    """A socket, one end of a pipe, or an epoll object, of one incarnation of a host's program.

    Attributes:
        nonblocking: The flag O_NONBLOCK.
        awaited: Whether trio waits for this description, as opposed to the program polling it.
        read_edges, write_edges: How often readers and writers were woken.  An edge-triggered epoll compares these counts.
        receive_timeout, send_timeout: SO_RCVTIMEO and SO_SNDTIMEO in seconds, or None.
    """

    mode = 0
    """The `st_mode` that `os.fstat` reports."""
    inode = 0
    """The `st_ino` that `os.fstat` reports.  Unlike a descriptor, it is never reused."""
    _exhausted_at = -1
    """The sum of the edges when a call last achieved nothing."""
    access = os.O_RDWR
    """The access mode that F_GETFL reports."""

    def __init__(self, stack: NetworkStack) -> None:
        self.stack = stack
        self.machine = stack.machine
        self._handle: object = stack.machine.handle
        self.references = 0
        self.nonblocking = False
        self.awaited = False
        self.read_edges = self.write_edges = 0
        self.receive_timeout: float | None = None
        self.send_timeout: float | None = None
        self.waiting = SocketWaiters(stack.machine)

    # -- what subclasses define -------------------------------------------------------------------

    @property
    def events(self) -> int:
        """The current `poll` events, as a bit mask."""
        raise NotImplementedError

    @property
    def read_events(self) -> int:
        """The events that matter to a poll for reading only.  A subclass may have a faster way than `events`."""
        return self.events

    @property
    def readable(self) -> bool:
        """True if receiving, or accepting, would not wait."""
        return True

    @property
    def writable(self) -> bool:
        """True if sending, or learning how a connection attempt ended, would not wait."""
        return True

    @property
    def unread(self) -> int:
        """The number of bytes that FIONREAD reports."""
        return 0

    @property
    def at_end_of_stream(self) -> bool:
        """True if no more bytes can arrive."""
        return True

    def receive_now(self, size: int, flags: int = 0) -> bytes | None:  # noqa: ARG002  # subclasses use them
        """Return at most `size` bytes, empty bytes at the end of the stream, or None if the call would block."""
        raise_errno(EINVAL)

    def send_now(self, data: Bytes) -> int | None:  # noqa: ARG002
        """Send as much of `data` as fits.  Return the number of bytes, or None if the call would block."""
        raise_errno(EINVAL)

    def release(self) -> None:
        """Free what the description holds.  The kernel does this after the last reference has gone, and when the process dies."""

    def linger(self) -> None:
        """Wait after the program has closed the description, if it asked for that."""

    # -- references -------------------------------------------------------------------------------

    @property
    def fenced(self) -> bool:
        """True once the program that made the description is dead."""
        return self._handle is not self.machine.handle

    def fence(self) -> None:
        """Disable the description, because its program has exited."""
        self._handle = self

    @property
    def collectable(self) -> bool:
        """True if a finalizer may close the description now.  Outside its host's slice, the time would be nondeterministic."""
        return not self.fenced and running.machine() is self.machine and not self.machine.disk.legacy

    def enter(self) -> None:
        """Begin a system call: stop a dead program, and deliver the loopback segments that Linux would have delivered by now."""
        if self._handle is not self.machine.handle:
            raise would_block()
        if self.stack.looped:
            self.stack.catch_up(at_once=not self.awaited)

    def drop(self) -> None:
        """Remove one reference, and close the description if it was the last."""
        self.references -= 1
        if self.references or self.fenced:
            return
        self.enter()
        live = self.stack.descriptors.live
        if self not in live:  # a kill at a delivery, or another thread, has released it
            return
        del live[self]
        self.release()
        self.linger()

    # -- calls that may block ---------------------------------------------------------------------

    def note_futile(self, kind: Repeat) -> bool:
        """Note a call that achieved nothing.  Return True if time has passed because the program keeps repeating it."""
        edges = self.read_edges + self.write_edges
        if edges != self._exhausted_at or self.fenced:
            self._exhausted_at = edges
            return False
        return threads.repeat(self.machine, kind)

    def recv(self, size: int, flags: int = 0) -> bytes:
        """Receive at most `size` bytes.  Return empty bytes at the end of the stream."""
        if flags & WAIT_ALL and self.may_block(flags):
            return self._receive_all(size, flags)
        data = self.receive_now(size, flags)
        if data == b"":
            self.note_futile(EMPTY_READ)
        if data is not None:
            return data
        deadline = Deadline(self.receive_timeout)
        with Hold((self,)):
            while data is None:
                self.block(lambda: self.readable, deadline, flags)
                data = self.receive_now(size, flags)
        return data

    def _receive_all(self, size: int, flags: int) -> bytes:
        """Receive `size` bytes, for MSG_WAITALL.  The end of the stream, an error or the timeout stops it early."""
        deadline = Deadline(self.receive_timeout)
        data = b""
        with Hold((self,)):
            if flags & PEEK:
                self.wait_until(lambda: self.unread >= size or self.at_end_of_stream, deadline)
            while len(data) < size and (self.readable or self.wait_until(lambda: self.readable, deadline)):
                if data and not self.unread:
                    break  # the next call reports the error
                part = self.receive_now(size - len(data), flags) or b""
                data += part
                if not data:
                    self.note_futile(EMPTY_READ)
                if not part or flags & PEEK:
                    return data
        if not data:
            raise would_block()
        return data

    def send(self, data: Bytes, flags: int = 0) -> int:
        """Send `data`, and return the number of bytes.  A blocking call sends all of it, unless an error or the timeout stops it."""
        try:
            sent = self.send_now(data)
        except BrokenPipeError:
            self.note_futile(FAILED_SEND)
            raise
        if sent == len(data):
            return sent
        if self.may_block(flags):
            with Hold((self,)):
                sent = self._send_rest(memoryview(data), sent or 0) or None
        if sent is None:
            self.note_futile(FAILED_SEND)
            raise would_block()
        return sent

    def _send_rest(self, data: memoryview, sent: int) -> int:
        deadline = Deadline(self.send_timeout)
        while sent < len(data):
            self.enter()
            if sent and self.broken:
                break  # the next call reports the error
            part = self.send_now(data[sent:])
            if part is not None:
                sent += part
            elif not self.wait_until(lambda: self.writable, deadline):
                break
        return sent

    @property
    def broken(self) -> bool:
        """True if sending would fail."""
        return False

    def may_block(self, flags: int = 0) -> bool:
        """Return True if a call with these flags waits instead of failing with EAGAIN."""
        return not self.nonblocking and not flags & AT_ONCE

    def block(self, ready: Callable[[], bool], deadline: Deadline, flags: int = 0) -> None:
        """Wait in a system call until `ready()` is true.

        Raises:
            BlockingIOError: The call is non-blocking, or the deadline has passed.
        """
        if not self.may_block(flags) or not self.wait_until(ready, deadline):
            self.note_futile(WOULD_BLOCK)
            raise would_block()
        self.enter()

    def wait_until(self, ready: Callable[[], bool], deadline: Deadline) -> bool:
        """Block the calling thread until `ready()` is true.  Return False if the deadline passes first.

        Raises:
            RuntimeError: The caller is trio's event loop.
        """
        thread = threads.current()
        if thread is None:
            refuse_blocking("waiting for a socket")
        seconds = deadline.remaining(self.machine.clock.monotonic())
        if seconds != 0.0:
            thread.wait_until(ready, (self.waiting,), seconds)
        return ready()

    # -- waking -----------------------------------------------------------------------------------

    def wait(self, direction: str) -> Awaitable[object]:
        """Wait in a trio task until the description may be ready to "read" or to "write"; see `SocketWaiters`."""
        return checkpoint() if self._is_ready(direction) else self.waiting.wait(direction)  # noqa: ASYNC105  # the caller awaits it

    async def wait_until_ready(self, direction: str) -> None:
        """Wait like `wait`, and again after an event that has left the description unready."""
        await self.wait(direction)
        while not self._is_ready(direction):
            await self.waiting.wait(direction)

    def _is_ready(self, direction: str) -> bool:
        return self.readable if direction == "read" else self.writable

    def wake(self, *, readers: bool, writers: bool, run: bool = True) -> None:
        """Wake the tasks and threads that wait for this description, unless its program is dead.  With `run`, run their host too."""
        self.read_edges += readers
        self.write_edges += writers
        if self._handle is self.machine.handle:
            self.waiting.wake(readers=readers, writers=writers, run=run)
