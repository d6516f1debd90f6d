"""Run the processes of a real server one at a time, and exchange bytes with it.

The server runs only inside `Lockstep.settle`.  A process becomes runnable when its deadline passes, when another process forks or signals
it, or when one of its connections has news.  It then runs until it would wait.  `lockstep.c` is the other side.

This module knows no wire protocol.  It uses the real operating system, so hosts must call it inside `outside_host`.
"""

from __future__ import annotations

import _socket
import os
import select
import signal
import socket
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from math import inf

from ..runtime.driving import outside
from ..runtime.watchdog import watchdog
from ..threaded.context import as_real_thread
from .errors import ServerStuckError
from .executables import ProcessGroup
from .folders import DataFolder

__all__ = ["NEVER", "Link", "Lockstep", "outside_host"]

NEVER = 2**63 - 1

# These must match lockstep.c.
_PARKED, _SIGNALLED, _FORKED, _DONE = range(4)
_RUN, _AWAIT_EXIT = range(2)
_MESSAGE = struct.Struct("4q")
_FIRST_PID = 100

_MAIN = 0
"""The number of the first process, which accepts connections and is the parent of all others."""

_RECEIVE_TIMEOUT = struct.pack("ll", 0, 200_000)
"""How long one read of a channel blocks, as a `timeval`.  The time limit and interrupts take effect between reads."""

_SHARE_OF_WATCHDOG = 0.8
"""The share of the watchdog's limit for which a server may run, so that the server and not its host is reported."""

_CHUNK = 1 << 16


@contextmanager
def outside_host() -> Iterator[None]:
    """Give the block the real operating system, although a host's thread runs it."""
    with outside(), as_real_thread():
        yield


@dataclass
class _Process:
    """One process of the server.  `deadline` is in nanoseconds on the monotonic clock, and `signal` is sent at its next turn."""

    channel: _socket.socket
    pid: int
    deadline: int = NEVER
    signal: int = 0

    def __post_init__(self) -> None:
        self.channel.setblocking(True)  # whatever the default timeout is
        self.channel.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, _RECEIVE_TIMEOUT)


@dataclass(eq=False)
class Link:
    """A connection to the server's Unix socket.

    Attributes:
        process: The number of the process that serves it.
        unsent: The bytes that the server has not taken yet.
        received: The server's output, which the caller removes.
        input_ended: Whether the server is to read the end of the stream after `unsent`.
    """

    socket: _socket.socket
    process: int
    unsent: bytearray = field(default_factory=bytearray)
    received: bytearray = field(default_factory=bytearray)
    input_ended: bool = False
    closed: bool = False


class Lockstep:
    """One start of a real server.

    Args:
        command: The server's executable and arguments.
        folder: The folder in which it runs.
        socket_name: The name of its Unix socket in that folder.
        seed: The seed of its entropy.

    Attributes:
        status: The exit status, once the server has ended.
        choose_order: Takes the number of runnable processes, and returns their order or None for oldest first.
    """

    def __init__(self, command: Sequence[str], folder: DataFolder, socket_name: str, seed: int) -> None:
        ours, theirs = _socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        try:
            self._group = ProcessGroup(
                command, folder.path, folder.log, {"LOCKSTEP_SEED": seed >> 1}, {"LOCKSTEP_CHANNEL": theirs.fileno()}
            )
        finally:
            theirs.close()
        self.status: int | None = None
        self.choose_order: Callable[[int], Sequence[int] | None] = lambda _count: None
        self._folder = os.open(folder.path, os.O_PATH)
        self._address = f"/proc/self/fd/{self._folder}/{socket_name}"  # the full path may be too long for a socket
        self._processes = {_MAIN: _Process(ours, self._group.pid)}
        self._runnable = {_MAIN: None}
        self._running: _Process | None = None
        self._links: dict[int, Link] = {}
        self._sending: dict[Link, None] = {}
        self._poller = select.poll()
        self._wall = self._monotonic = 0
        self._give_up_at = inf

    @property
    def deadline(self) -> int:
        """The earliest time at which a process wakes by itself, in nanoseconds on the monotonic clock, or `NEVER`."""
        return min((process.deadline for process in self._processes.values()), default=NEVER)

    @property
    def has_work(self) -> bool:
        """True if a process is runnable."""
        return bool(self._runnable)

    def set_time(self, wall: int, monotonic: int) -> None:
        """Set the server's clocks, in nanoseconds."""
        self._wall, self._monotonic = wall, monotonic
        for number, process in self._processes.items():
            if process.deadline <= monotonic:
                self._runnable[number] = None

    def send_signal(self, number: int) -> None:
        """Send a signal to the main process."""
        if self.status is None:
            self._processes[_MAIN].signal = number
            self._runnable[_MAIN] = None

    # -- connections ------------------------------------------------------------------------------

    def connect(self) -> Link:
        """Open a connection.  It is closed at once if the server does not listen."""
        self.settle()  # the next fork must be the one for this connection
        link = Link(_socket.socket(socket.AF_UNIX), _MAIN)
        link.socket.setblocking(False)
        if self.status is not None or link.socket.connect_ex(self._address):
            link.socket.close()
            link.closed = True
            return link
        self._links[link.socket.fileno()] = link
        self._poller.register(link.socket, select.POLLIN)
        known = set(self._processes)
        self._run(_MAIN)
        link.process = min(self._processes.keys() - known, default=_MAIN)
        return link

    def send(self, link: Link, data: bytes) -> None:
        """Queue bytes for the server."""
        if data and not link.closed:
            link.unsent += data
            self._sending[link] = None

    def end_input(self, link: Link) -> None:
        """Let the server read the end of the stream after the queued bytes."""
        if not link.closed:
            link.input_ended = True
            self._sending[link] = None

    def close(self, link: Link) -> None:
        """Close a connection in both directions."""
        if not link.closed:
            link.closed = True
            del self._links[link.socket.fileno()]
            self._sending.pop(link, None)
            self._poller.unregister(link.socket)
            link.socket.close()
            self._runnable[link.process] = None

    def _write_links(self) -> None:
        for link in list(self._sending):
            try:
                del link.unsent[: link.socket.send(link.unsent, socket.MSG_NOSIGNAL)]
                if link.input_ended and not link.unsent:
                    link.socket.shutdown(socket.SHUT_WR)
            except BlockingIOError:
                continue
            except OSError:
                link.unsent.clear()  # the server has closed the connection
            self._runnable[link.process] = None
            if not link.unsent:
                del self._sending[link]

    def _read_links(self) -> None:
        ready = {descriptor for descriptor, _ in self._poller.poll(0)}
        if ready:
            for link in [link for descriptor, link in self._links.items() if descriptor in ready]:
                self._read_link(link)

    def _read_link(self, link: Link) -> None:
        before = len(link.received)
        try:
            while data := link.socket.recv(_CHUNK):
                link.received += data
        except BlockingIOError:
            # Small writes fill a socket's buffer too, because each takes several hundred bytes of it.
            if len(link.received) - before >= 128:
                self._runnable[link.process] = None  # it may be waiting for room
            return
        except ConnectionError:
            pass
        self.close(link)

    # -- scheduling -------------------------------------------------------------------------------

    def settle(self) -> None:
        """Run the server until all its processes wait.

        Raises:
            ServerStuckError: That took too much real time.
        """
        self._give_up_at = time.monotonic() + self._time_limit
        self._write_links()
        while self._runnable:
            batch = [number for number in self._runnable if number in self._processes]
            self._runnable.clear()
            order = self.choose_order(len(batch)) if len(batch) > 1 else None
            for place in order or range(len(batch)):
                self._run(batch[place])
            self._read_links()
            self._write_links()

    @property
    def _time_limit(self) -> float:
        return watchdog.limit * _SHARE_OF_WATCHDOG if watchdog.limit > 0 else inf

    def _run(self, number: int) -> None:
        """Run one process until it waits or ends."""
        process = self._processes.get(number)
        if process is None:
            return
        self._runnable.pop(number, None)
        pending, process.signal = process.signal, 0
        if not self._command(number, _MESSAGE.pack(_RUN, self._wall, self._monotonic, pending)):
            self._remove(number)

    def _command(self, number: int, command: bytes) -> bool:
        """Send a command to a process, and handle its reports until it is parked again.  Return False if it has ended instead."""
        process = self._running = self._processes[number]
        with suppress(ConnectionError):
            process.channel.send(command, socket.MSG_NOSIGNAL)
            while (report := self._receive(number)) is not None:
                kind, value = report
                if kind == _PARKED:
                    process.deadline = value
                if kind in (_PARKED, _DONE):
                    self._running = None
                    return True
                self._runnable[value] = None
        self._running = None
        return False

    def _receive(self, number: int) -> tuple[int, int] | None:
        """Return the kind and the value of a process's next report, or None if the process has ended."""
        channel = self._processes[number].channel
        while time.monotonic() < self._give_up_at:
            try:
                data, attached, _, _ = channel.recvmsg(_MESSAGE.size, socket.CMSG_SPACE(4), socket.MSG_CMSG_CLOEXEC)
            except BlockingIOError:
                continue
            if not data:
                return None
            kind, value, pid, _ = _MESSAGE.unpack(data)
            if kind == _FORKED:
                (descriptor,) = struct.unpack("i", attached[0][2])
                self._processes[value] = _Process(_socket.socket(fileno=descriptor), pid)
            return kind, value
        raise ServerStuckError(
            f"its process {_FIRST_PID + number} {self._describe_activity(number)} after {self._time_limit:g} s of real time"
        )

    def _describe_activity(self, number: int) -> str:
        with suppress(OSError), open(f"/proc/{self._processes[number].pid}/syscall", encoding="ascii") as file:  # noqa: PTH123
            call = file.read().partition(" ")[0]
            if call.isdecimal():
                return f"was in system call {call}"
        return "was still computing"

    def _remove(self, number: int) -> None:
        """Handle the end of a process."""
        process = self._processes.pop(number)
        process.channel.close()
        if number == _MAIN:
            self.status = self._group.wait()
            self._read_links()
            self._free()
        else:
            self._command(_MAIN, _MESSAGE.pack(_AWAIT_EXIT, process.pid, 0, 0))
            self._runnable[_MAIN] = None

    # -- ending -----------------------------------------------------------------------------------

    def kill(self) -> None:
        """End all processes at once, without any of their cleanup code."""
        if self.status is not None:
            return
        if self._running is not None:
            with suppress(ProcessLookupError):
                os.kill(self._running.pid, signal.SIGKILL)
        # A parked process exits at the end of its channel.  The main process reaps the others first, which SIGKILL would prevent.
        with suppress(OSError):
            for process in self._processes.values():
                process.channel.shutdown(socket.SHUT_WR)
        if _MAIN in self._processes:
            closing = select.poll()
            closing.register(self._processes[_MAIN].channel, select.POLLHUP)
            closing.poll(5000)
        self.status = self._group.kill()
        self._free()

    def _free(self) -> None:
        for link in list(self._links.values()):
            self.close(link)
        for process in self._processes.values():
            process.channel.close()
        self._processes.clear()
        os.close(self._folder)
