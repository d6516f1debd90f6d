"""Measure time limits in such a way that a busy computer gives the same report as an idle one, only later.

A default limit counts CPU time, and ends at the latest after `CAP` times as much wall time.  A limit that the user gives counts wall time.

The CPU time is that of the process that does the work.  While workers run, it is the time of the busiest one, so more jobs do more work
within a limit.  Wall time counts wherever that cannot be read: for servers, process hosts, remote workers, and workers outside Linux.

Read a limit only between events, because a host sees simulated clocks.
"""

import os
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple, Self

lazy from ...sim.processes import find_process_hosts
lazy from ...sim.scenario import Scenario

__all__ = ["CAP", "TimeLimit", "call_when_reached", "count_as_worker", "running_workers"]

running_workers: dict[int, int] = {}
"""The process id of each worker that has not been joined, with that of its parent.  A fork inherits the entries of its siblings."""

CAP = 5
"""The most wall time of a default limit, as a multiple of its seconds.  A process with a quarter of a core still gets its whole limit."""

_POLL = 0.05
"""The least seconds between two looks of a watching thread, each of which interrupts the working one."""

_TIME_FIELDS = slice(11, 13)
"""The positions of `utime` and `stime` in `/proc/PID/stat`, after the name."""


class TimeLimit:
    """A number of seconds that begin to pass now.  `TimeLimit(seconds)` counts wall time.  A forked process can go on using it."""

    def __init__(self, seconds: float, *, counts_cpu: bool = False) -> None:
        self.seconds = seconds
        self.counts_cpu = counts_cpu
        self._start = _read_clocks()
        self._next_look = self._start.wall + seconds
        self._uncounted = 0.0
        self._paused_at: float | None = None

    @classmethod
    def by_default(cls, seconds: float, scenario: type[Scenario]) -> Self:
        """Start a limit that the user has not chosen, for runs of a scenario."""
        return cls(seconds, counts_cpu=not find_process_hosts(scenario))

    def start_another(self, seconds: float) -> TimeLimit:
        """Start a limit on the same clock."""
        return TimeLimit(seconds, counts_cpu=self.counts_cpu)

    @property
    def wall_seconds(self) -> float:
        """The wall time since the start."""
        return time.monotonic() - self._start.wall

    @property
    def spent(self) -> float:
        """The seconds that have counted so far.  They never exceed the wall time, even if several threads compute."""
        if self._paused_at is not None:
            return self._paused_at
        wall = self.wall_seconds
        passed = min(max(self._measure_cpu(), wall / CAP), wall) if self.counts_cpu else wall
        return passed - self._uncounted

    @property
    def left(self) -> float:
        """The seconds until the limit.  They are negative after it."""
        return self.seconds - self.spent

    @property
    def rate(self) -> float:
        """The part of the wall time that has counted so far."""
        return self.spent / self.wall_seconds if self.counts_cpu else 1.0

    def is_reached(self) -> bool:
        """Return True once the seconds are spent.  This is cheap enough to call after every event."""
        now = time.monotonic()
        if now < self._next_look:
            return False
        left = self.left
        self._next_look = now + left
        return left <= 0

    @contextmanager
    def pause(self) -> Iterator[None]:
        """Count no seconds inside the block."""
        self._paused_at = before = self.spent
        try:
            yield
        finally:
            self._paused_at = None
            self._uncounted += self.spent - before

    def describe(self) -> str:
        """Return the limit with its clock, such as `60 s of CPU time`."""
        return f"{self.seconds:g} s of {'CPU' if self.counts_cpu else 'wall'} time"

    def describe_cap(self) -> str:
        """Return a clause that says that wall time has counted in place of CPU time, or "" if it has not."""
        wall, cpu = self.wall_seconds, self._measure_cpu()
        if not self.counts_cpu or cpu >= wall / CAP:
            return ""
        return f"cut short by wall time: only {cpu:,.0f} s of CPU time in {wall:,.0f} s"

    def _measure_cpu(self) -> float:
        return _read_clocks().work - self._start.work


@contextmanager
def call_when_reached(limit: TimeLimit, action: Callable[[], None]) -> Iterator[None]:
    """Let another thread call `action` again and again, from the end of a limit to the end of the block."""
    if limit.seconds > threading.TIMEOUT_MAX:
        yield
        return
    ended = threading.Event()

    def watch() -> None:
        while not ended.wait(max(limit.left, _POLL)):
            if limit.left <= 0:
                action()

    thread = threading.Thread(target=watch, name="killpoint limit", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


@contextmanager
def count_as_worker(pid: int) -> Iterator[None]:
    """Count the CPU time of a child process that is not a `Worker` inside the block."""
    running_workers[pid] = os.getpid()
    try:
        yield
    finally:
        del running_workers[pid]


class _Reading(NamedTuple):
    """The clocks at one moment.  `own` and `workers` are CPU seconds, and `work` sums the largest step among them."""

    pid: int
    wall: float
    own: float
    workers: Mapping[int, float]
    work: float


_latest = _Reading(0, 0.0, 0.0, {}, 0.0)
"""Each reading is computed from one earlier reading, so threads need no lock."""


def _read_clocks() -> _Reading:
    global _latest  # noqa: PLW0603
    before = _latest
    pid, wall, own = os.getpid(), time.monotonic(), time.process_time()
    if pid != before.pid:  # a forked process counts its CPU time from zero
        before = before._replace(own=0.0, workers={})
    steps = [own - before.own]
    workers = {}
    for worker, parent in running_workers.copy().items():
        if parent != pid:
            continue
        try:
            workers[worker] = _read_cpu_seconds(worker)
        except OSError:
            steps.append(wall - before.wall)
        else:
            steps.append(workers[worker] - before.workers.get(worker, 0.0))
    _latest = reading = _Reading(pid, wall, own, workers, before.work + max(steps))
    return reading


def _read_cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2].split()
    return sum(map(int, fields[_TIME_FIELDS])) / os.sysconf("SC_CLK_TCK")
