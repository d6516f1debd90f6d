"""Limits of a check that really end it: seconds, and memory, also in the middle of a step of somebody's own specification.

A search looks at the clock between its turns, which helps nothing where a single step takes an hour.  So in the main thread of
a Unix process an interval timer ticks; when a limit is passed its signal raises `Interrupted` wherever Python is.  That is no
`Exception`, and where a bare `except:` swallows it nevertheless, it comes again.  So it does, at the next tick, where the interpreter
itself swallows it (in `__del__`, and in callbacks of weak references and of garbage collection), and says nothing of it on standard
error.  It does not come again once it was `heard`.  Elsewhere (in other threads, on Windows) the limits are looked at between the turns
only.

**What this cannot end** is a call into C that neither returns nor looks for signals, as most do that take long (sleeping, reading,
regular expressions).  The command line therefore asks specifications of somebody's own in a child process (`killpoint/cli/child.py`), which
it ends `GRACE` seconds after the limit.

Memory is what the process has resident, as the operating system counts it.  Unless told, a check may take half of what is
available when it begins, so that it ends before the machine swaps.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
import time
from pathlib import Path
from types import FrameType, TracebackType
from typing import Self

from ..properties._support.interruption import Interrupted, watching

try:
    import resource
except ImportError:  # pragma: no cover  # Windows
    resource = None  # type: ignore[assignment]

__all__ = ["GRACE", "Limits", "available_megabytes", "resident_megabytes"]

TICK = 0.05
"""Seconds between two looks at clock and memory."""

SOON = 1e-4
"""Seconds to an alarm that is overdue: none at all would mean never."""

AGAIN = 1.0
"""Seconds after which whoever went on in spite of it is interrupted again."""

GRACE = 5.0
"""Seconds that may pass after the limit before a child process is killed."""

MEGABYTE = 1 << 20


class Limits:
    """While entered, no more than so many seconds pass and no more than so many megabytes are resident, or `Interrupted` is raised.

    None is no limit.  `expired` is for those who ask between turns; it raises too.  Limits may be nested: all of them hold.  `grace` is how
    many more seconds a limit waits for those within it.
    """

    def __init__(self, seconds: float | None = None, megabytes: float | None = None, *, grace: float = 0.0) -> None:
        self.seconds = seconds
        self.grace = grace
        self.megabytes = megabytes
        self._ends = float("inf")
        self._next = float("-inf")
        self._raised: Interrupted | None = None
        self._watching = False
        self._signals = False
        self._before: object = None
        self._report = sys.unraisablehook
        self._outer = (0.0, 0.0)
        self._entered = 0.0

    def expired(self) -> bool:
        """False, as long as the limits hold.

        Raises:
            Interrupted: they do not; says which.
        """
        why = self._why()
        if why:
            self._raised = Interrupted(why)
            raise self._raised
        return False

    def __enter__(self) -> Self:
        if self.seconds is not None:
            self._ends = time.monotonic() + self.seconds + self.grace
        self._watching = True
        self._signals = hasattr(signal, "setitimer") and threading.current_thread() is threading.main_thread()
        if self._signals:
            self._report, sys.unraisablehook = sys.unraisablehook, self._swallowed
            self._before = signal.signal(signal.SIGALRM, self._tick)
            self._outer = signal.setitimer(signal.ITIMER_REAL, TICK, TICK)
            self._entered = time.monotonic()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._watching = False  # from here on a tick does nothing
        if self._signals:
            signal.setitimer(signal.ITIMER_REAL, 0.0)
            wider = getattr(self._before, "__self__", None)
            if isinstance(wider, Limits) and self._raised is not None and self._raised.heard:
                wider._next = time.monotonic() + AGAIN  # whoever heard of this one is about to end
            signal.signal(signal.SIGALRM, self._before)  # type: ignore[arg-type]  # what signal.signal gave us
            left, every = self._outer  # of whoever limits more than this
            signal.setitimer(signal.ITIMER_REAL, max(left - (time.monotonic() - self._entered), SOON) if left else 0.0, every)
            sys.unraisablehook = self._report

    def _tick(self, number: int, frame: FrameType | None) -> None:
        if not self._watching:
            return
        if watching.listener is not None:
            watching.listener.goes_on()
        now, why = time.monotonic(), self._why()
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
                self._before(number, frame)  # wider limits hold as well
            except Interrupted as stop:
                self._raised = stop
                raise

    def _alarm(self, now: float, number: int, frame: FrameType | None) -> None:
        """Somebody else's alarm, whose timer this one took the place of: it goes off when it would have."""
        left, every = self._outer
        if left and now - self._entered >= left:
            self._outer, self._entered = (every, every), now
            if callable(self._before):
                self._before(number, frame)

    def _swallowed(self, raised: sys.UnraisableHookArgs) -> None:
        wider = isinstance(getattr(self._report, "__self__", None), Limits)
        if isinstance(raised.exc_value, Interrupted):
            self._next = float("-inf")
        if wider or not isinstance(raised.exc_value, Interrupted):
            self._report(raised)

    def _why(self) -> str:
        if time.monotonic() > self._ends:
            return self._too_late()
        if self.megabytes is not None and resident_megabytes() > self.megabytes:
            return f"not decided within {self.megabytes:,.0f} MB of memory, which depends on the machine"
        return ""

    def _too_late(self) -> str:
        return f"not decided within {self.seconds:g} s, before the deadline, which depends on the machine"


def resident_megabytes() -> float:
    """What this process has in memory; where the system does not tell, the most that it ever had."""
    if resource is None:  # pragma: no cover  # Windows
        return 0.0
    try:
        with open("/proc/self/statm", "rb") as file:  # noqa: PTH123  # twenty times a second
            return int(file.read().split()[1]) * resource.getpagesize() / MEGABYTE
    except (OSError, ValueError, IndexError):
        most = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return most / (MEGABYTE if sys.platform == "darwin" else 1024)


def available_megabytes() -> float | None:
    """What the machine, or the container, can still give without swapping; None if it does not say."""
    found = []
    try:
        told = Path("/proc/meminfo").read_text(encoding="ascii").splitlines()
        found.append(next(int(line.split()[1]) / 1024 for line in told if line.startswith("MemAvailable:")))
    except (OSError, ValueError, StopIteration):
        if hasattr(os, "sysconf") and "SC_PHYS_PAGES" in os.sysconf_names:
            found.append(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / MEGABYTE / 2)
    for limit, used in (("memory.max", "memory.current"), ("memory/memory.limit_in_bytes", "memory/memory.usage_in_bytes")):
        try:
            group = Path("/sys/fs/cgroup")
            found.append((int((group / limit).read_text("ascii")) - int((group / used).read_text("ascii"))) / MEGABYTE)
        except (OSError, ValueError):
            continue
    return min(found, default=None)
