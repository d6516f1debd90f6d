"""Advisory locks of one process: whole-file locks as in flock(2), and record locks as in fcntl(2).

A `flock` and an open file description lock belong to an open file.  A traditional record lock belongs to the process, and a host is one
process, so it conflicts only with open file description locks.  A call that has to wait can do so in a thread of the host.
"""

import errno
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from ...fs.nodes import Node
from ...fs.paths import fail
from ...kernel.waiting import SocketWaiters
from ...threaded import blocking as threads

if TYPE_CHECKING:
    from ...machine import Machine
    from .open_file import OpenFile

__all__ = ["FileLocks", "RecordLock"]


class RecordLock(NamedTuple):
    """A lock on the bytes from `start` to `end`, which may be infinite.  The owner None is the process."""

    owner: OpenFile | None
    start: int
    end: float
    exclusive: bool


class FileLocks:
    """The locks that one process holds.  They end with it."""

    def __init__(self, machine: Machine) -> None:
        self._whole: dict[Node, dict[OpenFile, bool]] = {}
        self._records: dict[Node, list[RecordLock]] = {}
        self._waiting = SocketWaiters(machine)

    def lock_file(self, file: OpenFile, *, exclusive: bool, wait: bool) -> None:
        """Take or convert a whole-file lock.  As on Linux, a conversion first gives up the old lock."""
        held = self._whole.setdefault(file.node, {})
        if held.get(file) != exclusive:
            self.unlock_file(file)
            self._wait_until(lambda: not any(exclusive or theirs for holder, theirs in held.items() if holder is not file), wait=wait)
            held[file] = exclusive

    def unlock_file(self, file: OpenFile) -> None:
        """Release a whole-file lock, if there is one."""
        if self._whole.get(file.node, {}).pop(file, None) is not None:
            self._wake()

    def conflict(self, node: Node, lock: RecordLock) -> RecordLock | None:
        """Return a lock of another owner that prevents `lock`."""
        for other in self._records.get(node, ()):
            if other.owner is not lock.owner and other.start < lock.end and lock.start < other.end and (other.exclusive or lock.exclusive):
                return other
        return None

    def lock_record(self, node: Node, lock: RecordLock, *, wait: bool) -> None:
        """Take a record lock.  It replaces the owner's locks on those bytes, and merges with adjacent ones of its type."""
        self._wait_until(lambda: self.conflict(node, lock) is None, wait=wait)
        self.unlock_record(node, lock)
        records = self._records.setdefault(node, [])
        for other in [other for other in records if other.owner is lock.owner and other.exclusive == lock.exclusive]:
            if other.end == lock.start or other.start == lock.end:
                records.remove(other)
                lock = lock._replace(start=min(lock.start, other.start), end=max(lock.end, other.end))
        records.append(lock)
        records.sort(key=lambda record: record.start)

    def unlock_record(self, node: Node, lock: RecordLock) -> None:
        """Release the owner's locks on the bytes of `lock`."""
        left = []
        for other in self._records.pop(node, ()):
            if other.owner is not lock.owner or other.end <= lock.start or lock.end <= other.start:
                left.append(other)
                continue
            if other.start < lock.start:
                left.append(other._replace(end=lock.start))
            if lock.end < other.end:
                left.append(other._replace(start=int(lock.end)))
        if left:
            self._records[node] = left
        self._wake()

    def close(self, file: OpenFile, *, last: bool) -> None:
        """Release the process's record locks on a file of which a descriptor is closed.  The `last` also releases the open file's."""
        if file.node in self._records:
            for owner in (None, file) if last else (None,):
                self.unlock_record(file.node, RecordLock(owner, 0, float("inf"), exclusive=False))
        if last and self._whole:
            self.unlock_file(file)

    def _wake(self) -> None:
        self._waiting.wake(readers=False, writers=False)

    def _wait_until(self, free: Callable[[], bool], *, wait: bool) -> None:
        while not free():
            thread = threads.current()
            if not wait:
                fail(errno.EWOULDBLOCK)
            if thread is None:
                raise OSError(errno.EDEADLK, "a deadlock: the event loop waits for its own host's file lock; use trio.to_thread.run_sync")
            thread.wait_until(free, (self._waiting,), None)
