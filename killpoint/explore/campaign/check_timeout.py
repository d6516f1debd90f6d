"""Limit the time of a property check, report its progress, and let Ctrl-C interrupt it.

A linearizability check can take exponential time, and a user's property may never finish.  An interrupted check gives the verdict `unknown`
with a reason, and exploration continues.  The time limit never changes a valid or invalid verdict into the other.

Killpoint's own searches poll the limit several times a second.  Inside `limit_checks`, a signal also polls it, and can raise `Interrupted`
in the middle of a user's slow specification.  The signal is not used outside the main thread or on Windows.
A single long call into C cannot be interrupted.
"""

import os
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import wraps
from types import FrameType

from ...properties._support.interruption import CheckScope, Interrupted, check_watcher
from ...sim.recording import Chronicle
from ..support.limits import cut_check_if_due
from ..support.time_limits import TimeLimit
from .sampling_timer import TICK, sample_main_thread

__all__ = ["BRIEF", "LONGEST", "CheckTimer", "check_time_limit", "ensure_check_limit", "limit_checks", "make_check_timer", "monitor_checks"]
__all__ += ["seconds_in", "with_check_limit"]

LONGEST = 60.0
"""The default time limit for checking one property on one run, in seconds.  It equals that of `killpoint check`."""

BRIEF = 10.0
"""The time limit when the whole exploration has only a minute, so that one hard history cannot use it up."""

MOST = 10.0
"""The maximum number of seconds between two progress messages."""

GRACE = 0.5
"""Seconds that a check may run before a stop request interrupts it.  Nearly all checks finish sooner, so their verdicts are kept."""

AGAIN = 5.0
"""Seconds until a check that continues after `Interrupted` is interrupted again.  Freeing a large search can take a few."""

_SLOW_SECONDS, _SLOW_SHARE = 3.0, 0.2
"""A property is slow if its checks take both this many seconds and this share of a search."""


def check_time_limit(usual: float = LONGEST) -> float:
    """Return the time limit of one check in seconds, from `KILLPOINT_JUDGING` or `usual`.  A value of 0 gives infinity.

    Raises:
        ValueError: The variable is not a non-negative number.
    """
    return seconds_in("KILLPOINT_JUDGING", usual, "judging a run may take") or float("inf")


def seconds_in(variable: str, usual: float, what: str) -> float:
    """Read a number of seconds from an environment variable, or return `usual` if it is unset.

    `what` describes the setting in the error message.

    Raises:
        ValueError: The variable is not a non-negative number.
    """
    given = os.environ.get(variable, "")
    try:
        seconds = float(given) if given else usual
    except ValueError:
        seconds = -1.0
    if not seconds >= 0.0:
        raise ValueError(f"the environment variable {variable} is {given!r}: give the seconds that {what}, such as 60")
    return seconds


class CheckTimer:
    """A listener that reports slow checks and interrupts them after `limit` seconds.

    It first calls `tell` with a progress line after `seconds`, which no ordinary check reaches, and then at growing intervals.
    With `counts_cpu`, the limit is a default one (`support/time_limits.py`).
    """

    def __init__(
        self,
        tell: Callable[[str], None],
        *,
        seconds: float = 5.0,
        limit: float = float("inf"),
        clock: Callable[[], float] = time.monotonic,
        counts_cpu: bool = False,
    ) -> None:
        self._tell = tell
        self._seconds = seconds
        self._limit = limit
        self._clock = clock
        self._time = TimeLimit(limit, counts_cpu=counts_cpu)
        """Gives the part of the wall time that counts, since the latest check began."""
        self._active_checks: list[Callable[[], str]] = []
        self._since = self._due = self._next = 0.0
        self._name = ""
        self.costs: defaultdict[str, list[float]] = defaultdict(list)
        """The seconds that each property took at the end of each run."""

    @property
    def tells(self) -> bool:
        """True if the current check has run long enough for its progress to be reported."""
        return bool(self._active_checks) and self._clock() - self._since >= self._seconds

    def on_check_started(self, told: Callable[[], str], name: str = "") -> None:
        """Record the start of a check, or of a nested part of one.  `told` returns a description of its progress."""
        if not self._active_checks:
            self._name = name
            self._time = self._time.start_another(self._limit)
            self._since = self._next = self._clock()
            self._due = self._since + self._seconds
        self._active_checks.append(told)  # last, because a signal in the calls above must not see the times of the previous check

    def on_check_ended(self) -> None:
        """Record the end of the innermost check."""
        self._active_checks.pop()
        if self._name and not self._active_checks:
            self.costs[self._name].append(self._clock() - self._since)

    def describe_slow(self, seconds: float) -> list[str]:
        """Return a sentence for each property that took much of a search that lasted `seconds`.  They never affect a verdict."""
        lines = []
        for name, costs in self.costs.items():
            total = sum(costs)
            if total >= max(_SLOW_SECONDS, _SLOW_SHARE * seconds):
                lines.append(f"the property {name} took {total:.1f} s of {seconds:.1f} s, and up to {max(costs):.1f} s for one run")
        return lines

    def on_check_running(self) -> None:
        """Report the progress of the current check if a report is due, and enforce the time limit.

        Raises:
            Interrupted: The time limit has passed, or a stop was requested.
        """
        if not self._active_checks:
            return
        now = self._clock()
        passed = now - self._since
        if now >= self._due:
            self._due += min(passed, MOST)
            self._tell(f"checking for {passed:.0f} s: {self._active_checks[-1]()}")
        if now < self._next:
            return
        why = self._interrupt_reason(passed)
        if why:
            self._next = now + AGAIN
            raise Interrupted(why)

    def _interrupt_reason(self, passed: float) -> str:
        """Return the reason to interrupt a check that has run for `passed` seconds, or an empty string."""
        if passed >= self._limit and passed * self._time.rate >= self._limit:
            return f"not decided within {self._limit:g} s, which depends on the machine (KILLPOINT_JUDGING sets another limit)"
        if passed >= GRACE and cut_check_if_due():
            return f"not decided when it was stopped, after {round(passed, 1):g} s"
        return ""

    def enforce_limit(self, frame: FrameType | None) -> None:
        """Enforce the time limit from a timer signal.  `frame` is the frame that the signal interrupted.

        Raises:
            Interrupted: The time limit has passed, or a stop was requested.
        """
        if frame is None or frame.f_code not in _BOOKKEEPING:
            self.on_check_running()
        if not self._active_checks:
            self._limit_monitor_time(frame)

    def _limit_monitor_time(self, frame: FrameType | None) -> None:
        """Limit the total time that a property's monitor spends in `feed` during one run.

        Timing every event would be too slow.  So the time is estimated from the number of timer signals that arrive inside `feed`.
        """
        inner = None
        while frame is not None and frame.f_code is not Chronicle.record.__code__:
            inner, frame = frame, frame.f_back
        if frame is None or inner is None or inner.f_code.co_name != "feed":
            return
        looks, place = frame.f_locals["self"].looks, frame.f_locals["place"]
        looks[place] += 1
        why = self._interrupt_reason(looks[place] * TICK)
        if why:
            looks[place] -= round(AGAIN / TICK)
            raise Interrupted(why)


def make_check_timer(tell: Callable[[str], None], usual: float = LONGEST) -> CheckTimer:
    """Return a timer with the limit of `check_time_limit`.  Only a limit that the user has given counts wall time."""
    return CheckTimer(tell, limit=check_time_limit(usual), counts_cpu=not os.environ.get("KILLPOINT_JUDGING"))


_BOOKKEEPING = tuple(
    method.__code__
    for method in (
        CheckTimer.on_check_started,
        CheckTimer.on_check_ended,
        CheckTimer.on_check_running,
        CheckScope.__enter__,
        CheckScope.__exit__,
    )
)
"""Code that must not be interrupted, because an exception there would leave a finished check on the stack."""


@contextmanager
def monitor_checks(patience: CheckTimer) -> Iterator[None]:
    """Install `patience` as the listener for all checks inside the block."""
    before, check_watcher.listener = check_watcher.listener, patience
    try:
        yield
    finally:
        check_watcher.listener = before


@contextmanager
def limit_checks(timer: CheckTimer, *callbacks: Callable[[FrameType | None], None]) -> Iterator[None]:
    """Let `timer` interrupt every check inside the block, also one that never polls.  The `callbacks` get each sample too."""
    with monitor_checks(timer), sample_main_thread(timer.enforce_limit, *callbacks):
        yield


def ensure_check_limit() -> AbstractContextManager[None]:
    """Give the checks inside the block the usual limit, unless a command or a test has set one."""
    if check_watcher.listener is not None:
        return nullcontext()
    return limit_checks(make_check_timer(lambda _line: None))


def with_check_limit[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Decorate a function so that it runs inside `ensure_check_limit`."""

    @wraps(function)
    def call(*arguments: P.args, **keywords: P.kwargs) -> T:
        __tracebackhide__ = True  # pytest shows the user's frames only
        with ensure_check_limit():
            return function(*arguments, **keywords)

    return call
