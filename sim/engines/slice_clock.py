"""Measure the real time that the watchdog charges to a slice.

A host that computes is charged its CPU time, so other load on the machine costs it nothing.  A host that blocks in a real call uses no CPU,
and is charged the time that passes.  All threads of the process count, because a C library may compute in its own.
"""

import os
import threading
import time

__all__ = ["SliceClock"]

_TASKS = "/proc/self/task"
_LEAST_SHARE = 0.01
"""Where the threads' states cannot be read, a process that got less than this share of a core counts as blocked.  It is a judgement."""


class SliceClock:
    """A clock for all threads but the one that creates and reads it."""

    def __init__(self) -> None:
        self._used = _read_cpu_of_others()

    def restart(self) -> None:
        """Begin the next interval now."""
        self._used = _read_cpu_of_others()

    def charge(self, seconds: float) -> float:
        """Return how many of the `seconds` since the previous call count, and begin the next interval."""
        before = self._used
        self.restart()
        used = min(max(self._used - before, 0.0), seconds)
        try:
            is_computing = _is_other_thread_runnable()
        except OSError:
            is_computing = used >= seconds * _LEAST_SHARE
        return used if is_computing else seconds


def _read_cpu_of_others() -> float:
    return time.process_time() - time.thread_time()


def _is_other_thread_runnable() -> bool:
    """Return True if another thread of the process runs, or waits for a core.  Each read releases the GIL, so none waits for that.

    Raises:
        OSError: the system has no `/proc`.
    """
    own = str(threading.get_native_id())
    return any(_read_state(task) == b"R" for task in os.listdir(_TASKS) if task != own)  # noqa: PTH208  # only the names are needed


def _read_state(task: str) -> bytes:
    """Return the letter for the state of a thread, or b"" if it has ended."""
    try:
        descriptor = os.open(f"{_TASKS}/{task}/stat", os.O_RDONLY)
        try:
            return os.read(descriptor, 64).rpartition(b") ")[2][:1]
        finally:
            os.close(descriptor)
    except FileNotFoundError, ProcessLookupError:
        return b""
