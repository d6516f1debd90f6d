"""Report the current step and the executing code when a command has been silent for several seconds."""

import time
from argparse import Namespace
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ..explore.campaign.check_timeout import BRIEF, LONGEST, limit_checks, make_check_timer
from ..explore.campaign.profiler import Sampler, advise, strip_events
from .arguments import UsageError
from .console import bind_stderr, tell_progress

__all__ = ["Heartbeat", "judging_limit", "watch_progress"]

SILENCE = 5.0
"""Seconds before a long step is first reported.  Later reports come at twice this interval."""


class Heartbeat:
    """A reporter of long steps.  It calls `tell` with a line, unless `tells()` says that progress is already being reported."""

    def __init__(
        self,
        tell: Callable[[str], None],
        tells: Callable[[], bool] = lambda: False,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._tell = tell
        self._tells = tells
        self._clock = clock
        self.sampler = Sampler(self._report_if_due)
        self.describe_activity: Callable[[], str] = str
        """Returns a clause that follows the time of a step."""
        self._what = ""
        self._samples: Counter[str] = Counter()
        self._since = self._due = 0.0

    def begin(self, what: str) -> None:
        """Start a step with a name such as `schedule 3`.  An empty name turns the reports off."""
        self._what = ""  # the timer's signal can come between any two lines, and must not pair this name with the previous times
        self._samples.clear()
        self._since = self._clock()
        self._due = self._since + SILENCE
        self._what = what

    def _report_if_due(self, place: str) -> None:
        self._samples[place] += 1
        now = self._clock()
        if self._what and now >= self._due and not self._tells():
            passed = now - self._since
            self._due += 2 * SILENCE
            advice = advise(self._samples)
            line = f"{self._what} for {passed:.0f} s{self.describe_activity()}, now in {strip_events(place)}"
            self._tell(f"{line}.  {advice}" if advice else line)


def judging_limit(options: Namespace) -> float:
    """Return the default time limit in seconds for checking one property on one run."""
    return BRIEF if options.command == "explore" and options.examples is None else LONGEST


@contextmanager
def watch_progress(judging: float = LONGEST) -> Iterator[Heartbeat]:
    """Report long steps on standard error, and limit the time of each property check, inside the block.

    The limit is `judging` seconds, unless the environment sets another.

    Raises:
        UsageError: The limit in the environment is not a number of seconds.
    """
    bind_stderr()
    try:
        patience = make_check_timer(tell_progress, judging)
    except ValueError as error:
        raise UsageError(str(error)) from None
    heartbeat = Heartbeat(tell_progress, lambda: patience.tells)
    with limit_checks(patience, heartbeat.sampler.record_sample):
        yield heartbeat
