"""Notice a process that does not end its turn.  Like the watchdog, this depends on the speed of the machine."""

import os
import select
import time
from collections.abc import Callable
from contextlib import suppress
from math import inf
from pathlib import Path

from .errors import SpinError, StuckError
from .protocol import POINT_KINDS, Message, Report
from .traps import name_system_call

__all__ = ["PATIENCE", "ProgressWatch", "TurnWatch", "await_end", "list_tasks", "read_state"]

PATIENCE = 0.2
"""The real seconds between two looks at a process that has the turn."""

_BLOCKED_LOOKS = 15
"""No other thread runs, so one that sleeps in the kernel at this many successive looks will not wake."""
_YIELDS_PER_LOOK = 20_000
_TIME_FIELDS = slice(11, 13)  # utime, stime
_RECEIVING = "the system call recvmsg"
"""The system call in which a parked thread sleeps."""
_CALLS: dict[int, str] = {Report.TICKS: "a reading of the wall clock", Report.DISK: "a call on a file", Report.FLUSH: "a write to a pipe"}


class _CpuClock:
    """The processor time of the process that has the turn, together with the simulator's, where a simulated call spends most of its time."""

    def __init__(self) -> None:
        self.pid = 0
        """The process at the latest look."""
        self._used = self._own = 0.0

    def measure(self, pid: int) -> float:
        """Return the seconds since the latest look.  Those of the process count only if that look was at the same one."""
        used = sum(map(int, _read_fields(f"/proc/{pid}")[_TIME_FIELDS])) / os.sysconf("SC_CLK_TCK")
        own = time.thread_time()
        spent = own - self._own
        if pid == self.pid:
            spent += used - self._used
        self.pid, self._used, self._own = pid, used, own
        return spent


class ProgressWatch:
    """A watch that calls `warn` once, after `limit` seconds of processor time in which `measure` returns the same value."""

    def __init__(self, limit: float, measure: Callable[[], object], warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._limit = limit
        self._measure = measure
        self._progress: object = None
        self._clock = _CpuClock()
        self._spent = 0.0

    def check(self, pid: int, call: str) -> None:
        """Look at the process that has the turn.  `call` names its latest call, for the warning."""
        self._spent += self._clock.measure(pid)
        progress = self._measure()
        if progress != self._progress:
            self._progress, self._spent = progress, 0.0
        if self._spent >= self._limit:
            self._limit = inf
            self._warn(call)


class TurnWatch:
    """The limit on the time of one turn.  A process that computes is charged its processor time, so the machine's load does not count.

    Args:
        limit: The most seconds.
        on_look: Called at each look.
        on_wait: Also called if the process is silent.
        progress: Warns before the limit.  It is checked at each look.
    """

    def __init__(self, limit: float, on_look: Callable[[], None], on_wait: Callable[[], None], progress: ProgressWatch | None) -> None:
        self._limit = limit
        self._on_look = on_look
        self._on_wait = on_wait
        self._progress = progress
        self._blocked = 0
        self._clock = _CpuClock()
        self._silent = self._busy = 0.0
        """The seconds that were charged since the latest message, and to the messages of this turn."""
        self._next_look = 0.0

    def check_busy(self, pid: int, message: Message | None, *, is_first: bool) -> None:
        """Apply the limit to a process that keeps sending messages, so that no single wait is long.  Call it after each message of a turn.

        With None for the message, the limit applies to a series of turns that keeps starting processes.

        Raises:
            StuckError: The turn has taken too long.
        """
        now = time.monotonic()
        if is_first:
            self._busy, self._next_look = 0.0, now + PATIENCE
        elif now >= self._next_look:
            self._next_look = now + PATIENCE
            self._busy += self._charge(pid, is_computing=message is not None)
            self._check_limit(pid, self._busy, _name_message(message))

    def check(self, pid: int, looks: int) -> None:
        """Look at the process that has the turn.  `looks` counts the looks of this turn.

        Raises:
            StuckError: The process is blocked, or has computed for too long.
        """
        self._on_wait()
        if looks == 1:
            self._silent = 0.0
        if looks == 1 or not _is_asleep(pid):
            self._blocked = 0
        self._blocked += 1
        if self._blocked >= _BLOCKED_LOOKS:
            raise StuckError(f"it waits in {_name_call(pid)}, which cannot wait in virtual time", pid)
        self._silent += self._charge(pid, is_computing=_is_runnable(pid))
        self._check_limit(pid, self._silent)

    def _charge(self, pid: int, *, is_computing: bool) -> float:
        """Return the seconds that count since the latest look.  All count if the process waits, or if its processor time is not known."""
        is_known = pid == self._clock.pid
        spent = self._clock.measure(pid)
        return min(spent, PATIENCE) if is_computing and is_known else PATIENCE

    def _check_limit(self, pid: int, seconds: float, call: str = "") -> None:
        self._on_look()
        if self._progress is not None:
            self._on_wait()  # output counts as progress
            self._progress.check(pid, call)
        if seconds >= self._limit:
            raise SpinError(f"it was still computing after {self._limit:g} s of real time", pid, call)


def _name_message(message: Message | None) -> str:
    """Return a phrase for the call that has sent a message."""
    if message is None:
        return "the start of one more process"
    if message.kind == Report.SCHEDULING_POINT:
        return f"{POINT_KINDS[message.first]} {message.payload.decode(errors='replace')}".strip()
    if Report.OPEN <= message.kind <= Report.SOURCE:
        return "a call on a socket"
    return _CALLS.get(message.kind, "")


def read_state(task: str) -> bytes:
    """Return the letter for the state of a thread, such as `Z`, or b"" if it no longer exists."""
    return b"".join(_read_fields(task)[:1])


def _read_fields(task: str) -> list[bytes]:
    """Return the first fields of `stat` after the name."""
    try:
        descriptor = os.open(f"{task}/stat", os.O_RDONLY)
        try:
            return os.read(descriptor, 256).rpartition(b") ")[2].split()
        finally:
            os.close(descriptor)
    except OSError:
        return []


def list_tasks(pid: int) -> list[str]:
    """Return the folders in `/proc` of the threads of a process."""
    try:
        return [f"/proc/{pid}/task/{name}" for name in os.listdir(f"/proc/{pid}/task")]  # noqa: PTH208  # this is called at each exit
    except OSError:
        return []


def _is_asleep(pid: int) -> bool:
    return all(read_state(task) in (b"S", b"T", b"Z") for task in list_tasks(pid))


def _is_runnable(pid: int) -> bool:
    return any(read_state(task) == b"R" for task in list_tasks(pid))


def _name_call(pid: int) -> str:
    """Return a phrase for the system call in which a process is blocked."""
    found = "a system call"
    for task in list_tasks(pid):
        with suppress(OSError):
            number = Path(task, "syscall").read_text(encoding="ascii").partition(" ")[0]
            found = name_system_call(number)
            if found != _RECEIVING:
                break
    return found


def _sleep_until_end(pid: int) -> None:
    """Sleep while a process ends, for a short time.  A kernel without pidfd returns at once."""
    with suppress(OSError, AttributeError):
        descriptor = os.pidfd_open(pid)
        ended = select.poll()
        ended.register(descriptor, select.POLLIN)
        ended.poll(PATIENCE * 1000)
        os.close(descriptor)


def await_end(pid: int, thread: int | None, watch: TurnWatch) -> None:
    """Wait until the kernel has ended a thread, or with None all threads of a process.  They are about to end."""
    if thread is None:
        _sleep_until_end(pid)
    yields = 0
    while True:
        tasks = list_tasks(pid) if thread is None else [f"/proc/{pid}/task/{thread}"]
        if len(tasks) <= 1 and all(read_state(task) in (b"", b"Z", b"X") for task in tasks):
            break
        os.sched_yield()
        yields += 1
        if yields % _YIELDS_PER_LOOK == 0:
            watch.check(pid, yields // _YIELDS_PER_LOOK)
    # The kernel sends SIGCHLD just after it marks the zombie, under a lock for which this call waits.
    with suppress(ChildProcessError):
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
