"""Enforce time and memory limits on a check, even inside a single step of a user's specification.

A search reads the clock between steps, which does not help if one step takes an hour.  In the main thread of a Unix process, an interval
timer therefore raises `Interrupted` from a signal handler once a limit is exceeded.  `Interrupted` is not an `Exception`.  If a bare
`except:` swallows it, it is raised again a second later.  If the interpreter swallows it (in `__del__` or in a weakref or GC callback), it
is raised again at the next tick and nothing is printed.  A handler sets `heard` to stop the repeats.  In other threads and on Windows,
limits are only checked between steps.

A C call that never checks for signals cannot be interrupted.  The command line therefore runs user specifications in a child process
(`killpoint/cli/check.py`), which it kills `GRACE` seconds after the limit.

Memory means resident memory.  By default the command line allows half of what is available at the start, so that a check ends before the
machine swaps.
"""

import os
import signal
import sys
import threading
import time
from pathlib import Path
from types import FrameType, TracebackType
from typing import Self

from ..explore.support.time_limits import TimeLimit
from ..properties._support.interruption import Interrupted, check_watcher

try:
    import resource
except ImportError:  # pragma: no cover  # Windows
    resource = None  # type: ignore[assignment]

__all__ = ["DEFAULT_TIMEOUT", "GRACE", "Limits", "available_megabytes", "resident_megabytes"]

TICK = 0.05
"""Seconds between two checks of the clock and memory."""

SOON = 1e-4
"""The delay in seconds for an overdue alarm.  Zero would disable the timer."""

AGAIN = 1.0
"""Seconds before `Interrupted` is raised again if the code swallowed it."""

GRACE = 5.0
"""Seconds after the time limit at which a child process is killed."""

MEGABYTE = 1 << 20


class _CpuSeconds(float):
    """The seconds of a limit that the user has not chosen.  They count CPU time (`explore/support/time_limits.py`)."""


DEFAULT_TIMEOUT: float = _CpuSeconds(60)


class Limits:
    """A context manager that raises `Interrupted` when a time or memory limit is exceeded.  Nested limits all apply.

    Args:
        seconds: The time limit, or None.  It counts wall time, except for `DEFAULT_TIMEOUT`.
        megabytes: The limit on resident memory, or None.
        grace: Extra seconds, which let nested limits expire first.
    """

    def __init__(self, seconds: float | None = None, megabytes: float | None = None, *, grace: float = 0.0) -> None:
        self.seconds = seconds
        self.grace = grace
        self.megabytes = megabytes
        self._limit: TimeLimit | None = None
        self._next = float("-inf")
        self._raised: Interrupted | None = None
        self._watching = False
        self._signals = False
        self._before: object = None
        self._report = sys.unraisablehook
        self._outer = (0.0, 0.0)
        self._entered = 0.0

    def expired(self) -> bool:
        """Check the limits now, and return False if they hold.  Searches call this between steps.

        Raises:
            Interrupted: A limit is exceeded.
        """
        why = self._exceeded_reason()
        if why:
            self._raised = Interrupted(why)
            raise self._raised
        return False

    def __enter__(self) -> Self:
        if self.seconds is not None:
            self._limit = TimeLimit(self.seconds + self.grace, counts_cpu=isinstance(self.seconds, _CpuSeconds))
        self._watching = True
        self._signals = hasattr(signal, "setitimer") and threading.current_thread() is threading.main_thread()
        if self._signals:
            self._report, sys.unraisablehook = sys.unraisablehook, self._on_unraisable
            self._before = signal.signal(signal.SIGALRM, self._tick)
            self._outer = signal.setitimer(signal.ITIMER_REAL, TICK, TICK)
            self._entered = time.monotonic()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._watching = False  # from here on a tick does nothing
        if self._signals:
            signal.setitimer(signal.ITIMER_REAL, 0.0)
            enclosing = getattr(self._before, "__self__", None)
            if isinstance(enclosing, Limits) and self._raised is not None and self._raised.heard:
                enclosing._next = time.monotonic() + AGAIN  # give the code that handled this limit time to finish
            signal.signal(signal.SIGALRM, self._before)  # type: ignore[arg-type]  # the handler that signal.signal returned
            left, every = self._outer  # the timer that was running on entry
            signal.setitimer(signal.ITIMER_REAL, max(left - (time.monotonic() - self._entered), SOON) if left else 0.0, every)
            sys.unraisablehook = self._report

    def _tick(self, number: int, frame: FrameType | None) -> None:
        if not self._watching:
            return
        if check_watcher.listener is not None:
            check_watcher.listener.on_check_running()
        now, why = time.monotonic(), self._exceeded_reason()
        if why and self._raised is not None and self._raised.heard:
            return
        if why and now >= self._next:
            self._next = now + AGAIN
            self._raised = Interrupted(why)
            raise self._raised
        if not isinstance(getattr(self._before, "__self__", None), Limits):
            self._alarm(now, number, frame)
        elif callable(self._before):
            try:
                self._before(number, frame)  # enclosing limits apply too
            except Interrupted as stop:
                self._raised = stop
                raise

    def _alarm(self, now: float, number: int, frame: FrameType | None) -> None:
        """Call the SIGALRM handler that this object displaced, if its timer would have fired by now."""
        left, every = self._outer
        if left and now - self._entered >= left:
            self._outer, self._entered = (every, every), now
            if callable(self._before):
                self._before(number, frame)

    def _on_unraisable(self, raised: sys.UnraisableHookArgs) -> None:
        enclosing = isinstance(getattr(self._report, "__self__", None), Limits)
        if isinstance(raised.exc_value, Interrupted):
            self._next = float("-inf")
        if enclosing or not isinstance(raised.exc_value, Interrupted):
            self._report(raised)

    def _exceeded_reason(self) -> str:
        if self._limit is not None and self._limit.is_reached():
            return self._timeout_reason()
        if self.megabytes is not None and resident_megabytes() > self.megabytes:
            return f"not decided within {self.megabytes:,.0f} MB of memory, which depends on the machine"
        return ""

    def _timeout_reason(self) -> str:
        return f"not decided within {self.seconds:g} s, before the deadline, which depends on the machine"


def resident_megabytes() -> float:
    """Return this process's resident memory, or its peak where there is no /proc.  Return 0 on Windows."""
    if resource is None:  # pragma: no cover  # Windows
        return 0.0
    try:
        with open("/proc/self/statm", "rb") as file:  # noqa: PTH123  # faster than Path, and this runs on every tick
            return int(file.read().split()[1]) * resource.getpagesize() / MEGABYTE
    except OSError, ValueError, IndexError:
        most = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return most / (MEGABYTE if sys.platform == "darwin" else 1024)


def available_megabytes() -> float | None:
    """Return the memory that the machine or container can provide without swapping, or None if it is unknown."""
    found = []
    try:
        told = Path("/proc/meminfo").read_text(encoding="ascii").splitlines()
        found.append(next(int(line.split()[1]) / 1024 for line in told if line.startswith("MemAvailable:")))
    except OSError, ValueError, StopIteration:
        if hasattr(os, "sysconf") and "SC_PHYS_PAGES" in os.sysconf_names:
            found.append(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / MEGABYTE / 2)
    for limit, used in (("memory.max", "memory.current"), ("memory/memory.limit_in_bytes", "memory/memory.usage_in_bytes")):
        try:
            group = Path("/sys/fs/cgroup")
            found.append((int((group / limit).read_text("ascii")) - int((group / used).read_text("ascii"))) / MEGABYTE)
        except OSError, ValueError:
            continue
    return min(found, default=None)
