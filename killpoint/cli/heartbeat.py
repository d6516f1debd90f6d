"""What a command is at, told when it has said nothing for some seconds: which run, and what is being executed in it."""

from __future__ import annotations

import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ..explore.campaign.check_timeout import BRIEF, LONGEST, Patience, listening, longest
from ..explore.campaign.profiler import Sampler
from ..explore.campaign.sampling_timer import ticking
from .arguments import UsageError
from .console import open_aside, tell

__all__ = ["Heartbeat", "judging_limit", "patient"]

SILENCE = 5.0
"""Seconds after which one thing that goes on is told, and again each time after twice as many."""


class Heartbeat:
    """Tells what goes on when that takes long, unless it `tells` of itself."""

    def __init__(
        self,
        tell: Callable[[str], None],
        tells: Callable[[], bool] = lambda: False,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._tell = tell
        self._tells = tells
        self._clock = clock
        self.sampler = Sampler(self._look)
        self._what = ""
        self._since = self._due = 0.0

    def begin(self, what: str) -> None:
        """What goes on from now on, such as `schedule 3`; empty for what tells of itself."""
        self._what = what
        self._since = self._clock()
        self._due = self._since + SILENCE

    def _look(self, place: str) -> None:
        now = self._clock()
        if self._what and now >= self._due and not self._tells():
            passed = now - self._since
            self._due += 2 * SILENCE
            self._tell(f"{self._what} for {passed:.0f} s, now in {place}")


def judging_limit(options: Namespace) -> float:
    """Seconds that this command gives one property to judge one run, unless the environment sets another limit."""
    return BRIEF if options.command == "explore" and options.examples is None else LONGEST


@contextmanager
def patient(judging: float = LONGEST) -> Iterator[Heartbeat]:
    """While entered, nothing takes long without a word on standard error, and judging one run by one property ends in time.

    That is after `judging` seconds, unless the environment sets another limit.

    Raises:
        UsageError: the limit in the environment is no number of seconds.
    """
    open_aside()
    try:
        patience = Patience(tell, limit=longest(judging))
    except ValueError as error:
        raise UsageError(str(error)) from None
    heartbeat = Heartbeat(tell, lambda: patience.tells)
    with listening(patience), ticking(patience.look, heartbeat.sampler.look):
        yield heartbeat
