"""Fork the process at the point where runs diverge, so that their common prefix runs only once.

A simulation has one thread and no outside connections.  So `fork` can copy it in the middle of a host's step, in a few milliseconds.  Each
child writes its result to a pipe and exits without cleanup.  If the platform cannot fork or a host has started threads, `fork_is_safe`
returns
False, and the caller must replay from the start.

`run_in_child` uses a child process for another purpose: the modules that a run imports or changes never reach the parent.
"""

from __future__ import annotations

import ctypes
import os
import select
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from multiprocessing import Pipe
from types import FrameType
from typing import NoReturn

from ...sim import sqlite
from ...sim.base.user_errors import describe_user_error
from ...sim.control.teardown import open_worlds
from ...sim.threaded.engine import ThreadEngine

__all__ = ["ChildError", "ForkError", "ForkPool", "fork_is_safe", "run_in_child", "within_sqlite"]

_SQLITE = os.path.dirname(sqlite.__file__)  # noqa: PTH120  # compared as text at every boundary

PATIENCE = 30
"""The time limit of a child, in seconds of real time.  An alarm enforces it, because the watchdog thread cannot be forked."""

_PR_SET_PDEATHSIG = 1


class ForkError(Exception):
    """The process could not be forked: the system is out of processes, or an audit hook of the tested code forbids it."""


class ChildError(Exception):
    """A child process raised an exception or died."""


def _has_simulated_threads() -> bool:
    return any(isinstance(machine.engine, ThreadEngine) for world in open_worlds for machine in world.machines.values())


def _fork_without_handlers() -> int:
    """Fork a process that has one OS thread, and skip the handlers of `os.register_at_fork`.

    Those of threading, asyncio and concurrent.futures assume that all other threads are gone in the child.  Simulated threads live on.
    """
    sys.audit("os.fork")
    process: int = ctypes.PyDLL(None, use_errno=True).fork()
    if process < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return process


def _fork() -> int:
    try:
        return _fork_without_handlers() if _has_simulated_threads() else os.fork()
    except Exception as error:
        raise ForkError(describe_user_error(error)) from error


def run_in_child(work: Callable[[Callable[[bytes], None]], None], receive: Callable[[bytes], None]) -> None:
    """Call `work(send)` in a child process, and pass each message that it sends to `receive`.  The child dies with this process.

    Raises:
        ForkError: no child can be made, and `work` was not called.
        ChildError: `work` raised an exception, or the child died.
    """
    if not fork_is_safe():
        raise ForkError("the process has threads, or the system has no fork")
    reader, writer = Pipe(duplex=False)
    with reader, writer:
        process = _fork()
        if not process:
            try:
                reader.close()
                ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
                work(lambda message: writer.send_bytes(b"m" + message))
                writer.send_bytes(b".")
            except Exception as error:  # noqa: BLE001  # the parent raises it
                writer.send_bytes(b"!" + describe_user_error(error).encode(errors="replace"))
            finally:
                os._exit(0)
        writer.close()
        try:
            while (message := reader.recv_bytes()).startswith(b"m"):
                receive(message[1:])
        except EOFError:
            message = b"!its process died"
        finally:
            os.kill(process, signal.SIGKILL)
            os.waitpid(process, 0)
    if message.startswith(b"!"):
        raise ChildError(message[1:].decode())


def fork_is_safe() -> bool:
    """Return True if the process can be forked now: on Linux, with one thread, and outside SQLite, whose locks a child would never release.
    """
    return sys.platform == "linux" and len(sys._current_frames()) == 1 and not within_sqlite()


def within_sqlite() -> bool:
    """Return True if the current stack includes a call into the simulator's SQLite support."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if frame.f_code.co_filename.startswith(_SQLITE):
            return True
        frame = frame.f_back
    return False


class ForkPool:
    """A pool of at most `limit` forked children.

    When a child exits, `ended` is called with its number and the bytes that it sent.  The bytes are empty if the child died.
    """

    def __init__(self, limit: int, ended: Callable[[int, bytes], None]) -> None:
        self.limit = max(limit, 1)
        self.heard = ended
        self._children: dict[int, tuple[int, int, bytearray]] = {}
        self._poll = select.poll()
        self._parent_fd: int | None = None

    @property
    def here(self) -> bool:
        """True in a forked child."""
        return self._parent_fd is not None

    def split(self, number: int) -> bool:
        """Fork the process.  Return True in the child and False in the parent.  Wait first if `limit` children are running.

        Raises:
            ForkError: no child was made.
        """
        while len(self._children) >= self.limit:
            self._wait_for_one()
        read_fd, write_fd = os.pipe()
        try:
            process = _fork()
        except ForkError:
            os.close(read_fd)
            os.close(write_fd)
            raise
        if process:
            os.close(write_fd)
            self._children[read_fd] = number, process, bytearray()
            self._poll.register(read_fd, select.POLLIN | select.POLLHUP)
            return False
        os.close(read_fd)
        for other in self._children:
            os.close(other)
        self._children.clear()
        self._poll = select.poll()
        if self._parent_fd is not None:
            os.close(self._parent_fd)
        self._parent_fd = write_fd
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(PATIENCE)
        return True

    def say(self, data: bytes) -> NoReturn:
        """In a child: send `data` to the parent, and exit."""
        assert self._parent_fd is not None, "only a child has a parent to send to"
        with suppress(OSError):  # the parent is gone
            rest = memoryview(data)
            while rest:
                rest = rest[os.write(self._parent_fd, rest) :]
        os._exit(0)

    def run(self, work: Callable[[], bytes]) -> NoReturn:
        """In a child: send the result of `work`, and exit.  An exception must not unwind into the parent's code."""
        try:
            self.say(work())
        finally:
            os._exit(1)

    def wait(self) -> None:
        """Wait until all children have exited."""
        while self._children:
            self._wait_for_one()

    def close(self) -> None:
        """Kill all children."""
        for read_fd, (_, process, _) in self._children.items():
            with suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
            os.waitpid(process, 0)
            os.close(read_fd)
        self._children.clear()

    def _wait_for_one(self) -> None:
        """Read the children's output until one of them exits."""
        if self.here:
            signal.alarm(PATIENCE)  # restart this child's time limit for each of its own children
        while True:
            for read_fd, _ in self._poll.poll():
                number, process, heard = self._children[read_fd]
                data = os.read(read_fd, 1 << 16)
                if data:
                    heard += data
                    continue
                self._poll.unregister(read_fd)
                os.close(read_fd)
                del self._children[read_fd]
                _, status = os.waitpid(process, 0)
                self.heard(number, bytes(heard) if status == 0 else b"")
                return
