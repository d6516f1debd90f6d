"""Fork the process at the point where runs diverge, so that their common prefix runs only once.

A simulation has one thread and no outside connections.  So `fork` can copy it in the middle of a host's turn, in a few milliseconds.  Each
child sends its result and exits without cleanup.  Unlike other workers it has no job function, because it continues the run.  If
`fork_is_safe` returns False, the caller must replay from the start.
"""

import ctypes
import os
import signal
import sys
import warnings
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection, Pipe
from typing import NoReturn

from ...sim.base.user_errors import describe_user_error
from ...sim.interpose.inspection import within_sqlite
from ...sim.threaded import ThreadEngine
from ...sim.world import open_worlds
from ..support.workers import ForkError, Worker, WorkerDiedError, wait_for_any

__all__ = ["ForkPool", "fork_is_safe", "within_sqlite"]

PATIENCE = 30
"""The time limit of a child, in seconds of real time.  An alarm enforces it, because the watchdog thread cannot be forked."""


def _has_simulated_threads() -> bool:
    return any(isinstance(machine.engine, ThreadEngine) for world in open_worlds for machine in world.machines.values())


def _fork_without_handlers() -> int:
    """Fork a process that has one OS thread, and skip the handlers of `os.register_at_fork`.

    The handlers of threading, asyncio and concurrent.futures assume that the child has no other threads.  Simulated threads live on.
    """
    sys.audit("os.fork")
    process: int = ctypes.PyDLL(None, use_errno=True).fork()
    if process < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return process


def _fork() -> int:
    try:
        if _has_simulated_threads():
            return _fork_without_handlers()
        # Python warns of the threads of C libraries too.  Under `-W error` it would raise with the child already running.
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            return os.fork()
    except Exception as error:
        raise ForkError(describe_user_error(error)) from error


def fork_is_safe() -> bool:
    """Return True if the process can be forked now.

    That needs Linux and one thread.  A child would never release SQLite's locks, and would share a running real server with its parent.
    """
    if any(machine.instance is not None for world in open_worlds for machine in world.machines.values()):
        return False
    return sys.platform == "linux" and len(sys._current_frames()) == 1 and not within_sqlite()


class ForkPool:
    """A pool of at most `limit` forked children.

    When a child exits, `ended` is called with its number and the bytes that it sent.  The bytes are empty if the child died.
    """

    def __init__(self, limit: int, ended: Callable[[int, bytes], None]) -> None:
        self.limit = max(limit, 1)
        self.on_exit = ended
        self._children: dict[Worker, int] = {}
        self._parent: Connection | None = None

    @property
    def in_child(self) -> bool:
        """True in a forked child."""
        return self._parent is not None

    def fork(self, number: int) -> bool:
        """Fork the process.  Return True in the child and False in the parent.  Wait first if `limit` children are running.

        Raises:
            ForkError: no child was made.
        """
        while len(self._children) >= self.limit:
            self._wait_for_one()
        reader, writer = Pipe(duplex=False)
        pid = _fork()
        if pid:
            writer.close()
            self._children[Worker(pid, reader)] = number
            return False
        reader.close()
        for sibling in self._children:
            sibling.connection.close()
        self._children.clear()
        if self._parent is not None:
            self._parent.close()
        self._parent = writer
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(PATIENCE)
        return True

    def send_and_exit(self, data: bytes) -> NoReturn:
        """In a child: send `data` to the parent, and exit."""
        assert self._parent is not None, "only a child has a parent to send to"
        with suppress(OSError):  # the parent is gone
            self._parent.send(data)
        os._exit(0)

    def run(self, work: Callable[[], bytes]) -> NoReturn:
        """In a child: send the result of `work`, and exit.  An exception must not unwind into the parent's code."""
        try:
            self.send_and_exit(work())
        finally:
            os._exit(1)

    def wait(self) -> None:
        """Wait until all children have exited."""
        while self._children:
            self._wait_for_one()

    def close(self) -> None:
        """Kill all children."""
        for child in self._children:
            child.kill()
        self._children.clear()

    def _wait_for_one(self) -> None:
        """Wait until one child has sent its result or died."""
        if self.in_child:
            signal.alarm(PATIENCE)  # restart this child's time limit for each of its own children
        with wait_for_any(self._children)[0] as child:
            number = self._children.pop(child)
            try:
                data = child.receive()
            except WorkerDiedError:
                data = b""
        self.on_exit(number, data)
