"""Judging a run takes no longer than a minute, says after a few seconds what it is at, and ends when somebody presses Ctrl-C.

Whether a history is linearizable can take longer to find out than anybody has time for, and a property of somebody's own may not end at
all.  A judgement that is ended leaves its property `unknown`, with the reason, and exploring goes on.  Nothing that is decided depends
on the time.

Searches say several times a second that they go on.  With `ticking` (`explore/campaign/sampling_timer.py`) that is not relied on: the time
is looked at
also in the middle of a slow step of somebody's specification, and `Interrupted` is raised there.  Without it, as in pytest, where the
alarm belongs to others, in other threads and on Windows, only searches are looked at.  **What this cannot end** is a single call into C.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

from ...properties._support.interruption import Interrupted, Judgement, watching
from ...sim.event_log import Chronicle
from .sampling_timer import TICK

__all__ = ["BRIEF", "LONGEST", "Patience", "listening", "longest", "seconds_in"]

LONGEST = 60.0
"""Seconds of real time that judging one run by one property may take."""

BRIEF = 10.0
"""The same where exploring has only a minute, which one hard history must not use up."""

MOST = 10.0
"""Seconds between two words on what is being judged."""

GRACE = 1.0
"""Seconds that a judgement may go on when somebody has asked to stop: nearly all are over by then, and their verdict is worth having."""

AGAIN = 5.0
"""Seconds after which whoever goes on in spite of it is interrupted again; clearing away a large search may take some."""


def longest(usual: float = LONGEST) -> float:
    """How many seconds a judgement may take: `KILLPOINT_JUDGING`, where 0 stands for no limit, or else `usual`.

    Raises:
        ValueError: that is no number of seconds.
    """
    return seconds_in("KILLPOINT_JUDGING", usual, "judging a run may take") or float("inf")


def seconds_in(variable: str, usual: float, what: str) -> float:
    """The seconds in a variable of the environment, or as many as usual; `what` says what they are.

    Raises:
        ValueError: it holds something else.
    """
    given = os.environ.get(variable, "")
    try:
        seconds = float(given) if given else usual
    except ValueError:
        seconds = -1.0
    if not seconds >= 0.0:
        raise ValueError(f"the environment variable {variable} is {given!r}: give the seconds that {what}, such as 60")
    return seconds


class Patience:
    """Tells what is being judged when that takes longer than `seconds`, and again at times that grow; ends it after `limit` seconds."""

    def __init__(
        self,
        tell: Callable[[str], None],
        *,
        seconds: float = 5.0,
        limit: float = float("inf"),
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._tell = tell
        self._seconds = seconds
        self._limit = limit
        self._clock = clock
        self._judged: list[Callable[[], str]] = []
        self._since = self._due = self._next = 0.0

    @property
    def tells(self) -> bool:
        """Whether something has been judged for so long that it is told."""
        return bool(self._judged) and self._clock() - self._since >= self._seconds

    def begun(self, told: Callable[[], str]) -> None:
        """A judgement begins, or a part of one."""
        self._judged.append(told)
        if len(self._judged) == 1:
            self._since = self._next = self._clock()
            self._due = self._since + self._seconds

    def ended(self) -> None:
        """It is over."""
        self._judged.pop()

    def goes_on(self) -> None:
        """It is not decided yet.

        Raises:
            Interrupted: it has taken too long, or somebody has asked to stop.
        """
        if not self._judged:
            return
        now = self._clock()
        passed = now - self._since
        if now >= self._due:
            self._due += min(passed, MOST)
            self._tell(f"judging for {passed:.0f} s: {self._judged[-1]()}")
        if now < self._next:
            return
        why = self._why_end(passed)
        if why:
            self._next = now + AGAIN
            raise Interrupted(why)

    def _why_end(self, passed: float) -> str:
        """Why a judgement is to end that has taken so many seconds; empty if it may go on."""
        if passed >= self._limit:
            return f"not decided within {self._limit:g} s, which depends on the machine (KILLPOINT_JUDGING sets another limit)"
        if passed >= GRACE and watching.stop():
            watching.stopped = True
            return f"not decided when it was stopped, after {passed:.0f} s"
        return ""

    def look(self, frame: FrameType | None) -> None:
        """Look at the time, wherever the interpreter is.

        Raises:
            Interrupted: see `goes_on`.
        """
        if frame is None or frame.f_code not in _BOOKKEEPING:
            self.goes_on()
        if not self._judged:
            self._look_at_feeding(frame)

    def _look_at_feeding(self, frame: FrameType | None) -> None:
        """See to it that no property takes too long for the events of a run, in all.

        There may be very many, which nobody could announce one by one.  So the time is counted in looks that find one being fed.
        """
        inner = None
        while frame is not None and frame.f_code is not Chronicle.record.__code__:
            inner, frame = frame, frame.f_back
        if frame is None or inner is None or inner.f_code.co_name != "feed":
            return
        looks, place = frame.f_locals["self"].looks, frame.f_locals["place"]
        looks[place] += 1
        why = self._why_end(looks[place] * TICK)
        if why:
            looks[place] -= round(AGAIN / TICK)
            raise Interrupted(why)


_BOOKKEEPING = tuple(
    method.__code__ for method in (Patience.begun, Patience.ended, Patience.goes_on, Judgement.__enter__, Judgement.__exit__)
)
"""Where an exception would leave a judgement open that is over."""


@contextmanager
def listening(patience: Patience) -> Iterator[None]:
    """While entered, it hears of all judgements."""
    before, watching.listener = watching.listener, patience
    watching.stopped = False
    try:
        yield
    finally:
        watching.listener = before
