"""Many ends of one beginning: the process splits where runs part, and each copy goes its own way.

A simulation has one thread and talks to nobody, so `fork` copies a run in the middle of a host's step, in a few milliseconds and whatever
came before.  Copies write what they have to say into a pipe and end without cleaning up.  Where there is no `fork`, or a host has started
threads, which no copy would have, `possible` says so, and whoever asks runs everything from the beginning.

`isolated` uses a child process for another purpose: the modules that a run imports or changes never reach the parent.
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
from ...sim.user_errors import told

__all__ = ["Branches", "ChildError", "ForkError", "isolated", "possible", "within_sqlite"]

_SQLITE = os.path.dirname(sqlite.__file__)  # noqa: PTH120  # compared as text at every boundary

PATIENCE = 30
"""Seconds of real time that a copy may take.  Nothing else ends a host that never yields: the watchdog is a thread."""

_PR_SET_PDEATHSIG = 1


class ForkError(Exception):
    """The process could not be forked: the system is out of processes, or an audit hook of the tested code forbids it."""


class ChildError(Exception):
    """A child process raised an exception or died."""


def _fork() -> int:
    try:
        return os.fork()
    except Exception as error:
        raise ForkError(told(error)) from error


def isolated(work: Callable[[Callable[[bytes], None]], None], receive: Callable[[bytes], None]) -> None:
    """Call `work(send)` in a child process, and pass each message that it sends to `receive`.  The child dies with this process.

    Raises:
        ForkError: no child can be made, and `work` was not called.
        ChildError: `work` raised an exception, or the child died.
    """
    if not possible():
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
                writer.send_bytes(b"!" + told(error).encode(errors="replace"))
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


def possible() -> bool:
    """Whether this process can be copied now: not within a call of SQLite, whose locks would never be released in the copy."""
    return sys.platform == "linux" and len(sys._current_frames()) == 1 and not within_sqlite()


def within_sqlite() -> bool:
    """Whether SQLite is at work."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if frame.f_code.co_filename.startswith(_SQLITE):
            return True
        frame = frame.f_back
    return False


class Branches:
    """Up to `limit` copies at once.  `ended` is told what each has said, by number, in the order in which they end; nothing if one died."""

    def __init__(self, limit: int, ended: Callable[[int, bytes], None]) -> None:
        self.limit = max(limit, 1)
        self.heard = ended
        self._open: dict[int, tuple[int, int, bytearray]] = {}
        self._poll = select.poll()
        self._mouth: int | None = None

    @property
    def here(self) -> bool:
        """True in a copy."""
        return self._mouth is not None

    def split(self, number: int) -> bool:
        """Fork the process.  Return True in the child and False in the parent.  Wait first if `limit` children are running.

        Raises:
            ForkError: no child was made.
        """
        while len(self._open) >= self.limit:
            self._gather()
        ear, mouth = os.pipe()
        try:
            process = _fork()
        except ForkError:
            os.close(ear)
            os.close(mouth)
            raise
        if process:
            os.close(mouth)
            self._open[ear] = number, process, bytearray()
            self._poll.register(ear, select.POLLIN | select.POLLHUP)
            return False
        os.close(ear)
        for other in self._open:
            os.close(other)
        self._open.clear()
        self._poll = select.poll()
        if self._mouth is not None:
            os.close(self._mouth)
        self._mouth = mouth
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(PATIENCE)
        return True

    def say(self, data: bytes) -> NoReturn:
        """In a copy: say this, and end."""
        assert self._mouth is not None, "only a copy has somebody to tell"
        with suppress(OSError):  # nobody listens any more
            rest = memoryview(data)
            while rest:
                rest = rest[os.write(self._mouth, rest) :]
        os._exit(0)

    def run(self, work: Callable[[], bytes]) -> NoReturn:
        """In a child: send the result of `work`, and exit.  An exception must not unwind into the parent's code."""
        try:
            self.say(work())
        finally:
            os._exit(1)

    def wait(self) -> None:
        """Until every copy has ended."""
        while self._open:
            self._gather()

    def close(self) -> None:
        """End every copy."""
        for ear, (_, process, _) in self._open.items():
            with suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
            os.waitpid(process, 0)
            os.close(ear)
        self._open.clear()

    def _gather(self) -> None:
        """Hear what copies say, until one has ended."""
        if self.here:
            signal.alarm(PATIENCE)  # for each of its own
        while True:
            for ear, _ in self._poll.poll():
                number, process, heard = self._open[ear]
                data = os.read(ear, 1 << 16)
                if data:
                    heard += data
                    continue
                self._poll.unregister(ear)
                os.close(ear)
                del self._open[ear]
                _, status = os.waitpid(process, 0)
                self.heard(number, bytes(heard) if status == 0 else b"")
                return
